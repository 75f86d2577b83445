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
	logStart(cmd, log, s.Node.Version)
	s.WarnOfIgnoredSettings(cmd.Flags(), stderr)
	if err := run(); err != nil {
		return &exit.Error{Code: command.ReportError(stderr, err)}
	}
	return nil
}

// logStart writes the first line of the log, which names the version. Only a log level that the user
// has chosen hides it, and not the default of dev, which is error.
func logStart(cmd *cobra.Command, log *slog.Logger, version string) {
	if cmd.Flags().Changed("log-level") && !log.Enabled(cmd.Context(), slog.LevelInfo) {
		return
	}

	r := slog.NewRecord(time.Now(), slog.LevelInfo, "starting rollcall", 0)
	r.Add("version", version)
	_ = log.Handler().Handle(cmd.Context(), r) // the queue counts the records that it loses
}
