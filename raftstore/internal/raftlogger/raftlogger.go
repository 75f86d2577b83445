// Package raftlogger writes the log messages of hashicorp/raft to a slog.Logger. It lowers the level of
// messages that are part of normal operation, and leaves out repetitions.
package raftlogger

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/rollcall/rollcall/internal/lib/demote"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

// logger writes the log messages of hashicorp's packages to a slog.Logger.
type logger struct {
	slog     *slog.Logger
	repeated *loglimit.Limiter // warnings and errors that were logged lately
	expected []error           // see New
	name     string
	args     []any // arguments that With added
}

// New returns a logger that writes to l. A message with one of the expected errors gets the debug level.
func New(l *slog.Logger, expected ...error) hclog.Logger {
	return &logger{slog: l, repeated: loglimit.New(repeatInterval, maxRepeatKeys), expected: expected, name: "raft"}
}

// slogLevel converts a level. Raft's trace and debug levels both become debug; its
// other levels stay the same.
func slogLevel(l hclog.Level) slog.Level {
	switch {
	case l <= hclog.Debug:
		return slog.LevelDebug
	case l == hclog.Info:
		return slog.LevelInfo
	case l == hclog.Warn:
		return slog.LevelWarn
	}
	return slog.LevelError
}

// Log writes a message, unless it is a warning or an error that was logged in the last
// minute. The next one after that time has the number of messages that were left
// out.
func (l *logger) Log(level hclog.Level, msg string, args ...any) {
	if level = levelOf(level, msg, args, l.expected...); !l.enabled(level) {
		return
	}
	if level >= hclog.Warn || msg == retriedMessage {
		held, ok := l.repeated.Allow(repeatKey(msg, args) + demote.Reason(l.slog, msg, args...))
		if !ok {
			return
		}
		if held > 0 {
			args = append(slices.Clip(args), "repeated", held)
		}
	}
	all := slices.Concat([]any{"component", l.name}, l.args, args)
	for i, a := range all {
		if a == "node" && i%2 == 0 { // each line names the node already
			all[i] = "state"
		}
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			all[i] = formatValue(f)
		}
	}
	l.slog.Log(context.Background(), slogLevel(level), msg, all...)
}

// formatValue formats a value that was passed as hclog.Fmt("%+v", x).
func formatValue(f hclog.Format) string {
	layout, ok := f[0].(string)
	if !ok {
		return fmt.Sprint(f...)
	}
	return fmt.Sprintf(layout, f[1:]...)
}

func (l *logger) enabled(level hclog.Level) bool {
	return l.slog.Enabled(context.Background(), slogLevel(level))
}

// Trace logs a message at the debug level.
func (l *logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug logs a message at the debug level.
func (l *logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info logs a message at the info level.
func (l *logger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn logs a message at the warning level.
func (l *logger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error logs a message at the error level.
func (l *logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

// IsTrace says whether trace messages are logged.
func (l *logger) IsTrace() bool { return l.enabled(hclog.Trace) }

// IsDebug says whether debug messages are logged.
func (l *logger) IsDebug() bool { return l.enabled(hclog.Debug) }

// IsInfo says whether info messages are logged.
func (l *logger) IsInfo() bool { return l.enabled(hclog.Info) }

// IsWarn says whether warnings are logged.
func (l *logger) IsWarn() bool { return l.enabled(hclog.Warn) }

// IsError says whether errors are logged.
func (l *logger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs returns the arguments that With added.
func (l *logger) ImpliedArgs() []any { return l.args }

// With returns a logger that adds args to each message.
func (l *logger) With(args ...any) hclog.Logger {
	return &logger{slog: l.slog, repeated: l.repeated, expected: l.expected, name: l.name, args: slices.Concat(l.args, args)}
}

// Name returns the name of the logger.
func (l *logger) Name() string { return l.name }

// Named returns a logger whose name has one more part.
func (l *logger) Named(name string) hclog.Logger { return l.ResetNamed(l.name + "." + name) }

// ResetNamed returns a logger with another name.
func (l *logger) ResetNamed(name string) hclog.Logger {
	return &logger{slog: l.slog, repeated: l.repeated, expected: l.expected, name: name, args: l.args}
}

// SetLevel does nothing, because the handler of the slog.Logger decides which levels
// are logged.
func (l *logger) SetLevel(hclog.Level) {}

// GetLevel returns the lowest level that is logged.
func (l *logger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Debug, hclog.Info, hclog.Warn} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Error
}

// StandardLogger returns a log.Logger that logs at the info level.
func (l *logger) StandardLogger(o *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(o), "", 0)
}

// StandardWriter returns a writer that logs each Write as one message.
func (l *logger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return slog.NewLogLogger(l.slog.Handler(), slog.LevelInfo).Writer()
}

// connectionMessages are the messages that Raft's transport logs as errors when a
// connection was merely closed, by a peer or by this node.
var connectionMessages = []string{"failed to decode incoming command", "failed to flush response"}

// attemptMessages are logged at each attempt to get elected, twice a second while there
// is no majority. The node itself logs that no leader is known.
var attemptMessages = []string{
	"entering candidate state", "pre-vote successful, starting election",
	"pre-vote campaign failed, waiting for election timeout", "Election timeout reached, restarting election",
}

// retriedMessage is logged at the info level before an attempt that Raft repeats without a
// pause when it fails, as it does when the process is out of file descriptors.
const retriedMessage = "opening snapshot"

// unreachedMessages are logged as errors when a peer does not answer. That is normal
// while the peer is being restarted.
var unreachedMessages = []string{
	"failed to heartbeat to", "failed to appendEntries to", "failed to pipeline appendEntries",
	"failed to start pipeline replication to", "failed to make requestVote RPC",
}

// levelOf returns the level at which a message of Raft is logged. Lowered to debug are
// the attempts to get elected, the expected errors, and the end
// of a connection, because the code that still needs the peer logs that itself. A peer
// that does not answer is worth a warning.
func levelOf(level hclog.Level, msg string, args []any, expected ...error) hclog.Level {
	isLogged := func(err error) bool { return slices.Contains(args, any(err)) }
	switch {
	case slices.Contains(attemptMessages, msg), slices.ContainsFunc(expected, isLogged),
		slices.Contains(connectionMessages, msg) && reportsClosedConnection(args):
		return hclog.Debug
	case slices.Contains(unreachedMessages, msg):
		return min(level, hclog.Warn)
	}
	return level
}

// reportsClosedConnection says whether the error in the arguments of a message is the
// end of a connection.
func reportsClosedConnection(args []any) bool {
	return slices.ContainsFunc(args, func(arg any) bool {
		err, ok := arg.(error)
		return ok && isClosedConnection(err)
	})
}

func isClosedConnection(err error) bool {
	return errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, raft.ErrTransportShutdown)
}

// Repeated messages are left out. For a peer that is away, Raft logs seven errors a
// second until it returns.
const (
	repeatInterval = time.Minute // how long a repeated message is left out
	maxRepeatKeys  = 64          // number of messages that are remembered
)

// repeatKey returns a text that is equal for repeated messages. It consists of the
// message, the peer and the error.
func repeatKey(msg string, args []any) string {
	var b strings.Builder
	b.WriteString(msg)
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "target", "server-id", "id", "error":
			fmt.Fprint(&b, "\x00", args[i+1])
		}
	}
	return b.String()
}
