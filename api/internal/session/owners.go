package session

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/watch"
)

// leaseOwners knows which session owns each lease: the last one that registered or
// renewed it. It follows the events of the registry with one subscription for all
// sessions, and tells the owner when a lease ends.
type leaseOwners struct {
	maxLeases int
	done      chan struct{} // closed by stop

	started, stopped sync.Once
	running          sync.WaitGroup

	mu      sync.Mutex // guards the field below
	byEpoch map[uint64]*ownedLeases
}

// maxOwnedLeases limits the leases that the sessions of one node own together, for each
// backend.DefaultSessions. Each takes about 350 bytes.
const maxOwnedLeases = 1_000_000

// resubscribeAfter is the pause before a refused subscription is tried again.
const resubscribeAfter = time.Second

// ownerEventsPerStep is how many events are read at once.
const ownerEventsPerStep = 256

func newLeaseOwners(maxLeases int) *leaseOwners {
	return &leaseOwners{maxLeases: maxLeases, done: make(chan struct{}), byEpoch: make(map[uint64]*ownedLeases)}
}

// start begins to follow events. Only the first call, for the first session, has an
// effect.
func (o *leaseOwners) start(s *Server) {
	o.started.Do(func() { o.running.Go(func() { o.reportEnds(s) }) })
}

// stop ends the goroutine that start began, if any, and waits for it.
func (o *leaseOwners) stop() {
	o.started.Do(func() {}) // a later start has no effect
	o.stopped.Do(func() { close(o.done) })
	o.running.Wait()
}

// claim makes a session the owner of a lease, and returns the former owner or nil. It
// returns false at the limit.
func (o *leaseOwners) claim(epoch uint64, owner *ownedLeases) (former *ownedLeases, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	former = o.byEpoch[epoch]
	if former == nil && len(o.byEpoch) >= o.maxLeases {
		return nil, false
	}
	o.byEpoch[epoch] = owner
	return former, true
}

// isOwner reports whether a session owns a lease.
func (o *leaseOwners) isOwner(epoch uint64, owner *ownedLeases) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.byEpoch[epoch] == owner
}

// isFull reports whether the limit is reached.
func (o *leaseOwners) isFull() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.byEpoch) >= o.maxLeases
}

// release removes a lease if this session owns it.
func (o *leaseOwners) release(epoch uint64, owner *ownedLeases) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byEpoch[epoch] == owner {
		delete(o.byEpoch, epoch)
	}
}

// remove removes a lease and returns its owner, or nil.
func (o *leaseOwners) remove(epoch uint64) *ownedLeases {
	o.mu.Lock()
	defer o.mu.Unlock()
	owner := o.byEpoch[epoch]
	delete(o.byEpoch, epoch)
	return owner
}

var errStopped = errors.New("the server has stopped")

// reportEnds tells sessions of the leases that end, until stop.
func (o *leaseOwners) reportEnds(s *Server) {
	for {
		err := o.followEvents(s)
		if errors.Is(err, errStopped) || errors.Is(err, watch.ErrClosed) {
			return
		}
		if problem.IsCompacted(err) {
			continue // the subscription fell behind; the next one begins with reportMissedEnds
		}
		s.Failing.Report(taskFollow, err)
		s.Log.Warn("cannot follow the ends of leases for sessions", "error", err)
		select {
		case <-o.done:
			return
		case <-time.After(resubscribeAfter):
		}
	}
}

// A success does not return, so the failure expires.
var taskFollow = failing.Task{
	Name: "session_events", Problem: "cannot tell sessions that their leases have ended", Grace: 10 * time.Second, Expiry: 10 * resubscribeAfter,
	Cure: "save rollcall doctor --bundle for a bug report, and restart the node",
}

// followEvents subscribes to all events, reports the ends that happened before, and
// then those in the events.
func (o *leaseOwners) followEvents(s *Server) error {
	now, _ := s.Revisions()
	sub, err := s.Node.Hub().Subscribe(watch.Everything(), now)
	if err != nil {
		return err
	}
	defer sub.Close()
	o.reportMissedEnds(s)
	for {
		select {
		case <-o.done:
			return errStopped
		case <-sub.Wait():
		}
		events, _, err := sub.Next(ownerEventsPerStep)
		if err != nil {
			return err
		}
		for i := range events {
			if certificate := events[i].EndRecord; certificate != nil {
				o.reportEnd(certificate.Epoch, certificate)
			}
		}
	}
}

// reportEnd tells the owner of a lease, if there is one, that the lease has ended.
func (o *leaseOwners) reportEnd(epoch uint64, certificate *lease.EndRecord) {
	if owner := o.remove(epoch); owner != nil {
		owner.noteEnd(epoch, certificate)
	}
}

// reportMissedEnds checks every owned lease, and reports those that ended while no
// subscription was open.
func (o *leaseOwners) reportMissedEnds(s *Server) {
	for _, epoch := range o.epochs() {
		if s.EpochEnded(epoch) {
			o.reportEnd(epoch, s.EndRecordOf(epoch))
		}
	}
}

func (o *leaseOwners) epochs() []uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.byEpoch))
}
