package access

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ticket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// ownerBans is a ticket's copy of the bans of its owner. Claims are also checked inside views of the
// replica, which must not nest.
type ownerBans struct {
	version uint64
	list    []policy.Ban
}

// loadBans brings a ticket's copy up to date, and reports whether it has any ban.
func (g *Guard) loadBans(t *verifiedTicket) bool {
	g.node.View(func(r *registry.Replica, _ time.Duration) {
		if known := t.bans.Load(); known == nil || known.version != r.Policy().BansVersion() {
			t.bans.Store(&ownerBans{r.Policy().BansVersion(), r.Policy().BansOf(t.NS, t.Owner)})
		}
	})
	return len(t.bans.Load().list) > 0
}

// HasBans looks at the replica again, and reports whether a ban names the owner of the caller's ticket.
func (g *Guard) HasBans(who Caller) bool { return who.HasTicket() && g.loadBans(who.ticket()) }

// withBans returns the uses of tickets whose owner a ban names. Its views are short, so that entries
// need not wait.
func (g *Guard) withBans(uses []*tokenUse) (found []*tokenUse) {
	for some := range slices.Chunk(uses, 1000) {
		g.node.View(func(r *registry.Replica, _ time.Duration) {
			for _, use := range some {
				if t := use.who.ticket(); len(r.Policy().BansOf(t.NS, t.Owner)) > 0 {
					found = append(found, use)
				}
			}
		})
	}
	return found
}

// banFrom returns the ban that keeps the ticket out of a room or, for "", out of its namespace.
func (t *verifiedTicket) banFrom(room string) *policy.Ban {
	list := t.bans.Load().list
	i := slices.IndexFunc(list, func(b policy.Ban) bool {
		return (b.Room == "" || b.Room == room) && (t.Issued.UnixMilli() <= b.IssuedBefore || time.Now().UnixMilli() < b.Until)
	})
	if i < 0 {
		return nil
	}
	return &list[i]
}

// AuthorizeRoom refuses a ticket that is banned from a room, which may be "".
func (g *Guard) AuthorizeRoom(who Caller, permission, room string) error {
	t := who.ticket()
	if t == nil {
		return nil
	}
	b := t.banFrom(room)
	if b == nil {
		return nil
	}
	g.auditRefusal(who, string(wire.CodeForbidden), "permission", permission, "ns", t.NS, "id", room)
	return banned(t.Claims, b)
}

// banned returns the problem of a ticket that a ban refuses.
func banned(t *ticket.Claims, b *policy.Ban) *wire.Problem {
	p, place := wire.NewProblem(wire.CodeForbidden, ""), "the room "+problem.Quote(b.Room)
	if b.Room == "" {
		p, place = wire.NewProblem(wire.CodeUnauthenticated, ""), "the namespace "+b.NS
		p.Reason = wire.ReasonRevokedTicket
	}
	switch p.Ban = new(ShowBan(b)); {
	case p.Ban.Until != 0:
		p.Detail = "the ticket's owner is banned from " + place + " until " + time.UnixMilli(b.Until).UTC().Format(time.RFC3339)
	case t.Dated:
		p.Detail = "the ticket was issued before its owner was kicked from " + place + ": get a new one from your backend"
	default:
		p.Detail = "the ticket's owner was kicked from " + place + ", and the ticket lacks the claim iat, so it may be older than that: sign tickets with iat"
	}
	return p
}

// ShowBan returns a ban for clients. It has Until only while that refuses tickets.
func ShowBan(b *policy.Ban) wire.Ban {
	shown := wire.Ban{Owner: b.Owner, Room: b.Room, IssuedBefore: wire.Time(b.IssuedBefore), Reason: b.Reason}
	if time.Now().UnixMilli() < b.Until {
		shown.Until = wire.Time(b.Until)
	}
	return shown
}
