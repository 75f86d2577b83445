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
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Registration describes a lease. All fields are optional.
type Registration struct {
	ID      string // unique in the namespace, and the name of its mailbox; by default the cluster generates one
	Service string // the name by which others find the instance

	// Address is "HOST", "HOST:PORT" or ":PORT". With a port and no host, the lease gets an address
	// of this machine. A program that listens only on loopback names 127.0.0.1.
	Address string
	Port    int

	Tags []string
	Meta map[string]string // the client adds rollcall_host, unless there is an Owner, a Parent or a ticket

	// TTL is how long the lease lasts without a renewal: 500 ms to 24 h, by default the cluster's
	// (10 s). The client renews it every third of that.
	TTL time.Duration

	Owner       string // makes the lease a device of this person; see [Client.Follow]
	OwnerStatus string // is [ChooseStatus] at the first registration, so an invisible person never shows as online
	Idle        bool   // nobody uses the device; a person with only idle devices is away

	// Parent ends the lease for good with that epoch of another process's lease. See also [Lease.AddChild].
	Parent *wire.Parent

	// LeaveOnClose, up to 1 min, ends the lease that long after [Client.Close], unless the id is
	// registered again. It needs a connected Config.Session.
	LeaveOnClose time.Duration

	// Exclusive fails with wire.CodeIDTaken if the id is alive, instead of taking it over. It is no
	// lock: use [Client.Lead].
	Exclusive bool

	// Reclaim registers again after a takeover, an eviction or somebody else's release, once a TTL has
	// passed and the id is free.
	Reclaim bool

	// SingleEpoch never registers again, even after an expiry. It overrides Reclaim.
	SingleEpoch bool

	// Health is called before the registration and each renewal, which wait while it fails, so the
	// lease may expire. It must return when its context ends.
	Health        func(context.Context) error
	HealthTimeout time.Duration // default and maximum: a sixth of the TTL

	// The callbacks run in order, and never delay renewals. A panic is logged.
	OnState   func(Status)     // at each change of state, and once if the first registration keeps failing
	OnLost    func(*LostError) // whenever the cluster has ended the lease, even if the client registers again
	OnQuality func(Quality)    // at each change of Quality.Level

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

// State says what the client does to keep a lease.
type State int

// The states of a lease.
const (
	Disconnected State = iota // Health fails, or the lease has ended for good
	Connecting                // before the first grant
	Connected                 // the last renewal was acknowledged
	Reconnecting              // a renewal has failed, or the lease is being registered again
)

var stateNames = [...]string{
	Disconnected: "disconnected", Connecting: "connecting", Connected: "connected", Reconnecting: "reconnecting",
}

func (s State) String() string { return stateNames[s] }

// Status is the argument of Registration.OnState.
type Status struct {
	State State
	Epoch uint64 // 0 while none is held
	Err   error  // the reason for the state; nil if all is well
	Since time.Time
}

// Lease says that its holder is alive, for as long as the client renews it. It is safe for
// concurrent use.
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

// heldLease is the current grant, with the data of the last acknowledged heartbeat. The comments
// inside this package call its TTL T.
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
	c, k := l.client, l.keeper
	reg := &l.reg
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

// Context ends when the client no longer keeps the lease, with [Lease.Err] as its cause. It
// outlasts an expiry after which the client registers again.
func (l *Lease) Context() context.Context { return l.kept }

// Done is Context().Done(). Callbacks may still run afterwards.
func (l *Lease) Done() <-chan struct{} { return l.kept.Done() }

// Err is nil while the client keeps the lease. Afterwards it is ErrLeft, ErrClosed, a *LostError, or
// the reason why the registration has failed.
func (l *Lease) Err() error { return context.Cause(l.kept) }

func (l *Lease) currentStatus() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.status
	s.Epoch = l.hold.liveEpoch()
	return s
}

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

// ID returns the id. A generated one is "" until the first grant.
func (l *Lease) ID() string { return l.currentHold().id }

// Epoch returns the number of the current grant, or 0 if none is held.
func (l *Lease) Epoch() uint64 { return l.currentHold().liveEpoch() }

// Valid is the second result of [Lease.Fence].
func (l *Lease) Valid() bool { return l.remaining() > 0 }

// Fence returns the epoch, which is greater than those of all earlier holders, and whether it is
// valid: less than a TTL has passed since the last acknowledged renewal was sent. An invalid lease
// may recover. A takeover or an eviction is noticed late, so let your store refuse lower epochs.
func (l *Lease) Fence() (epoch uint64, valid bool) {
	h := l.currentHold()
	return h.liveEpoch(), h.remaining(l.client.clock) > 0
}

// remaining returns how long Valid stays true if no further renewal is acknowledged. On
// Linux, the time in which the machine sleeps counts too.
func (l *Lease) remaining() time.Duration { return l.currentHold().remaining(l.client.clock) }

// TTL returns the granted TTL, or 0 before the first grant.
func (l *Lease) TTL() time.Duration { return l.currentHold().ttl }

// Revision is for [AtLeast], to read data that includes the lease.
func (l *Lease) Revision() uint64 { return l.currentHold().revision }

// pendingMail returns how many messages waited in the mailbox of the id at the time of the last
// answer.
func (l *Lease) pendingMail() int { return l.currentHold().pending }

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

// ErrNotHeld refuses a change to a lease that has no epoch at the moment.
var ErrNotHeld = errors.New("the lease is not held now")

// Update changes the fields that the patch sets, also for later epochs. The client sets patch.Epoch.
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

// Drain takes the instance out of load balancing. The lease stays alive.
func (l *Lease) Drain(ctx context.Context) (*wire.Lease, error) {
	return l.Update(ctx, wire.Patch{State: new(stateDraining)})
}

// MergeMeta returns a patch that sets and removes keys of a meta, and keeps the others.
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
	droppedUnasked := had && !has && !changed
	if droppedUnasked && len(meta) < wire.MaxMetaPairs {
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
