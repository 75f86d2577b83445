package server

import (
	"io"
	stdlog "log"
	"log/slog"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/logqueue"
	"github.com/rollcall/rollcall/internal/service"
	"github.com/rollcall/rollcall/internal/settings"
)

// logFlushTimeout is how long a process that exits waits for each of its outputs.
const logFlushTimeout = 2 * time.Second

// runWithLog runs a command that hosts nodes, with a logger in s.Node. No state of standard
// output or standard error can block or kill the command, or keep it from exiting.
func runWithLog(cmd *cobra.Command, s *settings.Server, newLogger func(io.Writer) (*slog.Logger, error), run func() error) error {
	defer command.DiscardSignal(syscall.SIGPIPE)()

	stdout, stderr := logqueue.New(cmd.OutOrStdout()), logqueue.New(service.WithPriorities(cmd.ErrOrStderr()))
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

	s.Node.Logger, s.Node.LogDropped = log, stderr.Dropped
	s.WarnOfIgnoredSettings(cmd.Flags(), stderr)
	if err := run(); err != nil {
		return &exit.Error{Code: command.ReportError(stderr, err)}
	}
	return nil
}
