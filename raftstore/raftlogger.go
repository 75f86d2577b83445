package raftstore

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
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

// raftLogger writes the log messages of hashicorp's packages to a slog.Logger.
type raftLogger struct {
	slog     *slog.Logger
	repeated *loglimit.Limiter // warnings and errors that were logged lately
	name     string
	args     []any // arguments that With added
}

var _ hclog.Logger = (*raftLogger)(nil)

func newRaftLogger(l *slog.Logger) *raftLogger {
	return &raftLogger{slog: l, repeated: loglimit.New(repeatInterval, maxRepeatKeys), name: "raft"}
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
func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	if level = levelOf(level, msg, args); !l.enabled(level) {
		return
	}
	if level >= hclog.Warn || msg == retriedMessage {
		held, ok := l.repeated.Allow(repeatKey(msg, args))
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

func (l *raftLogger) enabled(level hclog.Level) bool {
	return l.slog.Enabled(context.Background(), slogLevel(level))
}

// Trace logs a message at the debug level.
func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug logs a message at the debug level.
func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info logs a message at the info level.
func (l *raftLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn logs a message at the warning level.
func (l *raftLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error logs a message at the error level.
func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

// IsTrace says whether trace messages are logged.
func (l *raftLogger) IsTrace() bool { return l.enabled(hclog.Trace) }

// IsDebug says whether debug messages are logged.
func (l *raftLogger) IsDebug() bool { return l.enabled(hclog.Debug) }

// IsInfo says whether info messages are logged.
func (l *raftLogger) IsInfo() bool { return l.enabled(hclog.Info) }

// IsWarn says whether warnings are logged.
func (l *raftLogger) IsWarn() bool { return l.enabled(hclog.Warn) }

// IsError says whether errors are logged.
func (l *raftLogger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs returns the arguments that With added.
func (l *raftLogger) ImpliedArgs() []any { return l.args }

// With returns a logger that adds args to each message.
func (l *raftLogger) With(args ...any) hclog.Logger {
	return &raftLogger{slog: l.slog, repeated: l.repeated, name: l.name, args: slices.Concat(l.args, args)}
}

// Name returns the name of the logger.
func (l *raftLogger) Name() string { return l.name }

// Named returns a logger whose name has one more part.
func (l *raftLogger) Named(name string) hclog.Logger { return l.ResetNamed(l.name + "." + name) }

// ResetNamed returns a logger with another name.
func (l *raftLogger) ResetNamed(name string) hclog.Logger {
	return &raftLogger{slog: l.slog, repeated: l.repeated, name: name, args: l.args}
}

// SetLevel does nothing, because the handler of the slog.Logger decides which levels
// are logged.
func (l *raftLogger) SetLevel(hclog.Level) {}

// GetLevel returns the lowest level that is logged.
func (l *raftLogger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Debug, hclog.Info, hclog.Warn} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Error
}

// StandardLogger returns a log.Logger that logs at the info level.
func (l *raftLogger) StandardLogger(o *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(o), "", 0)
}

// StandardWriter returns a writer that logs each Write as one message.
func (l *raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return slog.NewLogLogger(l.slog.Handler(), slog.LevelInfo).Writer()
}

// Logger returns a logger for hashicorp's packages that writes to l.
func Logger(l *slog.Logger) hclog.Logger { return newRaftLogger(l) }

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
// the attempts to get elected, the change from a pipeline to single requests, and the end
// of a connection, because the code that still needs the peer logs that itself. A peer
// that does not answer is worth a warning.
func levelOf(level hclog.Level, msg string, args []any) hclog.Level {
	switch {
	case slices.Contains(attemptMessages, msg), slices.Contains(args, any(errFollowerLags)),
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
	return errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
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
