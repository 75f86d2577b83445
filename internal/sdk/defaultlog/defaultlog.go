// Package defaultlog is the logger of a client or an outbox whose configuration names none.
package defaultlog

import (
	"context"
	"log/slog"
	"time"

	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

const (
	repeatEvery = time.Minute
	maxMessages = 64 // more than the SDK has
)

// New returns a logger that passes warnings and errors to whatever [slog.Default] is at that
// time, with the prefix "rollcall: ".
//
// An outage hits all leases at once, so each warning passes once a minute, with the number of
// those that were suppressed. Errors are panics of the program's own code, and all of them pass.
func New() *slog.Logger {
	return slog.New(handler{limit: loglimit.New(repeatEvery, maxMessages), target: defaultHandler})
}

func defaultHandler() slog.Handler { return slog.Default().Handler() }

type handler struct {
	limit  *loglimit.Limiter
	target func() slog.Handler
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && h.target().Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelError {
		suppressed, due := h.limit.Allow(r.Message)
		if !due {
			return nil
		}
		if suppressed > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("suppressed", suppressed))
		}
	}

	r.Message = "rollcall: " + r.Message
	return h.target().Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{limit: h.limit, target: func() slog.Handler { return h.target().WithAttrs(attrs) }}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{limit: h.limit, target: func() slog.Handler { return h.target().WithGroup(name) }}
}
