// Package feed produces the encoded events of a watch, whatever its view and transport.
package feed

import (
	"fmt"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/watch"
)

// Event is an encoded event. Raw may be shared with other watches, and must not be changed.
type Event struct {
	Revision uint64
	Type     string
	Raw      []byte
}

// Feed is the source of one watch's events. Its methods are those of a [watch.Subscription],
// but Close must be called exactly once.
type Feed interface {
	Begin() error
	Wait() <-chan struct{}
	Ready() bool
	Next(watch.Limit) (events []Event, upTo uint64, err error)
	Filter() watch.Filter
	Close()
}

// Size returns the bytes of events.
func Size(events []Event) (n int) {
	for i := range events {
		n += len(events[i].Raw)
	}
	return n
}

// SmallLimit returns the limit of a reader that has reserved nothing.
func SmallLimit(events int) watch.Limit {
	return watch.Limit{Events: events, Bytes: budget.Small, Strict: true}
}

// Request describes the feed to open.
type Request struct {
	Filter watch.Filter
	After  uint64 // events begin after this revision, which the replica has applied
	CBOR   bool   // else JSON
	Tenant tenancy.Tenant
	Wake   func()        // is called instead of making Wait ready, unless it is nil; it must not block
	woken  chan struct{} // for Wait

	// A count begins with the current numbers, whatever After is. With Polled it does so only if
	// they may have changed since, and with Paced also not before the next sample, so that a
	// client cannot poll faster than a stream delivers.
	Polled, Paced bool
}

// Opener opens the feeds of one node.
type Opener struct {
	service *ops.Service
	counts  *counts
}

// NewOpener returns an opener without feeds.
func NewOpener(s *ops.Service) *Opener {
	return &Opener{service: s, counts: newCounts(s.Node, s.Limits.Watches+backend.SessionWatches(s.Limits.Sessions))}
}

// namePool stands for the listed names that the node's hub has capacity for. An owner's part is
// small, because each of its names may be one more of the fewer different names.
func (o *Opener) namePool() tenancy.Pool {
	size := backend.ForSessions(watch.DefaultNames, o.service.Limits.Sessions)
	return tenancy.Pool{Name: "ids and owners in watches", Size: int64(size), OwnerSize: 32_768}
}

// Open opens a feed, and returns the revision at or after which its events begin.
func (o *Opener) Open(r Request) (_ Feed, revision uint64, err error) {
	if r.Wake == nil {
		woken := make(chan struct{}, 1)
		r.woken, r.Wake = woken, func() { notify.Wake(woken) }
	}
	if r.Filter.View == watch.ViewCount {
		return o.counts.open(&r)
	}
	f := &eventFeed{opener: o, tenant: r.Tenant, names: int64(len(r.Filter.IDs) + len(r.Filter.Owners)), cbor: r.CBOR, woken: r.woken}
	if err := o.service.Shares.Acquire(f.tenant, o.namePool(), f.names); err != nil {
		return nil, 0, err
	}
	if f.Subscription, err = o.service.Node.Hub().SubscribeFunc(r.Wake, r.Filter, r.After); err != nil {
		f.releaseNames()
		return nil, 0, fmt.Errorf("%w: %w", backend.ErrOverloaded, err)
	}
	return f, r.After, nil
}

// eventFeed is a feed of the views leases and owners.
type eventFeed struct {
	*watch.Subscription
	opener *Opener
	tenant tenancy.Tenant
	names  int64 // taken from the tenant's share of namePool
	cbor   bool
	woken  chan struct{}
}

func (f *eventFeed) Wait() <-chan struct{} { return f.woken }

func (f *eventFeed) Next(limit watch.Limit) ([]Event, uint64, error) {
	found, upTo, err := f.Subscription.NextWithin(limit)
	events := make([]Event, len(found))
	for i := range found {
		e := &found[i]
		events[i] = Event{e.Revision, e.Type.String(), e.Raw}
		switch {
		case e.Online || e.Offline:
			events[i].Type = wire.EventOwners
			events[i].Raw = e.EncodeOwners(f.cbor, func() []byte { return Encode(ownersEvent(e), f.cbor) })
		case f.cbor:
			events[i].Raw = Encode(render.Watched(e), true)
		}
	}
	return events, upTo, err
}

func (f *eventFeed) Close() {
	f.Subscription.Close()
	f.releaseNames()
}

func (f *eventFeed) releaseNames() {
	f.opener.service.Shares.Release(f.tenant, f.opener.namePool(), f.names)
}

// ownersEvent has two owners if a takeover has passed a device from one to the other.
func ownersEvent(e *watch.Event) wire.OwnersEvent {
	shown := wire.OwnersEvent{Revision: e.Revision, Type: wire.EventOwners}
	if e.Offline {
		shown.Owners = append(shown.Owners, wire.Presence{Owner: e.Before.Spec.Owner, LastSeen: wire.Time(e.LastSeen)})
	}
	if e.Online {
		shown.Owners = append(shown.Owners, render.Presence(e.Lease.Spec.Owner, presence.Presence{Online: true, Status: e.Lease.Spec.Person.Status}))
	}
	return shown
}

// Encode encodes an event, or a part of one.
func Encode(event any, asCBOR bool) []byte {
	marshal := codec.EncodeJSONValue
	if asCBOR {
		marshal = codec.MarshalCBOR
	}
	raw, err := marshal(event)
	if err != nil {
		panic("encode event: " + err.Error()) // all texts in it were checked when they arrived
	}
	return raw
}
