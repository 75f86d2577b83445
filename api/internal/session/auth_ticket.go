package session

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// ticketOps are the ops that a session with a ticket may send besides auth, missed and unwatch. Each checks
// its members against the claims. A batch of heartbeats is left out, because it names no ids.
var ticketOps = []string{
	wire.OpRegister, wire.OpRegistrations, wire.OpJoin, wire.OpHeartbeat, wire.OpUpdate, wire.OpLeave,
	wire.OpSend, wire.OpAck, wire.OpNack, wire.OpRewind, wire.OpWatch, wire.OpLookup, wire.OpList,
}

// refreshTicket answers a frame that brings the session's next ticket. Later frames are checked
// against the new one, and the response follows once everything that it does not allow has ended.
func (c *session) refreshTicket(q call, f *params.Members) {
	s := c.server
	text, found := f.Text("ticket", params.IsAnything)
	f.Require("ticket", found)
	err := f.Done()
	if err == nil {
		err = s.Access.RefreshTicket(context.Background(), c.caller, text)
	}
	if err != nil {
		c.sendError(&q, err)
		return
	}
	c.trackCredential()
	c.recheckWatches()
	c.mu.Lock()
	epochs := slices.Collect(maps.Keys(c.leases.byEpoch))
	c.mu.Unlock()
	leaves := s.LapsedMemberships(c.caller, epochs...)
	c.workers.Go(func() {
		defer problem.LogPanic(c.logger(), "refreshing a ticket")
		_ = s.EndMemberships(context.Background(), leaves) // the next renewal tries again, and needs it to succeed
		c.sendAnswer(&q, c.caller.DescribeTicket(), nil)
	})
}

// renewAfter begins a heartbeat after it has confirmed the token, and ended the memberships that a ticket does not allow.
func (c *session) renewAfter(leaves []registry.Command, q call, token uint64) {
	c.workers.Go(func() {
		defer problem.LogPanic(c.logger(), "preparing a heartbeat")
		err := c.server.Access.ConfirmRenewal(context.Background(), c.caller)
		if err == nil {
			err = c.server.EndMemberships(context.Background(), leaves)
		}
		if err != nil {
			c.mu.Lock()
			c.calls.finish(token, false)
			c.mu.Unlock()
			c.sendError(&q, err)
			return
		}
		c.beginHeartbeat(&q, token, backend.NoWait)
	})
}

// endCredential closes a session whose token or ticket has ended. The leases of a ticket end too,
// unless another session has renewed them since: its client may have moved there with a new ticket,
// while this connection only looks alive. Children follow their parents.
func (c *session) endCredential(why error) {
	if !c.caller.HasTicket() {
		c.refuseSession(rid{}, 0, why)
		return
	}
	s, leaves := c.server, c.leases.idleLeaves() // before the session closes, and forgets them
	c.refuseSession(rid{}, 0, why)
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		leaves = slices.DeleteFunc(leaves, func(leave *registry.LeaveIdle) bool {
			l, alive := r.Leases().Get(leave.Leave.NS, leave.Leave.ID)
			return !alive || l.Spec.IsChild()
		})
	})
	for _, leave := range leaves {
		leave.Always = true
		s.departures.schedule(s, c.caller, leave, 0)
	}
}
