// Package settings reads the settings of a server from flags, environment variables and a
// YAML file, and prints them for --check-config.
package settings

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/node/config"
)

// Server holds the settings of rollcall server and rollcall dev: the rows of
// [config.Config.Settings], which the node validates, and the settings of the process.
//
// Each setting is a flag, an environment variable and a YAML key with the same name. A flag
// that is missing on the command line takes its value from the environment, else from the
// file. Flags have hyphens between words, variables underscores, and keys either.
type Server struct {
	Node        config.Config
	DebugAddr   string // on which Go profiles are served; empty: not served
	whenRemoved string
	logLevel    string
	logFormat   string
	level       *slog.LevelVar // of the logger that was made last; a reload changes it
}

// AddFlags adds a flag for each setting, and applies the environment and the file before cmd runs.
func (s *Server) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.AddFlagSet(s.flags())
	file := f.String("config", os.Getenv("ROLLCALL_CONFIG"), "YAML file with these settings (ROLLCALL_CONFIG)")
	cmd.PreRunE = func(*cobra.Command, []string) error { return apply(f, *file) }
}

// flags gives each setting its default, and returns flags that are bound to the settings.
func (s *Server) flags() *pflag.FlagSet {
	f := pflag.NewFlagSet("settings", pflag.ContinueOnError)
	for _, row := range s.Node.Settings() {
		row.SetDefault()
		addFlag(f, row)
	}
	f.StringVar(&s.DebugAddr, "debug-addr", "", "loopback address to serve Go profiles on, under /debug/pprof; off unless set")
	f.StringVar(&s.whenRemoved, "when-removed", "exit", "what a node does when it was removed or fenced: exit, or wait, which keeps a supervisor from restarting it in a loop")
	f.StringVar(&s.logLevel, "log-level", "info", "lowest level to log: debug, info, warn or error")
	f.StringVar(&s.logFormat, "log-format", "text", "log format: text or json")
	return f
}

func addFlag(f *pflag.FlagSet, row config.Setting) {
	switch p := row.Field.(type) {
	case *string:
		f.StringVar(p, row.Name, *p, row.Help)
	case *bool:
		f.BoolVar(p, row.Name, *p, row.Help)
	case *int:
		f.IntVar(p, row.Name, *p, row.Help)
	case *int64:
		f.Int64Var(p, row.Name, *p, row.Help)
	case *float64:
		f.Float64Var(p, row.Name, *p, row.Help)
	case *time.Duration:
		f.DurationVar(p, row.Name, *p, row.Help)
	case *[]string:
		f.StringSliceVar(p, row.Name, *p, row.Help)
	case *[]config.Protection:
		f.Var(ruleList{p}, row.Name, row.Help)
	case *[]receivers.Spec:
		f.Var(receiverList{p}, row.Name, row.Help)
	default:
		panic(fmt.Sprintf("setting %s: no flag for type %T", row.Name, p))
	}
	switch row.Form {
	case config.FormSize:
		flagparse.AcceptSize(f.Lookup(row.Name))
	case config.FormPercent:
		flagparse.AcceptPercent(f.Lookup(row.Name))
	}
}

// NodeConfig returns the configuration of the node, with ~ expanded in its paths.
func (s *Server) NodeConfig() config.Config {
	cfg := s.Node
	for _, row := range cfg.Settings() {
		if row.Form == config.FormPath {
			path := row.Field.(*string)
			*path = flagparse.ExpandHome(*path)
		}
	}
	return cfg
}

// WaitsWhenRemoved reports whether the process stays alive after its node was removed or fenced.
func (s *Server) WaitsWhenRemoved() bool { return s.whenRemoved == "wait" }

// NewLogger returns the logger of the node. Every line names the node, because the lines of
// a whole cluster are often read together.
func (s *Server) NewLogger(w io.Writer) (*slog.Logger, error) {
	log, err := s.NewProcessLogger(w)
	if err != nil {
		return nil, err
	}
	return log.With("node", s.Node.NodeID), nil
}

// NewProcessLogger returns a logger that names no node.
func (s *Server) NewProcessLogger(w io.Writer) (*slog.Logger, error) {
	s.level = new(slog.LevelVar)
	if err := s.level.UnmarshalText([]byte(s.logLevel)); err != nil {
		return nil, exit.Usagef("log-level %q: want debug, info, warn or error", s.logLevel)
	}
	options := &slog.HandlerOptions{Level: s.level}
	var handler slog.Handler
	switch s.logFormat {
	case "text":
		handler = slog.NewTextHandler(w, options)
	case "json":
		handler = slog.NewJSONHandler(w, options)
	default:
		return nil, exit.Usagef("log-format %q: want text or json", s.logFormat)
	}
	return slog.New(handler), nil
}

// IsLoopback reports whether only this machine can reach a host:port.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}
