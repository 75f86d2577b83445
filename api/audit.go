package api

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"golang.org/x/time/rate"
)

// audit writes the action of a request to the audit log. err is its result, and attrs are
// pairs of keys and values.
func (s *Server) audit(r *request, action string, err error, attrs ...any) {
	who := r.caller
	who.address = clientAddress(r.http.RemoteAddr) // the caller has none under AccessOpen
	s.auditAction(who, action, err, append(attrs, "request_id", r.header.Get(wire.HeaderRequestID))...)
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

const (
	// maxUnsecured is how many addresses the list of unsecured clients holds.
	maxUnsecured = 1000
	// unsecuredAge is how long an address stays in the list after its last unsecured request.
	unsecuredAge = 10 * time.Minute
)

// unsecuredClients lists the clients that come in plain text or without a token, which an
// operator has to change before the node requires both.
type unsecuredClients struct {
	mu        sync.Mutex // guards the fields below
	byAddress map[netip.Addr]*wire.UnsecuredClient
	prunedAt  time.Time
	fullAt    time.Time // when an address last found no room
}

// noteUnsecured counts and lists an admitted request that lacks TLS or a token.
func (s *Server) noteUnsecured(who caller, id string) {
	if s.access.Mode != AccessOptional || who.token != nil && !who.plainText {
		return
	}
	if who.plainText {
		s.metrics.plainText.Inc()
	}
	if who.token == nil {
		s.metrics.noToken.Inc()
	}
	s.unsecured.add(who, id, time.Now())
}

func (u *unsecuredClients) add(who caller, id string, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.prune(now)
	c := u.byAddress[who.address]
	if c == nil {
		if len(u.byAddress) >= maxUnsecured {
			u.fullAt = now
			return
		}
		c = &wire.UnsecuredClient{Address: who.address.String()}
		u.byAddress[who.address] = c
	}
	c.ID = cmp.Or(id, c.ID)
	c.PlainText = c.PlainText || who.plainText
	c.NoToken = c.NoToken || who.token == nil
	c.Requests++
	c.LastAt = wire.Time(now.UnixMilli())
}

// prune removes the addresses that are too old, at most once a second. The caller holds mu.
func (u *unsecuredClients) prune(now time.Time) {
	if now.Sub(u.prunedAt) < time.Second {
		return
	}
	u.prunedAt = now
	oldest := wire.Time(now.Add(-unsecuredAge).UnixMilli())
	for address, c := range u.byAddress {
		if c.LastAt < oldest {
			delete(u.byAddress, address)
		}
	}
}

// list returns the clients, the most recent one first.
func (u *unsecuredClients) list(now time.Time) wire.UnsecuredClients {
	u.mu.Lock()
	u.prune(now)
	all := wire.UnsecuredClients{Clients: []wire.UnsecuredClient{}, Truncated: now.Sub(u.fullAt) < unsecuredAge}
	for _, c := range u.byAddress {
		all.Clients = append(all.Clients, *c)
	}
	u.mu.Unlock()
	for i := range all.Clients {
		all.Clients[i].ID = redactTokens(all.Clients[i].ID)
	}
	slices.SortFunc(all.Clients, func(a, b wire.UnsecuredClient) int {
		return cmp.Or(cmp.Compare(b.LastAt, a.LastAt), cmp.Compare(a.Address, b.Address))
	})
	return all
}

// getUnsecured lists the unsecured clients of this node.
func (s *Server) getUnsecured(context.Context, *request) (answer, error) {
	return answer{status: http.StatusOK, body: s.unsecured.list(time.Now())}, nil
}
