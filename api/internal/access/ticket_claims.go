package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/watch"
)

// A request with a ticket passes three checks. Its route or op must admit tickets at all. Authorize
// checks its namespace, its id and the owner's rates. Its handler passes the other parameters to
// one of the methods in this file, which admit every caller that has no ticket.

// ticketPermissions are the permissions that a ticket grants, within its claims.
var ticketPermissions = []string{
	PermissionFind, PermissionWatch, PermissionRegister, PermissionRenew, PermissionLeave,
	PermissionSend, PermissionReceive, PermissionCountMail, PermissionSession, PermissionReadAccess,
}

func needsToken(what string) denial {
	return denial{text: "does not allow " + what + ", whatever its claims are: that needs a token"}
}

// whyTicketForbidden is whyForbidden for a ticket.
func (t *knownToken) whyTicketForbidden(permission, ns, id string) denial {
	switch scope := permissions[permission].scope; {
	case !slices.Contains(ticketPermissions, permission):
		return needsToken(permission)
	case scope == scopeNone:
		return denial{}
	case !t.coversNamespace(ns):
		return denial{text: fmt.Sprintf("is for the namespace %s (claim aud), not for %s", t.Namespaces[0], problem.Quote(ns))}
	case scope != scopeID, t.coversID(id), id == AnyID && permission == PermissionRegister: // the node makes the id
		return denial{}
	}
	return t.foreignID(id)
}

func (t *knownToken) foreignID(id string) denial {
	return denial{text: fmt.Sprintf("covers only ids that begin with %s (its id_prefix), not %s", strings.TrimSuffix(t.IDs[0], "*"), problem.Quote(id))}
}

func notInClaim(claim, name string) denial {
	return denial{text: fmt.Sprintf("does not list %s in its claim %s", problem.Quote(name), claim)}
}

// RefuseTicket refuses a caller with a ticket. what names a request that no ticket may send.
func (g *Guard) RefuseTicket(who Caller, permission, what string) error {
	if !who.HasTicket() {
		return nil
	}
	return g.forbid(who, permission, who.DefaultNS(), AnyID, needsToken(what))
}

// AuthorizeOwnID refuses an id outside the id space of the caller's ticket, and one in it that a token
// has given to an instance or to another owner.
func (g *Guard) AuthorizeOwnID(who Caller, permission, id string) error {
	if !who.HasTicket() {
		return nil
	}
	if !who.Token.coversID(id) {
		return g.forbid(who, permission, who.DefaultNS(), id, who.Token.foreignID(id))
	}

	var closed bool
	g.node.View(func(r *registry.Replica, _ time.Duration) { closed = r.Query().IsClosedToTickets(who.DefaultNS(), id) })
	if closed {
		why := fmt.Sprintf("cannot use the id %s, which a token has registered with a port or without the ticket's owner: use another id", problem.Quote(id))
		return g.forbid(who, permission, who.DefaultNS(), id, denial{text: why})
	}
	return nil
}

// SeesLease reports whether a list may show a lease to the caller. A ticket sees no instance.
func (c Caller) SeesLease(l *lease.Lease) bool { return !c.HasTicket() || l.IsPersonal() }

// OwnsID reports whether an id is in the id space of the caller's ticket.
func (c Caller) OwnsID(ns, id string) bool {
	return c.HasTicket() && c.Token.coversNamespace(ns) && c.Token.coversID(id)
}

// MayJoin reports whether the caller may hold a lease of a service, which may be "".
func (c Caller) MayJoin(service string) bool {
	t := c.ticket()
	return t == nil || t.joins(service) && t.banFrom(service) == nil
}

func (t *verifiedTicket) joins(service string) bool {
	return service == "" || t.Join.Has(service) || t.Listen.Has(service)
}

// Profile returns the claim public_profile of the caller's ticket, which the caller must have. The stamp
// is zero if the ticket has no profile.
func (c Caller) Profile() (string, lease.ProfileStamp) {
	if t := c.ticket(); t.Profile != "" {
		return t.Profile, t.stamp
	}
	return "", lease.ProfileStamp{}
}

