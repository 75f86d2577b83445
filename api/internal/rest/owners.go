package rest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
)

// GetOwners lists the owners of a namespace, including the offline ones whose last-seen time is kept.
func (s *Lists) GetOwners(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	q, asked := r.Query.Owners(r.NS)
	p, err := beginPage(s.Service, r, asked)
	if err != nil {
		return exchange.Response{}, err
	}
	page, countsMail := wire.OwnersPage{Owners: []wire.ListedOwner{}}, r.Caller.CountsAllMail()
	q.After, q.Limit = p.from.After, p.limit+1
	r.View(func(replica *registry.Replica, _ time.Duration) {
		owners := replica.Presence().Owners(q)
		page.Owners = slices.Grow(page.Owners, len(owners))

		showsMail := countsMail && replica.Mail().WaitingIn(r.NS) > 0
		for _, o := range owners {
			row := wire.ListedOwner{Presence: render.Presence(o.Name, o.Presence), MailHidden: !countsMail}
			if showsMail {
				row.Waiting = replica.Mail().Waiting(r.NS, o.Name)
			}
			page.Owners = append(page.Owners, row)
		}
	})
	if len(page.Owners) > p.limit {
		page.Owners, page.NextCursor = page.Owners[:p.limit], p.nextCursor(r, page.Owners[p.limit-1].Owner)
	}
	return exchange.OK(page), nil
}

// GetOwner says whether an owner is online, and lists its devices. An unknown owner is offline.
func (s *Lists) GetOwner(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.Access.AuthorizeFollow(r.Caller, access.PermissionFind, r.ID); err != nil {
		return exchange.Response{}, err
	}
	owner := wire.Owner{NS: r.NS, Devices: []wire.Lease{}}
	r.View(func(replica *registry.Replica, mono time.Duration) {
		owner.Presence, owner.Revision = render.Presence(r.ID, replica.Presence().Of(r.NS, r.ID)), replica.Revision()
		if !r.Caller.SeesDevices(r.ID) {
			return
		}
		if r.Caller.CountsAllMail() {
			owner.Waiting = replica.Mail().Waiting(r.NS, r.ID)
		}
		for _, device := range replica.Presence().Devices(r.NS, r.ID) {
			if r.Caller.SeesLease(&device) {
				owner.Devices = append(owner.Devices, s.ShowLive(&device, replica, mono))
			}
		}
	})
	sorting.Func(owner.Devices, func(a, b wire.Lease) int { return strings.Compare(a.ID, b.ID) })
	return exchange.OK(owner), nil
}

// PostLookup reads many owners and ids at once. It is a POST because they would not fit into a URL.
func (s *Lists) PostLookup(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	asked := f.Lookup()
	if err := f.Done(); err != nil {
		return exchange.Response{}, err
	}
	if err := s.Access.AuthorizeLookup(r.Caller, asked); err != nil {
		return exchange.Response{}, err
	}
	var found wire.Found
	r.View(func(replica *registry.Replica, mono time.Duration) { found = s.Lookup(r.NS, asked, replica, mono) })
	return exchange.OK(found), nil
}
