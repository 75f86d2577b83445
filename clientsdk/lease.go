package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

func leasePath(id string) string { return wire.PathLeases + "/" + url.PathEscape(id) }

// State says whether a lease is held, and what the client does to keep it.
type State int

const (
	// Disconnected means that the client does nothing to get or renew the lease, because
	// the health check fails or the lease has ended for good. Status.Err says which.
	Disconnected State = iota
	// Connecting means that the client registers the lease for the first time.
	Connecting
	// Connected means that the lease was granted, and that its last heartbeat was
	// acknowledged.
	Connected
	// Reconnecting means that a heartbeat has failed, or that the lease was lost and is
	// being registered again. After a failed heartbeat, the lease may still be valid.
	Reconnecting
)

var stateNames = [...]string{
	Disconnected: "disconnected", Connecting: "connecting", Connected: "connected", Reconnecting: "reconnecting",
}

func (s State) String() string { return stateNames[s] }

// Status is the state of a lease and its reason.
type Status struct {
	State State
	Epoch uint64    // epoch of the lease; 0 if none is held
	Err   error     // nil if all is well, else a *LostError, an *UnwellError, the last failure, or why the lease has ended
	Since time.Time // when the state last changed
}

// statusBuffer is how many changes of state may wait for a slow reader of Lease.States.
const statusBuffer = 16

// Lease is a lease that the client keeps alive. It is safe for concurrent use.
type Lease struct {
	client    *Client
	endpoints *transport.Rotation     // of the keeper
	choice    pendingChoice           // Registration.OwnerStatus; never modified
	lock      lockRequest             // for which lock the lease contends, if any
	ctx       context.Context         // ends with the keeper, for the same reason
	cancel    context.CancelCauseFunc // ends the keeper
	ready     chan struct{}           // closed when the lease is connected for the first time
	done      chan struct{}           // closed when the keeper has ended
	states    chan Status             // only the keeper sends to it and closes it
	callbacks chan func()             // nil if the lease has none
	meter     *meter
	keeper    *keeper

	family func() *family // keeps the children; the first call starts it

	// pushedBy is the last link that carried the grant or a heartbeat of this epoch, so that its node
	// pushes the lease's messages. It is nil if there is none.
	pushedBy atomic.Pointer[transport.Link]

	request atomic.Pointer[grantRequest]          // the registration that has no answer yet, whose grant Leave must give back too
	failure atomic.Pointer[string]                // the reason of LeaveFailed; nil before
	drain   atomic.Bool                           // the lease was drained, so drain it again after a new grant
	denial  atomic.Pointer[transport.TokenDenial] // of a heartbeat since the last grant or renewal

	givingBack   atomic.Bool // the lease was queued for its release in the background
	panicAtStart string      // see panicSince

	mu      sync.Mutex // guards the fields below
	reg     Registration
	hold    heldLease
	changed notify.Signal // broadcast when hold changes
	status  Status
	err     error // why the keeper has ended
}

// heldLease is the current grant, with the data of the last acknowledged heartbeat.
type heldLease struct {
	id        string
	epoch     uint64
	ttl       time.Duration
	base      bootclock.Instant // when the last acknowledged request was sent: T counts from here
	granted   bootclock.Instant
	revision  uint64
	pending   int
	rttMS     float64    // round trip of the heartbeat; 0 for the grant
	lockState string     // as the grant reported it
	ended     bool       // the cluster has ended the lease, or it is being given back
	lost      *LostError // how the cluster has ended the lease; nil if it has not
}

// Register registers a lease and returns when it is held. From then on the client keeps it
// alive until ctx ends. It does not give up when nodes fail, when the cluster has no
// quorum, or when T has passed without an answer. The lease ends earlier only with
// [Lease.Leave] or [Client.Close], or if another process takes the id over or gives it back,
// or an operator evicts it. In these last cases, Registration.Reclaim registers it again.
//
// Register fails if ctx ends before the lease is held. Then the error has the cause of
// ctx's end and the last failure. Register also fails if the first grant is refused for
// good: with a *wire.Problem if a field or the token is wrong, or if the id of an exclusive
// registration is alive; or with another error if the certificate of an endpoint is not
// trusted. If nodes cannot be reached or have no leader, Register goes on with the next
// endpoint. [Client.Start] does the same without waiting.
//
// When ctx ends, the lease is not given back. It expires after T, as if the process had
// died. [Lease.Leave] can still give it back. If the answer to a registration is missing at
// that time, the client gives back that grant in the background.
func (c *Client) Register(ctx context.Context, reg Registration) (*Lease, error) {
	l := c.Start(ctx, reg)
	select {
	case <-l.ready:
		return l, nil
	case <-l.done:
		return nil, l.Err()
	}
}