// AuthorizeJoin refuses a lease of a service that the caller's ticket may not join.
func (g *Guard) AuthorizeJoin(who Caller, permission, id, service string) error {
	if t := who.ticket(); t == nil || t.joins(service) {
		return g.AuthorizeRoom(who, permission, service)
	}
	return g.forbid(who, permission, who.DefaultNS(), id, notInClaim("join", service))
}

// stampGrant is AuthorizeGrant for a ticket. It gives the lease the ticket's owner and profile.
func (g *Guard) stampGrant(who Caller, cmd *registry.Grant) error {
	t, spec := who.ticket(), &cmd.Spec
	if err := g.AuthorizeOwnID(who, PermissionRegister, cmd.ID); err != nil {
		return err
	}
	if spec.Parent.ID != "" {
		if err := g.AuthorizeOwnID(who, PermissionRegister, spec.Parent.ID); err != nil {
			return err
		}
	}
	if spec.Owner != "" && spec.Owner != t.Owner {
		return g.forbid(who, PermissionRegister, cmd.NS, cmd.ID, denial{text: "is for the owner " + t.Owner + " (claim sub): leave owner out"})
	}

	spec.Owner = t.Owner
	spec.Person.Profile, spec.Person.Stamp = who.Profile()
	return g.AuthorizeJoin(who, PermissionRegister, cmd.ID, spec.Service)
}

// AuthorizeWatch checks the filter of a watch, after Authorize has admitted its namespace. It limits
// a ticket's filter to personal leases.
func (g *Guard) AuthorizeWatch(who Caller, f *watch.Filter) error {
	f.Personal = who.HasTicket()
	switch {
	case !who.HasTicket():
		return nil
	case f.View == watch.ViewOwners && len(f.Owners) > 0:
		return g.AuthorizeFollow(who, PermissionWatch, f.Owners...)
	case f.View == watch.ViewLeases && who.namesOnlyItself(f):
		return nil
	}
	return g.authorizeSee(who, PermissionWatch, f.Service)
}

// AuthorizeList checks the query of a list, after Authorize has admitted its namespace. It limits
// a ticket's query to personal leases.
func (g *Guard) AuthorizeList(who Caller, q *query.Query) error {
	q.Personal = who.HasTicket()
	if t := who.ticket(); t == nil || q.Owner == t.Owner || who.Token.coversID(q.Prefix) {
		return nil
	}
	return g.authorizeSee(who, PermissionFind, q.Service)
}

// namesOnlyItself reports whether a filter matches only leases of the ticket's owner or id space.
func (c Caller) namesOnlyItself(f *watch.Filter) bool {
	return c.Token.coversID(f.ID) || c.Token.coversID(f.Prefix) || slices.Equal(f.Owners, []string{c.ticket().Owner}) ||
		len(f.IDs) > 0 && !slices.ContainsFunc(f.IDs, func(id string) bool { return !c.Token.coversID(id) })
}

func (g *Guard) authorizeSee(who Caller, permission, service string) error {
	switch t := who.ticket(); {
	case t.Join.Has(service) || t.Listen.Has(service) || t.See.Has(service):
		return g.AuthorizeRoom(who, permission, service)
	case service == "":
		return g.forbid(who, permission, t.NS, AnyID, denial{text: "reads only its own leases, or one service of its claims join and see: name the service"})
	default:
		return g.forbid(who, permission, t.NS, AnyID, notInClaim("join or see", service))
	}
}

// AuthorizeFollow refuses owners whose presence the caller's ticket may not read.
func (g *Guard) AuthorizeFollow(who Caller, permission string, owners ...string) error {
	t := who.ticket()
	if t == nil {
		return nil
	}
	for _, owner := range owners {
		if owner != t.Owner && !t.Follow.Has(owner) {
			return g.forbid(who, permission, t.NS, owner, notInClaim("follow", owner))
		}
	}
	return nil
}

