package snapshot

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/watch"
)

// isLookup tells whether the snapshot looks up listed names, each of which gives at most one
// item. It is then read at the current revision and only once, and has one part unless its leases
// are large.
func (sn *Snapshot) isLookup() bool {
	return len(sn.filter.IDs) > 0 || sn.filter.View == watch.ViewOwners
}

// readLookup reads a lookup, and encodes its first part.
func (s *Reader) readLookup(p *sharedPart, sn *Snapshot) (err error) {
	f := &sn.filter
	var owners wire.OwnersEvent
	var leases []wire.Lease
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		if p.Revision = replica.Revision(); f.View == watch.ViewOwners {
			owners = lookUpOwners(replica, f)
		} else {
			leases = s.lookUpIDs(replica, mono, f)
		}
	})
	if f.View != watch.ViewOwners {
		return p.encodeLeases(leases, sn.AsCBOR)
	}
	p.Raw, err = encode(owners, sn.AsCBOR)
	return err
}

// encodeLeases encodes the leases that fit into the part, and keeps the rest.
func (p *sharedPart) encodeLeases(leases []wire.Lease, asCBOR bool) (err error) {
	n := 0
	for size := 0; n < len(leases) && size < maxPartBytes; n++ {
		size += codec.TextsSize(leases[n].Meta) + codec.TextsSize(leases[n].Tags) + min(1, len(leases[n].Profile))*wire.MaxProfile
	}
	if p.More = n < len(leases); p.More {
		p.rest = leases[n:]
	}
	p.Raw, err = encode(wire.Snapshot{Revision: p.Revision, Type: wire.EventSnapshot, Leases: leases[:n], More: p.More}, asCBOR)
	return err
}

// nextOfLookup returns a further part of a lookup, which no other client shares.
func (s *Reader) nextOfLookup(sn *Snapshot) (*Part, error) {
	p := &Part{&sharedPart{Revision: sn.Revision}, s.Budgets.Lists.For(sn.payer)}
	err := p.hold.Reserve(context.Background(), partReserve)
	if err == nil {
		err = p.encodeLeases(sn.rest, sn.AsCBOR)
	}
	if err == nil {
		err = p.hold.Settle(context.Background(), p.memory(), nil)
	}
	if err != nil {
		p.hold.Release()
		return nil, err
	}
	sn.rest = p.rest
	return p, nil
}

func lookUpOwners(replica *registry.Replica, f *watch.Filter) wire.OwnersEvent {
	owners := make([]wire.Presence, len(f.Owners))
	for i, name := range f.Owners {
		owners[i] = render.Presence(name, replica.Presence().Of(f.NS, name))
	}
	return wire.OwnersEvent{Revision: replica.Revision(), Type: wire.EventOwners, Owners: owners, Snapshot: true}
}

func (s *Reader) lookUpIDs(replica *registry.Replica, mono time.Duration, f *watch.Filter) []wire.Lease {
	rest, leases := *f, []wire.Lease{}
	rest.IDs = nil
	for _, id := range f.IDs {
		l, lives := replica.Leases().Get(f.NS, id)
		if matches, _ := rest.Match(&history.Event{NS: f.NS, ID: id, Lease: &l}); lives && matches {
			leases = append(leases, s.ShowLive(&l, replica, mono))
		}
	}
	return leases
}

// position is where a part begins: after an id among the leases of an owner, which is an index in
// Filter.Owners, and 0 without any.
type position struct {
	owner int
	after string
}

// fillPart runs the queries of a part: one, or one for each owner while the part has capacity.
// list adds the leases of a page to l, and returns their number.
func (sn *Snapshot) fillPart(p *sharedPart, l *render.Rows, list func(query.Query) (int, query.Page, error)) error {
	q, owners, bytes := sn.query(), sn.filter.Owners, maxPartBytes
	for p.next = sn.from; ; {
		if q.After = p.next.after; len(owners) > 0 {
			q.Owner = owners[p.next.owner]
		}
		n, page, err := list(q)
		if err != nil {
			return err
		}
		var cut bool
		if bytes, cut = l.Fit(len(l.List)-n, bytes); cut {
			page.More, page.Next = true, l.List[len(l.List)-1].ID()
		}
		if page.More {
			p.next.after, p.More = page.Next, sn.filter.ID == ""
			return nil
		}
		p.next, q.Limit = position{owner: p.next.owner + 1}, q.Limit-n
		if p.More = p.next.owner < len(owners); !p.More || q.Limit == 0 || bytes <= 0 {
			return nil
		}
	}
}
