package settings

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/node/config"
)

// ErrNoFile is returned by [Reloader.Reload] if the process has no configuration file.
var ErrNoFile = errors.New("this node was started without --config")

// reloadable are the settings that change without a restart.
var reloadable = []string{
	"log-level", "token-rate", "token-renewal-rate", "refusal-rate", "owner-rate", "owner-renewal-rate", "owner-message-rate", "max-unfinished", "notify",
	"allowed-origins",
}

// Reloader reads the configuration file of a running server again. One goroutine may use it.
type Reloader struct {
	server  *Server
	started *pflag.FlagSet // the settings at the start
	loaded  *pflag.FlagSet // the settings at the last successful reload

	startedFiles, loadedFiles fileContents // likewise
}

// Reloaded is the result of a reload.
type Reloaded struct {
	Rates        api.Rates        // for the caller to apply
	Notify       []receivers.Spec // likewise
	Origins      []string         // likewise
	Changed      []string         // since the last reload, each as "log-level: info -> debug"
	NeedsRestart []string         // names of the other settings that differ from those at the start
	Overridden   []string         // names of the reloadable keys of the file that lose to a flag or a variable
}

// NewReloader returns a reloader for a server that has its logger and was started with flags.
func (s *Server) NewReloader(flags *pflag.FlagSet) *Reloader {
	files := s.readFiles(s.Node.Notify)
	return &Reloader{server: s, started: flags, loaded: flags, startedFiles: files, loadedFiles: files}
}

// Reload reads the settings as a start would, and applies the log level. After an error nothing
// has changed. dataDir is the directory in use, which rollcall dev does not get from a setting.
func (r *Reloader) Reload(dataDir string) (Reloaded, error) {
	file := r.started.Lookup("config").Value.String()
	if file == "" {
		return Reloaded{}, ErrNoFile
	}
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() { // a pipe would block, or seem empty
		return Reloaded{}, fmt.Errorf("read configuration %s: only a regular file can be read again", file)
	}
	var next Server
	var cmd cobra.Command
	flags := cmd.Flags()
	flags.AddFlagSet(next.flags())
	flagparse.AcceptUnits(&cmd)
	values, err := readSettings(flags, file)
	if err != nil {
		return Reloaded{}, err
	}
	if err := errors.Join(r.copyCommandLine(flags), applyValues(flags, values)); err != nil {
		return Reloaded{}, err
	}
	level, err := next.checkForReload(dataDir)
	if err != nil {
		return Reloaded{}, err
	}
	result := r.compare(flags, values)
	files := r.server.readFiles(next.Node.Notify)
	r.compareFiles(files, &result)
	r.loadedFiles = files
	result.Rates, result.Notify, r.loaded = next.Node.Rates, next.Node.Notify, flags
	result.Origins = next.Node.Security.AllowedOrigins
	r.server.level.Set(level)
	return result, nil
}

// copyCommandLine gives new flags the values of the command line and the defaults of the command.
func (r *Reloader) copyCommandLine(flags *pflag.FlagSet) error {
	var mistakes []error
	flags.VisitAll(func(f *pflag.Flag) {
		old := r.started.Lookup(f.Name)
		f.Changed = old.Changed && flagparse.Source(old) == ""
		list, isList := old.Value.(pflag.SliceValue)
		switch {
		case f.Changed && isList:
			mistakes = append(mistakes, f.Value.(pflag.SliceValue).Replace(list.GetSlice()))
		case f.Changed:
			mistakes = append(mistakes, f.Value.Set(old.Value.String()))
		case f.DefValue != old.DefValue:
			mistakes = append(mistakes, f.Value.Set(old.DefValue))
		}
	})
	return errors.Join(mistakes...)
}

// checkForReload returns the log level, or the mistakes that would fail the next start or leave a receiver deaf.
func (s *Server) checkForReload(dataDir string) (slog.Level, error) {
	if _, err := s.NewLogger(io.Discard); err != nil {
		return 0, err
	}
	cfg := s.NodeConfig()
	if cfg.DataDir == "" {
		cfg.DataDir = dataDir
	}
	return s.level.Level(), errors.Join(config.CheckStart(cfg), receivers.CheckFilters(cfg.Notify), s.CheckProcess())
}

func (r *Reloader) compare(flags *pflag.FlagSet, file map[string]fileValue) (result Reloaded) {
	flags.VisitAll(func(f *pflag.Flag) {
		value := f.Value.String()
		if !slices.Contains(reloadable, f.Name) {
			if value != r.started.Lookup(f.Name).Value.String() {
				result.NeedsRestart = append(result.NeedsRestart, f.Name)
			}
			return
		}
		if before := r.loaded.Lookup(f.Name).Value.String(); value != before {
			result.Changed = append(result.Changed, fmt.Sprintf("%s: %s -> %s", f.Name, before, value))
		}
		if key, ok := file[f.Name]; ok && key.place != flagparse.Source(f) {
			result.Overridden = append(result.Overridden, f.Name)
		}
	})
	return result
}
