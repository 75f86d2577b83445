package snapshot

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// isLookup tells whether the snapshot looks up listed names, each of which gives at most one
// item. It then has one part, which is read at the current revision and only once.
func (sn *Snapshot) isLookup() bool {
	return len(sn.filter.IDs) > 0 || sn.filter.View == watch.ViewOwners
}

// readLookup reads and encodes the only part of a lookup.
func (s *Reader) readLookup(p *Part, sn *Snapshot) (err error) {
	f := &sn.filter
	var body any
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		if p.Revision = replica.Revision(); f.View == watch.ViewOwners {
			body = lookUpOwners(replica, f)
		} else {
			body = s.lookUpIDs(replica, mono, f)
		}
	})
	p.Raw, err = encode(body, sn.AsCBOR)
	return err
}

func lookUpOwners(replica *registry.Replica, f *watch.Filter) wire.OwnersEvent {
	owners := make([]wire.Presence, len(f.Owners))
	for i, name := range f.Owners {
		p := replica.Presence(f.NS, name)
		owners[i] = wire.Presence{Owner: name, Online: p.Online, LastSeen: wire.Time(p.LastSeen)}
	}
	return wire.OwnersEvent{Revision: replica.Revision(), Type: wire.EventOwners, Owners: owners, Snapshot: true}
}

func (s *Reader) lookUpIDs(replica *registry.Replica, mono time.Duration, f *watch.Filter) wire.Snapshot {
	rest, leases := *f, []wire.Lease{}
	rest.IDs = nil
	for _, id := range f.IDs {
		l, lives := replica.Lease(f.NS, id)
		if matches, _ := rest.Match(&registry.Event{NS: f.NS, ID: id, Lease: &l}); lives && matches {
			leases = append(leases, s.ShowLive(&l, replica, mono))
		}
	}
	return wire.Snapshot{Revision: replica.Revision(), Type: wire.EventSnapshot, Leases: leases}
}

// position is where a part begins: after an id among the leases of an owner, which is an index in
// Filter.Owners, and 0 without any.
type position struct {
	owner int
	after string
}

// fillPart runs the queries of a part: one, or one for each owner while the part has capacity.
// list adds the leases of a page to the part, and returns their number.
func (sn *Snapshot) fillPart(p *Part, list func(registry.Query) (int, registry.Page, error)) error {
	q, owners := sn.query(), sn.filter.Owners
	for p.next = sn.from; ; {
		if q.After = p.next.after; len(owners) > 0 {
			q.Owner = owners[p.next.owner]
		}
		n, page, err := list(q)
		if err != nil {
			return err
		}
		if page.More {
			p.next.after, p.More = page.Next, sn.filter.ID == ""
			return nil
		}
		p.next, q.Limit = position{owner: p.next.owner + 1}, q.Limit-n
		if p.More = p.next.owner < len(owners); !p.More || q.Limit == 0 {
			return nil
		}
	}
}
