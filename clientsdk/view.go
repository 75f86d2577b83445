package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// ErrViewClosed is the error of a [View] after its Close.
var ErrViewClosed = errors.New("the view is closed")

// View is a local list of the leases that match a query. A watch keeps it current, and it
// keeps its last list while the cluster is unreachable or refuses the token. It is safe for
// concurrent use.
type View struct {
	client *Client
	query  Query
	stop   context.CancelCauseFunc
	done   chan struct{}

	mu      sync.Mutex // guards the fields below
	current *leaseSet  // nil until the first list
	changed notify.Signal
	err     error // why the watch has no connection, or why it ended

	// doubted is a list that lost all instances at once. It follows the events in place of
	// current, and replaces it when an instance registers or a quorum confirms it.
	doubted     *leaseSet
	doubt       error // why doubted is not confirmed yet; nil if that is no failure
	stopConfirm context.CancelFunc
}

// View starts a view of the leases that match q, and waits for its first list. While the
// cluster is unreachable it keeps trying until ctx ends; a refused query or token fails at
// once. ctx bounds only this wait: the view runs until it or the client is closed.
//
// q may have Service, Tags, Meta, Prefix, Owner, Parent and State. Its other fields are an error.
func (c *Client) View(ctx context.Context, q Query) (*View, error) {
	v, err := c.StartView(q)
	if err != nil {
		return nil, err
	}
	for {
		leases, changed := v.List()
		if leases != nil {
			return v, nil
		}
		if err := v.Err(); err != nil && transport.IsDefinite(err) {
			v.Close()
			return nil, fmt.Errorf("start a view: %w", err)
		}
		select {
		case <-changed:
			continue
		case <-v.done:
		case <-ctx.Done():
			v.stop(context.Cause(ctx))
			<-v.done
		}
		return nil, fmt.Errorf("start a view: %w", v.Err())
	}
}

// StartView is [Client.View] without waiting, for a program that must start while the cluster
// is down. The view has no list at first, and also keeps trying after a refusal.
func (c *Client) StartView(q Query) (*View, error) {
	if err := c.checkUsable(); err != nil {
		return nil, err
	}
	switch {
	case len(q.Fields) > 0 || q.Limit != 0 || q.Cursor != "" || !q.At.IsZero() || q.AtRevision != 0:
		return nil, errors.New("a view lists all current leases with all their fields: for Fields, Limit, Cursor, At or AtRevision, call Alive")
	case !slices.Contains([]string{"", stateAlive, stateDraining, stateHeld}, q.State):
		return nil, fmt.Errorf("the state %q of a view is not alive, draining or held", q.State)
	}
	q.Tags, q.Meta = slices.Clone(q.Tags), maps.Clone(q.Meta)
	ctx, stop := c.untilClosed(context.Background())
	v := &View{client: c, query: q, stop: stop, done: make(chan struct{})}
	if !c.spawn(func() { v.run(ctx) }) {
		stop(ErrClosed)
		return nil, ErrClosed
	}
	return v, nil
}

// List returns the leases sorted by id, and a channel that is closed when there is a newer
// list. Draining and held leases are included; see [ReadyAddress]. Heartbeats do not update
// the list, so ignore a lease's seq, times of renewal and expiry, and round trips.
//
// All callers share the slice and must not modify it; the view never does. The first call
// after a change builds it, and further calls cost nothing.
//
// After [Client.StartView] the slice is nil until the first list has arrived. In that time the
// channel is also closed when Err has a new failure.
func (v *View) List() (leases []wire.Lease, changed <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.current != nil {
		leases = v.current.list()
	}
	return leases, v.changed.Next()
}

// Age returns how far the list may be behind the cluster: the staleness that a node last
// reported for it, plus the time since that report arrived. In a healthy cluster it stays
// below about 2 s, even if nothing changes. It is StalenessUnknown before the first list.
func (v *View) Age() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.current == nil {
		return StalenessUnknown
	}
	return v.current.age.now(v.client.clock)
}

// Err returns why the view is not being updated: the cluster refuses it, several attempts to
// connect have failed, no quorum confirms an empty list, or the view is closed. Otherwise it
// returns nil.
func (v *View) Err() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err != nil {
		return v.err
	}
	return v.doubt
}

// Service returns the service of the view's query.
func (v *View) Service() string { return v.query.Service }

// Done returns a channel that is closed when the view or its client has been closed.
func (v *View) Done() <-chan struct{} { return v.done }

// Close ends the watch and waits for it. List keeps returning the last list.
func (v *View) Close() {
	v.stop(ErrViewClosed)
	<-v.done
}

// ReadyAddress returns the HOST:PORT at which an instance takes requests. It returns "" if the
// lease drains, also while it is held, lacks a host or a port, or is a ticket's (see
// [wire.Lease.ByTicket]). 0.0.0.0 and :: are no hosts.
func ReadyAddress(l *wire.Lease) string {
	host, _ := wire.SplitAddress(l.Address, l.Port)
	if isDraining(l) || l.Port == 0 || host == "" || net.ParseIP(host).IsUnspecified() || l.ByTicket() {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(l.Port))
}
