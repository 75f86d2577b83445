package access

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// maxRecentGrants is the capacity of recentGrants.
const maxRecentGrants = 1 << 16

// recentGrants remembers which tokens registered the latest leases at this node, which keeps
// routine releases out of the audit log. Forgetting a grant costs only an extra record.
type recentGrants struct {
	mu    sync.Mutex             // guards slots
	slots map[uint64]recentGrant // by epoch modulo maxRecentGrants
}

type recentGrant struct {
	epoch   uint64
	tokenID string
}

func (g *recentGrants) add(epoch uint64, tokenID string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.slots == nil {
		g.slots = make(map[uint64]recentGrant)
	}
	g.slots[epoch%maxRecentGrants] = recentGrant{epoch, tokenID}
}

func (g *recentGrants) has(epoch uint64, tokenID string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.slots[epoch%maxRecentGrants] == recentGrant{epoch, tokenID}
}

// isPrivileged reports whether the caller has an operator's rights over leases.
func (c Caller) isPrivileged() bool { return c.Token == nil || c.mayDrain() }

// AuditLease records an action that ends a lease or changes its traffic, unless the lease is known to
// belong to an unprivileged caller. Naming the epoch proves nothing: every reader sees it.
// epoch is 0 if it is unknown. Nor does it record such a caller's request for a lease that
// does not exist or has ended, which changes nothing and could flood the log.
func (g *Guard) AuditLease(who Caller, action, ns, id string, epoch uint64, err error, attrs ...any) {
	if !g.Audit.Enabled(context.Background(), slog.LevelWarn) {
		return
	}
	if who.HasTicket() { // it reaches only its owner's leases
		return
	}
	if !who.isPrivileged() && (isAboutNoLiveLease(err) || slices.Contains(who.Token.IDs, id) || g.recentGrants.has(epoch, who.Token.ID)) {
		return
	}
	if isReport(attrs) {
		omitted, allowed := g.reportLogs.allow(reporter{ns, id, who.TokenID(), who.Address.String()})
		if !allowed {
			return
		}
		if omitted > 0 {
			attrs = append(attrs, "omitted", omitted)
		}
	}
	if epoch != 0 {
		attrs = append(attrs, "epoch", epoch)
	}
	g.AuditAction(who, action, err, append([]any{"ns", ns, "id", id}, attrs...)...)
}

func isAboutNoLiveLease(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && slices.Contains([]wire.Code{wire.CodeLeaseNotFound, wire.CodeLeaseEnded, wire.CodeSuperseded}, p.Code)
}

// AuditGrant records a registration that replaced a live lease, or that failed with err and
// may still replace one.
func (g *Guard) AuditGrant(who Caller, cmd *registry.Grant, result *registry.Result, err error) {
	var replaced uint64
	switch {
	case err == nil && result.Code == core.OK:
		replaced = result.ReplacedEpoch
		if !who.isPrivileged() && !who.HasTicket() {
			g.recentGrants.add(result.Lease.Epoch, who.Token.ID)
		}
	case err != nil && !cmd.IfAbsent && !errors.Is(err, backend.ErrOverloaded):
		g.node.View(func(r *registry.Replica, _ time.Duration) {
			l, _ := r.Leases().Get(cmd.NS, cmd.ID)
			replaced = l.Epoch
		})
	}
	if replaced != 0 {
		g.AuditLease(who, "replace", cmd.NS, cmd.ID, replaced, err)
	}
}

// AuditPatch records a patch that names a state or has changed the traffic of a lease, or that
// failed with err and may still change it.
func (g *Guard) AuditPatch(who Caller, cmd *registry.Patch, result *registry.Result, err error) {
	var change catalog.TrafficChange
	epoch := cmd.Epoch
	switch {
	case err == nil && result.Previous != nil:
		epoch, change = result.Lease.Epoch, catalog.TrafficOf(result.Previous).ChangeTo(catalog.TrafficOf(result.Lease))
	case err != nil && !errors.Is(err, backend.ErrOverloaded):
		g.node.View(func(r *registry.Replica, _ time.Duration) {
			if l, alive := r.Leases().Get(cmd.NS, cmd.ID); alive {
				epoch, change = cmp.Or(epoch, l.Epoch), catalog.TrafficOf(&l).ChangeTo(catalog.TrafficOf(&l).Patched(cmd))
			}
		})
	}
	if cmd.State != nil {
		change.State, change.Check = cmd.State.String(), ""
	}

	if action, attrs := change.Audit(); action != "" {
		g.AuditLease(who, action, cmd.NS, cmd.ID, epoch, err, attrs...)
	}
}

// AuditPing records a ping as the registration, the patch or the leave that it stands for.
func (g *Guard) AuditPing(who Caller, cmd *registry.Ping, result *registry.Result, err error) {
	switch {
	case !cmd.Failed && (result.Created || result.ReplacedEpoch != 0):
		g.AuditGrant(who, &registry.Grant{NS: cmd.NS, ID: cmd.ID}, result, err)
	case !cmd.Failed: // a renewal does not make the caller the holder
		g.AuditPatch(who, &registry.Patch{NS: cmd.NS, ID: cmd.ID, Address: cmd.Address, Port: cmd.Port, Tags: cmd.Tags, Merge: &cmd.Meta}, result, err)
	case err != nil:
		g.AuditLease(who, "leave", cmd.NS, cmd.ID, 0, err, "failed", true)
	case result.Code == core.OK:
		g.AuditLease(who, "leave", cmd.NS, cmd.ID, result.EndRecord.Epoch, nil, "failed", true)
	}
}