// AuthorizeLookup checks the owners and ids of a lookup.
func (g *Guard) AuthorizeLookup(who Caller, asked wire.Lookup) error {
	for _, id := range asked.IDs {
		if err := g.AuthorizeOwnID(who, PermissionFind, id); err != nil {
			return err
		}
	}
	return g.AuthorizeFollow(who, PermissionFind, asked.Owners...)
}

// SeesDevices reports whether the caller may read the devices of an owner.
func (c Caller) SeesDevices(owner string) bool {
	t := c.ticket()
	return t == nil || t.Owner == owner
}

// AuthorizeRecipient checks the owner or the service to which a message is sent.
func (g *Guard) AuthorizeRecipient(who Caller, ns, owner, service string) error {
	switch t := who.ticket(); {
	case t == nil && owner == "":
		return g.RefuseDevice(who, PermissionSend, ns, "messages to a service")
	case t == nil:
		return g.AuthorizeSendTo(who, ns, owner)
	case t.Listen.Has(service) && !t.Join.Has(service):
		return g.forbid(who, PermissionSend, ns, service, denial{text: "may only listen in " + problem.Quote(service) + ": sending needs the claim join"})
	case service != "" && !t.Join.Has(service):
		return g.forbid(who, PermissionSend, ns, service, notInClaim("join", service))
	case owner != "" && !t.Send.Has(owner):
		return g.forbid(who, PermissionSend, ns, owner, notInClaim("send", owner))
	}
	return g.AuthorizeRoom(who, PermissionSend, service)
}

// VisibleDelivery hides what the counts of a message to an owner would tell a ticket: how many
// devices the owner has and, unless the ticket follows the owner, whether it has any.
// online is false for an invisible owner.
func (c Caller) VisibleDelivery(owner string, online bool, d wire.Delivered) wire.Delivered {
	if owner == "" || c.SeesDevices(owner) {
		return d
	}
	most := 0
	if online && c.ticket().Follow.Has(owner) {
		most = 1
	}
	d.Recipients, d.Skipped = min(d.Recipients, most), min(d.Skipped, most)
	return d
}

// StampSender checks the from of a message, and returns the sender: the owner of a ticket, the id
// of a device that names none, or else from.
func (g *Guard) StampSender(who Caller, ns, from string) (string, error) {
	t := who.ticket()
	switch {
	case t == nil:
		return cmp.Or(from, who.defaultSender()), g.authorizeSender(who, ns, from)
	case cmp.Or(from, t.Owner) != t.Owner:
		return "", g.forbid(who, PermissionSend, ns, AnyID, denial{text: "is for the owner " + t.Owner + " (claim sub): leave from out"})
	}
	return t.Owner, nil
}

// ChargeOwner takes n requests for an operation from the budget of the caller's owner.
func (g *Guard) ChargeOwner(who Caller, op Operation, n int) error {
	if !who.HasTicket() {
		return nil
	}
	allow, setting := g.Rates.AllowOwnerRequests, "owner-rate"
	switch op {
	case OpRenew:
		allow, setting = g.Rates.AllowOwnerRenewals, "owner-renewal-rate"
	case OpSend:
		allow, setting = g.Rates.AllowOwnerMessages, "owner-message-rate"
	}
	return chargeOwner(who, allow, setting, n)
}

// ChargeEvents charges the owner of the caller's ticket for the n events of an admitted request.
func (g *Guard) ChargeEvents(who Caller, n int) error {
	return chargeOwner(who, g.Rates.LendOwnerRequests, "owner-rate", n)
}

// ChargeProfile is ChargeEvents for a ticket whose profile may replace that of n leases. A ticket is
// the newest only once, so it pays only once.
func (g *Guard) ChargeProfile(who Caller, n int) error {
	t := who.ticket()
	if t.paidForProfile.Load() {
		return nil
	}

	err := g.ChargeEvents(who, n)
	t.paidForProfile.Store(err == nil)
	return err
}

func chargeOwner(who Caller, allow func(string, int) (time.Duration, bool), setting string, n int) error {
	if wait, ok := allow(who.Token.ID, n); !ok {
		return problem.RateLimited(wait, "owner "+who.ticket().Owner+" sends more than "+setting+" allows: send less, or raise that setting")
	}
	return nil
}
