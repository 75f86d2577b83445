package access

import (
	"context"
	"log/slog"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// AuditAction logs an action of a caller. It records failures too, because a command that
// found no quorum in time may still take effect.
func (g *Guard) AuditAction(who Caller, action string, err error, attrs ...any) {
	if err != nil {
		g.writeAudit(slog.LevelWarn, who, action, append(attrs, "outcome", "failed", "error", err.Error()))
		return
	}
	g.writeAudit(slog.LevelInfo, who, action, append(attrs, "outcome", "done"))
}

func (g *Guard) writeAudit(level slog.Level, who Caller, action string, attrs []any) {
	line := append([]any{"action", action, "token", who.TokenID(), "address", who.Address.String()}, attrs...)
	for i, value := range line {
		if text, ok := value.(string); ok {
			line[i] = problem.RedactTokens(problem.Shorten(text))
		}
	}
	who.Trace.Logger(g.Audit).Log(context.Background(), level, "audit", line...)
}

// reasonTokenInURL is a reason of refusals in the audit log and the metrics.
const reasonTokenInURL = "token_in_url"

// How many refusals of one reason the audit log takes at once, and then each second. Each
// reason has its own budget, so that a flood of wrong tokens hides no other refusal.
const (
	refusalLinesAtOnce  = 100
	refusalLinesASecond = 1
)

// refusalLog bounds the lines of one reason.
type refusalLog struct {
	lines   *rate.Limiter
	omitted atomic.Uint64 // refusals since the last line
}

// newRefusalLogs returns the logs by reason.
func newRefusalLogs(m *metrics.Metrics) map[string]*refusalLog {
	logs := make(map[string]*refusalLog)
	for _, reason := range []string{
		wire.ReasonNoToken, wire.ReasonUnknownToken, wire.ReasonExpiredToken, wire.ReasonRevokedToken,
		wire.ReasonInvalidTicket, wire.ReasonExpiredTicket, wire.ReasonRevokedTicket,
		string(wire.CodeForbidden), string(wire.CodeRateLimited), reasonTokenInURL,
	} {
		logs[reason] = &refusalLog{lines: rate.NewLimiter(refusalLinesASecond, refusalLinesAtOnce)}
		m.AccessRefusals.WithLabelValues(reason) // shown as 0 until the first
	}
	return logs
}

// auditRefusal counts a refusal, and writes it to the audit log if the budget allows.
func (g *Guard) auditRefusal(who Caller, reason string, attrs ...any) {
	g.metrics.AccessRefusals.WithLabelValues(reason).Inc()
	log := g.refusalLogs[reason]
	if !log.lines.Allow() {
		log.omitted.Add(1)
		return
	}
	attrs = append(attrs, "reason", reason)
	if n := log.omitted.Swap(0); n > 0 {
		attrs = append(attrs, "omitted", n)
	}
	g.writeAudit(slog.LevelWarn, who, "refusal", attrs)
}
