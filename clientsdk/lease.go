package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/hostname"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Registration says what a program registers, and how its lease is kept.
type Registration struct {
	ID      string // unique in the namespace; if it is "", the cluster makes an id, which the lease keeps
	Service string

	// Address and Port are where others reach the service. Address can contain both, as
	// "HOST:PORT". If Port is set and Address is empty or one like 0.0.0.0, the client
	// registers the address from which this machine reaches the cluster. If Address
	// contains a port that differs from Port, both are registered as they are.
	Address string
	Port    int

	Tags []string
	Meta map[string]string

	// TTL is how long the lease lasts without a renewal: 500 ms to 24 h. 0 means the
	// default of the cluster, which is 10 s unless configured. This documentation calls it
	// T. The client renews the lease every T/3. With a shorter TTL, the end of a process is
	// noticed sooner, but there are more heartbeats, and shorter faults can end the lease.
	TTL time.Duration

	// Owner is the person to whom the lease belongs. See [Client.Owner] and [Client.Follow].
	Owner string

	// OwnerStatus is [ChooseStatus] in the first registration of a device, so that an invisible person
	// never shows as online. "" keeps the status that the person chose last.
	OwnerStatus string

	// Idle says that nobody is using the device. A person whose devices are all idle is away instead
	// of online. wire.Patch.Idle changes it.
	Idle bool

	// Parent makes the lease end for good when that epoch of another lease ends. The client
	// still renews it, with a TTL of 10 s unless TTL is set. It is for a parent that another
	// process keeps; the children of [Lease.AddChild] need no heartbeats.
	Parent *wire.Parent

	// LeaveOnClose ends the lease that long after [Client.Close], unless the id is registered
	// again in the meantime: 1 ms to 1 min. It needs Config.Session. With 0, after a crash, or
	// if the session has no connection at that time, the lease expires after T.
	LeaveOnClose time.Duration

	// Exclusive makes the registration fail if the id is alive. Without Exclusive, the newest
	// registration of an id takes it over, and the previous holder loses it. To let only one
	// process run, use [Client.Lead].
	Exclusive bool

	// Reclaim registers the id again after another process has taken it over or given it
	// back, or an operator has evicted it. Without Reclaim, the lease ends for good in
	// these cases. The client waits for at least T, longer each time, and then takes the id
	// only if it is free. This is no lock: the first registration still takes the id over.
	Reclaim bool

	// SingleEpoch ends the lease for good however it is lost. Without it, the client registers
	// an expired lease again, under a new epoch. It overrides Reclaim.
	SingleEpoch bool

	// Key is the Idempotency-Key of the registration. A process that has stored it continues the
	// same epoch after a restart, as long as that is alive; the lease then keeps the fields of its
	// first registration. A key stands for one epoch, so it implies SingleEpoch, and once that
	// epoch has ended the registration fails with a *LostError. Two processes must not use one key
	// at the same time. "" means a random key for each epoch.
	Key string

	// Continues is the last epoch of this holder: if that lease was drained, so is the new one. It
	// is only needed with SingleEpoch or Key. When the client registers again, it names the epoch itself.
	Continues uint64

	// Health is called before the registration and before every renewal. As long as it
	// returns an error, the lease is not renewed, and so it finally expires. Health must
	// return when its context ends. nil means that the application is always healthy.
	// A lease with a check is renewed by a request of its own, never in a batch.
	Health func(context.Context) error

	// HealthTimeout is how long one call of Health may take. The default is T/6, which is
	// also the maximum.
	HealthTimeout time.Duration

	// The callbacks are called in order, one at a time. A slow callback does not delay
	// heartbeats. If a callback panics or calls runtime.Goexit, as t.Fatal does, that ends
	// only this call and is logged. nil: not called.
	OnState   func(Status)     // after every change of state; also once when the first registration has failed three times, with the reason
	OnLost    func(*LostError) // each time the cluster has ended the lease, even if the client registers it again
	OnQuality func(Quality)    // when Quality.Level has changed

	registrationShared
}

// expectedTTL returns the TTL that the grant will probably have.
func (r *Registration) expectedTTL() time.Duration {
	if r.TTL > 0 {
		return max(r.TTL, wire.MinTTL)
	}
	return wire.DefaultTTL
}

// toWire returns the body of a registration request.
func (r *Registration) toWire() wire.Registration {
	w := wire.Registration{
		Service: r.Service, Address: r.Address, Port: r.Port,
		Tags: r.Tags, Meta: r.Meta, TTLMS: call.WholeMS(r.TTL), Owner: r.Owner, Parent: r.Parent, Idle: r.Idle,
	}
	if r.Parent != nil && r.TTL == 0 { // without a TTL it would outlive this process
		w.TTLMS = wire.DefaultTTL.Milliseconds()
	}
	if r.LeaveOnClose != 0 {
		w.LeaveOnCloseMS = new(call.WholeMS(r.LeaveOnClose))
	}
	return w
}