// Start begins to register a lease and returns at once, in state Connecting. Otherwise it
// does the same as [Client.Register]. If the first grant is refused for good, Done is
// closed and Err returns the refusal.
func (c *Client) Start(ctx context.Context, reg Registration) *Lease {
	return c.start(ctx, reg, lockRequest{})
}

func (c *Client) start(ctx context.Context, reg Registration, lock lockRequest) *Lease {
	if c.checkUsable() == errNotMade {
		c = newUnusable()
	}
	ctx, cancel := c.untilClosed(ctx)
	reg = reg.clone()
	reg.Address, reg.Port = splitAddress(reg.Address, reg.Port)
	l := &Lease{
		client:    c,
		endpoints: c.transport.NewRotation(),
		lock:      lock,
		choice:    c.newChoice(wire.StatusChoice{Status: reg.OwnerStatus}),
		ctx:       ctx,
		cancel:    cancel,
		ready:     make(chan struct{}),
		done:      make(chan struct{}),
		states:    make(chan Status, statusBuffer),
		meter:     newMeter(c.config.Warning, c.config.Critical),
		reg:       reg,
		hold:      heldLease{id: reg.ID, ended: true},

		panicAtStart: currentPanic(),
	}
	if reg.OnState != nil || reg.OnLost != nil || reg.OnQuality != nil {
		l.startCallbacks()
	}
	l.family = sync.OnceValue(func() *family { return startFamily(l) })
	k := newKeeper(l)
	l.keeper = k
	if reg.LeaveOnClose != 0 && c.session == nil && ctx.Err() == nil {
		k.finish(invalidField("leave_on_close_ms", "Registration.LeaveOnClose needs Config.Session"))
	} else if !k.start() {
		k.finish(cmp.Or(context.Cause(c.base), ErrClosed)) // Close may just have begun
	}
	return l
}

// newUnusable returns a closed client whose leases end with errNotMade.
func newUnusable() *Client {
	c, _ := New(Config{}) // the zero Config is valid
	c.closed = true
	c.stop(errNotMade)
	return c
}

// Done returns a channel that is closed when the client no longer keeps the lease. Then Err
// says why. Callbacks may still be called after that.
func (l *Lease) Done() <-chan struct{} { return l.done }

// Err returns nil as long as the client keeps the lease. After that it returns the reason:
// the cause of the context's end, a *LostError, ErrLeft, ErrClosed, or the refusal of the
// first grant.
func (l *Lease) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// States returns a channel that delivers every change of state, and is closed after the
// last one. It has room for 16 changes. If the reader is slower, the oldest are dropped.
func (l *Lease) States() <-chan Status { return l.states }

// Status returns the current state and its reason.
func (l *Lease) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.status
	s.Epoch = l.hold.liveEpoch()
	return s
}

// Quality returns the statistics of the lease's last heartbeats.
func (l *Lease) Quality() Quality { return l.meter.quality() }

// liveEpoch returns the epoch that is held, or 0 if the cluster has ended it or made no
// grant yet.
func (h heldLease) liveEpoch() uint64 {
	if h.ended {
		return 0
	}
	return h.epoch
}

// remaining returns how much of T is left, or 0 if no epoch is held.
func (h heldLease) remaining(c bootclock.Clock) time.Duration {
	if h.liveEpoch() == 0 {
		return 0
	}
	return max(h.ttl-c.Since(h.base), 0)
}

// ID returns the id of the lease. If the cluster makes the id, it is "" until the first
// grant.
func (l *Lease) ID() string { return l.currentHold().id }

// Epoch returns the epoch of the lease, or 0 if no lease is held. It can be used as a
// fencing token, because it is greater than the epochs of all earlier holders. Epoch does
// not become 0 when Valid becomes false; [Lease.Fence] returns both.
func (l *Lease) Epoch() uint64 { return l.currentHold().liveEpoch() }

// Valid reports whether the lease is certainly held: it was granted, the cluster has not
// ended it, and less than T has passed since the last acknowledged renewal was sent. If it
// is false because T has passed, the lease may still be alive, and the client goes on
// renewing it. The lease is lost only when the cluster says so.
func (l *Lease) Valid() bool { return l.Remaining() > 0 }

