// Package demote logs warnings and errors at the info level if their cause is known and harmless.
// The code that logs "the peer does not respond" rarely knows that the peer has announced its stop.
package demote

import (
	"context"
	"log/slog"
	"time"
)

// Explainer returns why a warning or an error is expected, or "" if it is not. The record lacks the
// attributes of Logger.With. An Explainer is called concurrently, and must not log.
type Explainer func(slog.Record) (reason string)

// New returns a logger that writes to log. A record that explain has a reason for gets the info
// level, and that reason in the attribute "expected".
func New(log *slog.Logger, explain Explainer) *slog.Logger {
	return slog.New(handler{log.Handler(), explain})
}

// Reason returns why log would demote a warning now, or "". Code that suppresses repeated warnings
// must count them separately for each reason, or a demoted one would hide a real one.
func Reason(log *slog.Logger, message string, args ...any) string {
	h, ok := log.Handler().(handler)
	if !ok {
		return ""
	}

	r := slog.NewRecord(time.Now(), slog.LevelWarn, message, 0)
	r.Add(args...)
	return h.explain(r)
}

type handler struct {
	slog.Handler
	explain Explainer
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		return h.Handler.Handle(ctx, r)
	}

	if reason := h.explain(r); reason != "" {
		if !h.Enabled(ctx, slog.LevelInfo) {
			return nil
		}
		r = r.Clone()
		r.Level = slog.LevelInfo
		r.AddAttrs(slog.String("expected", reason))
	}
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.explain}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.explain}
}
