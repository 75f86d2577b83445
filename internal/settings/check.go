package settings

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/secret"
)

// CheckConfig checks the settings of a server and prints those in force, each with the
// place where it was set. It opens no port and writes no file.
func CheckConfig(cmd *cobra.Command, s *Server) error {
	log, err := s.NewLogger(cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if err := printSettings(cmd.OutOrStdout(), cmd.Flags()); err != nil {
		return err
	}
	s.Node.Logger = log
	s.WarnOfIgnoredSettings(cmd.Flags(), cmd.ErrOrStderr())
	return exit.WithCode(exit.Usage, errors.Join(config.Check(s.NodeConfig()), s.CheckProcess()))
}

// maxAlignedValue is the length of the longest value that widens its column. A list of receivers can have hundreds of
// characters, and would make every row wrap.
const maxAlignedValue = 48

func printSettings(w io.Writer, flags *pflag.FlagSet) error {
	type row struct{ name, value, source string }
	rows := []row{{"SETTING", "VALUE", "FROM"}}
	flags.VisitAll(func(f *pflag.Flag) {
		if IsSetting(f.Name) {
			value := cmp.Or(f.Value.String(), "-")
			if f.Value.Type() != receiverKind { // receivers hide their own secrets, and have mail addresses
				value = secret.Redact(value)
			}
			rows = append(rows, row{f.Name, render.Printable(value), render.Printable(settingSource(f))})
		}
	})

	var nameWidth, valueWidth int
	for _, r := range rows {
		nameWidth = max(nameWidth, len(r.name))
		if n := utf8.RuneCountInString(r.value); n <= maxAlignedValue {
			valueWidth = max(valueWidth, n)
		}
	}

	var text []byte
	for _, r := range rows {
		text = fmt.Appendf(text, "%-*s  %-*s  %s\n", nameWidth, r.name, valueWidth, r.value, r.source)
	}
	return render.PrintText(w, text)
}

// settingSource names the variable or the line of the file that set a flag.
func settingSource(f *pflag.Flag) string {
	if !f.Changed {
		return "default"
	}
	return cmp.Or(flagparse.Source(f), "--"+f.Name)
}

// CheckProcess returns a usage error if a setting of the process cannot work.
func (s *Server) CheckProcess() error {
	mistakes := []error{CheckDebugAddr(s.DebugAddr)}
	if s.whenRemoved != "exit" && !s.WaitsWhenRemoved() {
		mistakes = append(mistakes, fmt.Errorf("when-removed %q: want exit or wait", s.whenRemoved))
	}
	return exit.WithCode(exit.Usage, errors.Join(mistakes...))
}

// CheckDebugAddr returns a usage error unless addr is empty or on loopback.
func CheckDebugAddr(addr string) error {
	if addr != "" && !IsLoopback(addr) {
		return exit.Usagef("debug-addr %q: want a loopback address such as 127.0.0.1:6060", addr)
	}
	return nil
}

// WarnOfIgnoredSettings logs settings that have no effect. It disregards the log level,
// because a mistake here can leave a node open.
func (s *Server) WarnOfIgnoredSettings(flags *pflag.FlagSet, w io.Writer) {
	verbose := *s
	verbose.logLevel = "warn"
	log, err := verbose.NewLogger(w)
	if err != nil {
		return // the caller has reported it
	}
	for _, warning := range VariableWarnings(true) {
		log.Warn(warning)
	}
	_, inEnvironment := os.LookupEnv(flagparse.Variable("secret-file"))
	if s.Node.Security.SecretFile == "" && (flags.Changed("secret-file") || inEnvironment) {
		log.Warn("secret-file is set but empty, so this node has no secret")
	}
	if s.Node.Backups.Dir == "" && (flags.Changed("backup-interval") || flags.Changed("backup-keep")) {
		log.Warn("backup-interval or backup-keep is set, but this node makes no backups: set backup-dir")
	}
}