// Fence returns the results of Epoch and Valid at the same moment.
func (l *Lease) Fence() (epoch uint64, valid bool) {
	h := l.currentHold()
	return h.liveEpoch(), h.remaining(l.client.clock) > 0
}

// Remaining returns how long Valid stays true if no further renewal is acknowledged. On
// Linux, the time in which the machine sleeps counts too.
func (l *Lease) Remaining() time.Duration { return l.currentHold().remaining(l.client.clock) }

// Deadline returns the wall-clock time at which Valid becomes false if no further renewal
// is acknowledged, or the zero time if no lease is held. It is meant for display. Programs
// should use Valid or Remaining, because the wall clock can be set.
func (l *Lease) Deadline() time.Time {
	h := l.currentHold()
	if h.liveEpoch() == 0 {
		return time.Time{}
	}
	return time.Now().Round(0).Add(h.ttl - l.client.clock.Since(h.base))
}

// TTL returns the TTL that the cluster has granted, or 0 before the first grant.
func (l *Lease) TTL() time.Duration { return l.currentHold().ttl }

// Revision returns the revision of the last answer. Pass it to [AtLeast] to read data that
// includes the lease.
func (l *Lease) Revision() uint64 { return l.currentHold().revision }

// Pending returns how many messages waited in the mailbox of the id at the time of the last
// answer.
func (l *Lease) Pending() int { return l.currentHold().pending }

// applyGrant stores a new grant. T counts from base, which is not later than the grant.
func (l *Lease) applyGrant(g *wire.Grant, base bootclock.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hold = heldLease{
		id: g.ID, epoch: g.Epoch, ttl: time.Duration(g.TTLMS) * time.Millisecond,
		base: base, granted: base, revision: g.Revision, pending: g.Pending, lockState: g.LockState,
	}
	l.request.Store(nil)
	l.changed.Broadcast()
}

// applyRenewal stores an acknowledged heartbeat. It ignores an answer that arrives late, after that of a
// newer heartbeat or after the end of the epoch.
func (l *Lease) applyRenewal(b *beat, r transport.Reply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.Epoch != l.hold.epoch {
		return
	}
	if l.denial.Store(nil); r.Link != nil {
		l.pushedBy.Store(r.Link)
	}
	if !b.base.At.Before(l.hold.base.At) {
		l.hold.base, l.hold.ttl, l.hold.revision, l.hold.pending = b.base, b.ttl, b.revision, b.Pending
		l.hold.rttMS = float64(r.RTT) / float64(time.Millisecond)
		l.changed.Broadcast()
	}
}

// markEnded notes that the cluster has ended the epoch, and why.
func (l *Lease) markEnded(why *LostError) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hold.ended, l.hold.lost = true, why
	l.changed.Broadcast()
}

// heldUntilChange returns the held lease, and a channel that is closed when that changes. It
// does not count as a change when T passes without a renewal.
func (l *Lease) heldUntilChange() (heldLease, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hold, l.changed.Next()
}

// await returns nil when the held lease meets a condition. If the lease or ctx ends first, it returns
// the reason.
func (l *Lease) await(ctx context.Context, isMet func(*heldLease) bool) error {
	for {
		h, changed := l.heldUntilChange()
		if isMet(&h) {
			return nil
		}
		select {
		case <-changed:
		case <-l.done:
			return l.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitValid is await until the lease is certainly held for longer than d. See [Lease.Valid].
func (l *Lease) awaitValid(ctx context.Context, d time.Duration) error {
	return l.await(ctx, func(h *heldLease) bool { return h.remaining(l.client.clock) > d })
}

// takenByOther returns a *LostError if another process has taken over the id, evicted it or
// given it back. It returns nil if the lease is held or has only expired.
func (h *heldLease) takenByOther() *LostError {
	if h.lost == nil || h.lost.mayReclaim() {
		return nil
	}
	return h.lost
}

// renewNow has the next heartbeat sent at once.
func (l *Lease) renewNow() { l.client.renewer.hurry(false, l.keeper) }

// isQuiet reports whether the lease is connected, and more than T/6 has passed since
// its last acknowledged heartbeat was sent.
func (l *Lease) isQuiet() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.status.State == Connected && l.hold.liveEpoch() != 0 && l.client.clock.Since(l.hold.base) > l.hold.ttl/6
}

// currentHold returns a copy of the held lease.
func (l *Lease) currentHold() heldLease {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hold
}

// ErrNotHeld is returned if a lease is to be changed while it is not held.
var ErrNotHeld = errors.New("the lease is not held now")
