// Package audit writes a node's audit records. A file that fails or blocks is reported, and
// does not hold up requests.
package audit

import (
	"context"
	"log/slog"
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/logqueue"
)

const (
	// writeTimeout is how long a successful action waits for its record, so that a
	// healthy file has the record before the client has the response.
	writeTimeout = 50 * time.Millisecond
	// fileTimeout is how long a node waits for the file when it starts or stops.
	fileTimeout = 2 * time.Second
)

// Config configures a Log.
type Config struct {
	Path    string // of the file; may be empty
	Node    string
	Secured bool // without a file, the records go to Logger
	Failing *failing.Tasks
	Logger  *slog.Logger
}

// Log is the destination of audit records: a file, the node's log, or nothing.
type Log struct {
	logger *slog.Logger    // nil if nothing is recorded
	queue  *logqueue.Queue // in front of the file; stays empty without one
	file   *file
}

// Open returns an error if the path is wrong.
func Open(c Config) (*Log, error) {
	f := &file{path: c.Path, node: c.Node, log: c.Logger, tasks: c.Failing}
	l := &Log{queue: logqueue.New(f), file: f}
	l.queue.OnResume = func(dropped uint64) {
		c.Logger.Error("records are missing from the audit log because its file did not accept them", "records", dropped)
	}
	switch {
	case c.Path != "":
		if err := f.check(); err != nil {
			return nil, err
		}
		l.logger = slog.New(handler{slog.NewJSONHandler(l.queue, nil), l.queue}).With("node", c.Node)
	case c.Secured:
		l.logger = slog.New(handler{c.Logger.Handler(), l.queue}).With("part", "audit")
	}
	return l, nil
}

// Logger returns the logger for audit records, or nil if nothing is recorded.
func (l *Log) Logger() *slog.Logger { return l.logger }

// Dropped returns how many records are missing from the file.
func (l *Log) Dropped() uint64 { return l.queue.Dropped() }

// Flush waits until the file has all records, but not for a file that blocks.
func (l *Log) Flush() { l.queue.Flush(fileTimeout) }

// handler passes on every record, whatever the level of the handler that it wraps.
type handler struct {
	slog.Handler
	queue *logqueue.Queue
}

func (handler) Enabled(context.Context, slog.Level) bool { return true }

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.queue}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.queue}
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level == slog.LevelInfo && h.queue.Idle() { // nobody waits for a file that is behind
		defer h.queue.Flush(writeTimeout)
	}
	return h.Handler.Handle(ctx, r)
}
