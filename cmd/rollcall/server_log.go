package main

import (
	"io"
	stdlog "log"
	"log/slog"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/logqueue"
)

// logFlushTimeout is how long a process that exits waits for each of its outputs.
const logFlushTimeout = 2 * time.Second

// runWithLog runs a command that hosts nodes, with a logger in s.node. No state of standard
// output or standard error can block or kill the command, or keep it from exiting.
func (s *nodeSettings) runWithLog(cmd *cobra.Command, newLogger func(io.Writer) (*slog.Logger, error), run func(*cobra.Command, *nodeSettings) error) error {
	defer discardSignal(syscall.SIGPIPE)()
	if cmd.Name() != "dev" || !isTerminal(cmd.ErrOrStderr()) { // rollcall dev ends with its terminal
		defer discardSignal(syscall.SIGHUP)()
	}

	stdout, stderr := logqueue.New(cmd.OutOrStdout()), logqueue.New(cmd.ErrOrStderr())
	defer stdout.Flush(logFlushTimeout)
	defer stderr.Flush(logFlushTimeout)
	log, err := newLogger(stderr)
	if err != nil {
		return err
	}
	stderr.OnResume = func(dropped uint64) {
		log.Error("log records were dropped because standard error did not accept them", "records", dropped)
	}
	cmd.SetOut(stdout)
	defer stdlog.SetOutput(stdlog.Writer())
	stdlog.SetOutput(stderr) // the default of libraries, net/http among them

	s.node.Logger, s.node.LogDropped = log, stderr.Dropped
	s.warnOfIgnoredSettings(cmd.Flags(), stderr)
	if err := run(cmd, s); err != nil {
		return &exitError{code: reportError(stderr, err)}
	}
	return nil
}

// warnOfIgnoredSettings logs settings that have no effect. It disregards the log level,
// because a mistake here can leave a node open.
func (s *nodeSettings) warnOfIgnoredSettings(flags *pflag.FlagSet, w io.Writer) {
	verbose := *s
	verbose.logLevel = "warn"
	log, err := verbose.newLogger(w)
	if err != nil {
		return // the caller has reported it
	}
	for _, warning := range variableWarnings(true) {
		log.Warn(warning)
	}
	_, inEnvironment := os.LookupEnv(environmentName("secret-file"))
	if s.node.Security.SecretFile == "" && (flags.Changed("secret-file") || inEnvironment) {
		log.Warn("secret-file is set but empty, so this node has no secret and admits every client")
	}
}
