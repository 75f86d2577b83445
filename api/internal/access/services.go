package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// This file has the binding of tokens to services. Such a token neither puts a lease into another
// service, nor changes, renews or ends a lease that is in one.

// AnyService is the service of a request that may affect any service. Only the pattern * matches it.
const AnyService = "*"

// coversService reports whether the token may write the lease of an id in a service. A lease without
// a service enters none, and a token for an agent's id may hold the lease of that agent.
func (t *knownToken) coversService(id, service string) bool {
	if len(t.Services) == 0 || service == "" {
		return true
	}
	if service == catalog.AgentService && slices.ContainsFunc(t.IDs, func(pattern string) bool {
		return strings.HasPrefix(pattern, catalog.MachineID("")) && MatchesID(pattern, id)
	}) {
		return true
	}

	name := catalog.ServiceName(service)
	return slices.ContainsFunc(t.Services, func(pattern string) bool { return MatchesID(pattern, name) })
}

// boundToServices returns the denial of a request that needs a service, which may be AnyService.
func (t *knownToken) boundToServices(request, service string) denial {
	has := "is bound to the services " + strings.Join(t.Services, ", ")
	if t.HasNoServices() {
		has = "names no service"
	}

	cure := "--service " + problem.Quote(service)
	return denial{
		text:    fmt.Sprintf("%s: use another token for %s, created with %s", has, request, cure),
		subcode: wire.SubcodeBoundToServices,
	}
}

// BoundToServices reports whether the caller's token has that binding.
func (c Caller) BoundToServices() bool { return c.Token != nil && len(c.Token.Services) > 0 }

// AuthorizeService refuses a write to the lease of an id in a service that the caller's token does
// not cover.
func (g *Guard) AuthorizeService(who Caller, permission, ns, id, service string) error {
	if !who.BoundToServices() || who.Token.coversService(id, service) {
		return nil
	}
	other := "the service " + problem.Quote(service) + " of " + problem.Quote(id)
	if service == AnyService {
		other = "a change that concerns all services"
	}
	return g.forbid(who, permission, ns, id, who.Token.boundToServices(other, service))
}

// AuthorizeEpoch refuses a command for an epoch in a foreign service. The service of an epoch never
// changes. An epoch that was not granted yet is refused, because any service may get it.
func (g *Guard) AuthorizeEpoch(ctx context.Context, who Caller, permission, ns, id string, epoch uint64) error {
	if !who.BoundToServices() {
		return nil
	}
	l, future, err := g.awaitEpoch(ctx, ns, id, epoch)
	switch {
	case err != nil:
		return err
	case future:
		return problem.NoLease(ns, id)
	}
	return g.AuthorizeService(who, permission, ns, id, l.Spec.Service)
}

// awaitEpoch returns the lease of an epoch if that is live, and else the zero value. future is true
// if the cluster has not reached the epoch.
func (g *Guard) awaitEpoch(ctx context.Context, ns, id string, epoch uint64) (l lease.Lease, future bool, err error) {
	read := func(r *registry.Replica, _ time.Duration) {
		future = epoch > r.Revision()
		if found, _ := r.Leases().Get(ns, id); found.Epoch == epoch {
			l = found
		}
	}
	if g.node.View(read); future {
		if err = g.catchUp(ctx); err == nil {
			g.node.View(read)
		}
	}
	return l, future, err
}

// AuthorizeRenewal refuses a heartbeat for an epoch in a foreign service. It never waits for a leader,
// so it admits an epoch that is newer than the replica: such a lease has its whole TTL anyway.
// settled is true if the result holds for all later heartbeats of the epoch.
func (g *Guard) AuthorizeRenewal(who Caller, ns, id string, epoch uint64) (settled bool, _ error) {
	if !who.BoundToServices() {
		return true, nil
	}
	var service string
	g.node.View(func(r *registry.Replica, _ time.Duration) {
		if in, holder, lives := r.Leases().Holder(epoch); lives && in == ns && holder == id {
			service, settled = r.Leases().ServiceOf(epoch), true
		}
	})
	return settled, g.AuthorizeService(who, PermissionRenew, ns, id, service)
}

// AuthorizeCachedRenewal is AuthorizeRenewal for a loop, which looks at the replica once for an epoch.
func (g *Guard) AuthorizeCachedRenewal(a *Cached, ns, id string, epoch uint64) error {
	if !a.Who.BoundToServices() || epoch == a.renewable {
		return nil
	}
	settled, err := g.AuthorizeRenewal(a.Who, ns, id, epoch)
	if settled && err == nil {
		a.renewable = epoch
	}
	return err
}

// AuthorizeEviction refuses to end a lease in a foreign service.
func (g *Guard) AuthorizeEviction(ctx context.Context, who Caller, ns, id string) error {
	if !who.BoundToServices() {
		return nil
	}
	if err := g.catchUp(ctx); err != nil {
		return err
	}
	return g.authorizeHolder(who, PermissionEvict, ns, id)
}

// authorizeHolder checks the service of the live lease of an id, or else of its job. The replica must have caught up.
func (g *Guard) authorizeHolder(who Caller, permission, ns, id string) error {
	var l lease.Lease
	if g.node.View(func(r *registry.Replica, _ time.Duration) { l, _ = r.Leases().Get(ns, id) }); l.Epoch == 0 || l.Spec.Pinged {
		if j := job.Load(g.node.View, ns, id); j.Exists() {
			l.Spec.Service = j.Service()
		}
	}
	return g.AuthorizeService(who, permission, ns, id, l.Spec.Service)
}

// AuthorizeTakeovers refuses registrations that would take over a lease or the id of a job in a foreign service.
func (g *Guard) AuthorizeTakeovers(ctx context.Context, who Caller, grants ...registry.Grant) (err error) {
	if !who.BoundToServices() {
		return nil
	}
	if slices.ContainsFunc(grants, func(c registry.Grant) bool { return !c.IfAbsent }) {
		err = g.catchUp(ctx)
	}
	for i := 0; err == nil && i < len(grants); i++ {
		c, taken := &grants[i], false // the registry refuses IfAbsent for a live id, whatever its service
		if g.node.View(func(r *registry.Replica, _ time.Duration) { taken = c.IfAbsent && r.Leases().EpochOf(c.NS, c.ID) != 0 }); !taken {
			err = g.authorizeHolder(who, PermissionRegister, c.NS, c.ID)
		}
	}
	return err
}

// AuthorizePing refuses a ping that names a foreign service, would keep one, or is for a job or a lease in one.
// The replica must have caught up. A job without a record gets a ping that names the checked service, which another
// request could change before the ping is applied.
func (g *Guard) AuthorizePing(who Caller, c *registry.Ping, j *job.Job) error {
	if !who.BoundToServices() {
		return nil
	}
	service := cmp.Or(c.Service, new(j.Service()))
	if j.IsPlain() {
		c.Service = service
	}
	if err := g.AuthorizeService(who, PermissionRegister, c.NS, c.ID, *service); err != nil {
		return err
	}
	return g.authorizeHolder(who, PermissionRegister, c.NS, c.ID)
}