// clone returns a copy that shares no memory with the caller.
func (r Registration) clone() Registration {
	r.Tags = slices.Clone(r.Tags)
	r.Meta = maps.Clone(r.Meta)
	if r.Parent != nil {
		r.Parent = new(*r.Parent)
	}
	return r
}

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
	Epoch uint64    // epoch of the lease; 0 before the first grant, and once the cluster has ended it
	Err   error     // nil if all is well, else a *LostError, an *UnwellError, the last failure, or why the lease has ended
	Since time.Time // when the state last changed
}

// Lease is a lease that the client keeps alive. It is safe for concurrent use.
type Lease struct {
	leaseShared

	client    *Client
	choice    pendingChoice           // Registration.OwnerStatus; never modified
	lock      lockRequest             // for which lock the lease contends, if any
	ctx       context.Context         // ends with the keeper, for the same reason
	cancel    context.CancelCauseFunc // ends the keeper
	ready     chan struct{}           // closed when the lease is connected for the first time
	kept      context.Context         // ends when the keeper has ended; its cause is Err
	end       context.CancelCauseFunc // ends kept
	states    notify.Backlog[Status]  // only the keeper sends to it and closes it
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

	abandoned     atomic.Bool // see abandon
	endIsReturned atomic.Bool // a running call reports the end of the lease, so that needs no warning
	givingBack    atomic.Bool // the lease was queued for its release in the background
	panicAtStart  string      // see panicSince

	mu      sync.Mutex // guards the fields below
	reg     Registration
	hold    heldLease
	changed notify.Signal // broadcast when hold changes
	status  Status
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

// Register registers a lease and returns when it is granted. ctx bounds only that wait. The client
// then renews the lease through any outage, and registers it again after an expiry, until
// [Lease.Leave] or [Client.Close]. Defer Leave: a lease that expires counts as a death. The lease
// also ends if somebody else takes its id, releases it or evicts it.
//
// Register retries while the cluster is unreachable. It fails if ctx ends, or if a field, the token
// or a node's certificate is refused. A failed call leaves no lease behind.
func (c *Client) Register(ctx context.Context, reg Registration) (*Lease, error) {
	l := c.newLease(ctx, reg, lockRequest{})
	l.endIsReturned.Store(true)
	l.start(ctx)

	select {
	case <-l.ready:
		l.endIsReturned.Store(false)
		return l, nil
	case <-l.Done():
	case <-ctx.Done():
		l.abandon(context.Cause(ctx)) // also after a grant, because the caller gets no lease to leave
		<-l.Done()
	}
	return nil, l.Err()
}

// Start is [Client.Register] in the background. If ctx ends before the first grant, or that is
// refused, the lease ends and [Lease.Err] says why.
func (c *Client) Start(ctx context.Context, reg Registration) *Lease {
	l := c.newLease(ctx, reg, lockRequest{})
	l.start(ctx)
	return l
}

// newLease returns a lease that is not started yet. It takes only the values of ctx.
func (c *Client) newLease(ctx context.Context, reg Registration, lock lockRequest) *Lease {
	if c.checkUsable() == errNotMade {
		c = newUnusable()
	}
	values := context.WithoutCancel(ctx)
	ctx, cancel := c.untilClosed(values)

	reg = reg.clone()
	reg.Address, reg.Port = splitAddress(reg.Address, reg.Port)
	if lock.name == "" { // a contender has the host in its id
		reg = c.withHost(reg)
	}

	l := &Lease{
		client: c,
		lock:   lock,
		choice: c.newChoice(wire.StatusChoice{Status: reg.OwnerStatus}),
		ctx:    ctx,
		cancel: cancel,
		ready:  make(chan struct{}),
		meter:  newMeter(c.config.Warning, c.config.Critical),
		reg:    reg,
		hold:   heldLease{id: reg.ID, ended: true},

		panicAtStart: currentPanic(),
	}
	l.kept, l.end = context.WithCancelCause(values)
	l.leaseShared = private.NewField[holding.Lease](leaseInternals{l})
	l.family = sync.OnceValue(func() *family { return startFamily(l) })
	l.keeper = newKeeper(l)
	return l
}

// start begins to keep the lease. If wait ends before the first grant, the lease is abandoned.
func (l *Lease) start(wait context.Context) {
	c, k, reg := l.client, l.keeper, &l.reg
	if reg.OnState != nil || reg.OnLost != nil || reg.OnQuality != nil {
		l.startCallbacks()
	}

	k.stopWaiting = context.AfterFunc(wait, func() { l.abandon(context.Cause(wait)) })
	switch {
	case wait.Err() != nil:
		k.finish(context.Cause(wait))
	case reg.LeaveOnClose != 0 && c.session == nil:
		k.finish(call.InvalidField("leave_on_close_ms", "Registration.LeaveOnClose needs Config.Session"))
	case !k.start():
		k.finish(cmp.Or(context.Cause(c.base), ErrClosed)) // Close may just have begun
	}
}

// abandon ends a lease for which the caller has stopped waiting. The keeper releases any grant.
func (l *Lease) abandon(cause error) {
	l.abandoned.Store(true)
	l.cancel(cause)
}

// newUnusable returns a closed client whose leases end with errNotMade.
func newUnusable() *Client {
	c, _ := New(Config{}) // the zero Config is valid
	c.closed = true
	c.stop(errNotMade)
	return c
}

// Context returns a context that ends when the client no longer keeps the lease. [context.Cause]
// then returns [Lease.Err]. It outlasts an expiry after which the client registers again.
func (l *Lease) Context() context.Context { return l.kept }

// Done returns a channel that is closed when the client no longer keeps the lease. Then Err
// says why. Callbacks may still be called after that.
func (l *Lease) Done() <-chan struct{} { return l.kept.Done() }

// Err returns nil as long as the client keeps the lease. After that it returns the reason:
// the cause of the context's end, a *LostError, ErrLeft, ErrClosed, or the refusal of the
// first grant.
func (l *Lease) Err() error { return context.Cause(l.kept) }

// States returns a channel that delivers every change of state, and is closed after the
// last one. It has room for 16 changes. If the reader is slower, the oldest are dropped.
func (l *Lease) States() <-chan Status { return l.states.Chan() }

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

// markReleased notes that the epoch is being released.
func (l *Lease) markReleased() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hold.ended = true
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
		case <-l.Done():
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
func (l *Lease) renewNow() { l.client.renewer.renewWithin(0, l.keeper) }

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

// Update changes the fields of the lease that the patch sets. The client sets the epoch of
// the patch. If the lease has to be registered again later, it keeps the changes; but see
// [ChooseStatus].
func (l *Lease) Update(ctx context.Context, patch wire.Patch) (*wire.Lease, error) {
	h := l.currentHold()
	if patch.Epoch = h.liveEpoch(); patch.Epoch == 0 {
		return nil, ErrNotHeld
	}
	patch = splitPatch(patch)
	lease, err := l.client.patch(ctx, h.id, l.withOwnAddress(ctx, patch))
	switch {
	case err == nil:
		l.rememberPatch(patch)
	case lostBy(err, h.id, h.epoch) != nil:
		l.renewNow() // the answer to the heartbeat makes the keeper call OnLost
	}
	return lease, err
}

// withOwnAddress adds the address of this machine to a patch that sets a port, if the lease
// has no address.
func (l *Lease) withOwnAddress(ctx context.Context, patch wire.Patch) wire.Patch {
	address := l.currentRegistration().Address
	if patch.Address != nil {
		address = *patch.Address
	}
	if patch.Port == nil || address != "" {
		return patch
	}
	if own := l.client.orOwnAddress(ctx, "", *patch.Port, l.client.transport.Endpoints); own != "" {
		patch.Address = &own
	}
	return patch
}

// Drain marks the lease as draining. It stays alive, but should get no new work.
func (l *Lease) Drain(ctx context.Context) (*wire.Lease, error) {
	return l.Update(ctx, wire.Patch{State: new(stateDraining)})
}

// MergeMeta returns a patch that sets the keys of set, removes those of remove, and keeps the
// other keys of a lease's meta.
func MergeMeta(set map[string]string, remove ...string) wire.Patch {
	changes := make(map[string]*string, len(set)+len(remove))
	for key, value := range set {
		changes[key] = &value
	}
	for _, key := range remove {
		changes[key] = nil
	}
	return wire.Patch{MergeMeta: &changes}
}

// rememberPatch applies a patch to the registration, so that later grants have the changes
// too.
func (l *Lease) rememberPatch(p wire.Patch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.State != nil {
		l.drain.Store(*p.State == stateDraining)
	}
	l.reg.applyPatch(p)
}

// applyPatch replaces the fields that a patch changes. It does not modify Tags or Meta in place.
func (r *Registration) applyPatch(p wire.Patch) {
	if p.Tags != nil {
		r.Tags = slices.Clone(*p.Tags)
	}
	if p.Meta != nil || p.MergeMeta != nil {
		r.Meta = patchedMeta(r.Meta, p)
	}
	if p.Address != nil {
		r.Address = *p.Address
	}
	if p.Idle != nil {
		r.Idle = *p.Idle
	}
	if p.Port != nil {
		r.Port = *p.Port
	}
}

// patchedMeta returns a new meta as the cluster has it after a patch. That keeps the host, unless
// the patch names its key or leaves no space for it.
func patchedMeta(before map[string]string, p wire.Patch) map[string]string {
	meta := map[string]string{}
	if p.Meta != nil {
		maps.Copy(meta, *p.Meta)
	} else {
		maps.Copy(meta, before)
	}

	var changes map[string]*string
	if p.MergeMeta != nil {
		changes = *p.MergeMeta
	}
	for key, value := range changes {
		if value == nil {
			delete(meta, key)
		} else {
			meta[key] = *value
		}
	}

	host, had := before[hostname.MetaKey]
	_, has := meta[hostname.MetaKey]
	_, changed := changes[hostname.MetaKey]
	if had && !has && !changed && len(meta) < wire.MaxMetaPairs {
		meta[hostname.MetaKey] = host
	}
	return meta
}

// currentRegistration returns a copy of the registration with all later changes.
func (l *Lease) currentRegistration() Registration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reg.clone()
}
