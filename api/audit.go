package api

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/rollcall/rollcall/api/wire"
	"golang.org/x/time/rate"
)

// audit writes the action of a request to the audit log. err is its result, and attrs are
// pairs of keys and values.
func (s *Server) audit(r *request, action string, err error, attrs ...any) {
	s.auditAction(r.auditedCaller(), action, err, append(attrs, "request_id", r.header.Get(wire.HeaderRequestID))...)
}

// auditedCaller returns the caller with its address, which r.caller lacks under AccessOpen.
func (r *request) auditedCaller() caller {
	who := r.caller
	who.address = clientAddress(r.http.RemoteAddr)
	return who
}

// auditAction is audit for any transport. It records failures too, because a command that
// found no quorum in time may still take effect.
func (s *Server) auditAction(who caller, action string, err error, attrs ...any) {
	if err != nil {
		s.writeAudit(slog.LevelWarn, who, action, append(attrs, "outcome", "failed", "error", err.Error()))
		return
	}
	s.writeAudit(slog.LevelInfo, who, action, append(attrs, "outcome", "done"))
}

func (s *Server) writeAudit(level slog.Level, who caller, action string, attrs []any) {
	line := append([]any{"action", action, "token", who.tokenID(), "address", who.address.String()}, attrs...)
	for i, value := range line {
		if text, ok := value.(string); ok {
			line[i] = redactTokens(text)
		}
	}
	s.access.Audit.Log(context.Background(), level, "audit", line...)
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
func newRefusalLogs(m *metrics) map[string]*refusalLog {
	logs := make(map[string]*refusalLog)
	for _, reason := range []string{
		wire.ReasonNoToken, wire.ReasonUnknownToken, wire.ReasonExpiredToken, wire.ReasonRevokedToken,
		string(wire.CodeForbidden), string(wire.CodeRateLimited), reasonTokenInURL,
	} {
		logs[reason] = &refusalLog{lines: rate.NewLimiter(refusalLinesASecond, refusalLinesAtOnce)}
		m.refusals.WithLabelValues(reason) // shown as 0 until the first
	}
	return logs
}

// auditRefusal counts a refusal, and writes it to the audit log if the budget allows.
func (s *Server) auditRefusal(who caller, reason string, attrs ...any) {
	s.metrics.refusals.WithLabelValues(reason).Inc()
	log := s.refusalLogs[reason]
	if !log.lines.Allow() {
		log.omitted.Add(1)
		return
	}
	attrs = append(attrs, "reason", reason)
	if n := log.omitted.Swap(0); n > 0 {
		attrs = append(attrs, "omitted", n)
	}
	s.writeAudit(slog.LevelWarn, who, "refusal", attrs)
}
