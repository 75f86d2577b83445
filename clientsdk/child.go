package clientsdk

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// ChildRegistration describes a [Child]. Most fields are as in [Registration].
type ChildRegistration struct {
	ID      string // default: the parent's id with a random suffix
	Service string
	Address string // has no default
	Port    int
	Tags    []string
	Meta    map[string]string

	Owner       string // default: the parent's
	OwnerStatus string
	Idle        bool

	// TTL also makes the child expire, unless [Child.Renew] or a [Gateway] renews it. Such a child
	// is not registered again with its parent.
	TTL time.Duration
}

// Child is a lease that needs no renewals and ends with its parent, such as a seat in a room. It is
// registered again with its parent, unless another process has taken its id. It is safe for
// concurrent use.
type Child struct {
	family  *family
	id      string
	choice  pendingChoice // ChildRegistration.OwnerStatus
	settled chan struct{} // closed when the first registration has succeeded, or err is set
	done    chan struct{} // closed when err is set

	panicAtStart string                 // see panicSince
	failure      atomic.Pointer[string] // the panic that made it leave; nil if there was none

	// family.mu guards the fields below.
	reg         Registration
	drain       bool
	epoch       uint64 // 0 before the first grant
	parentEpoch uint64 // under which epoch was granted
	seq         uint64 // of the last heartbeat
	leaving     bool
	err         error
}

// AddChild registers a child, retrying until it is granted. ctx bounds only that wait, and a failed
// call leaves no child behind.
func (l *Lease) AddChild(ctx context.Context, reg ChildRegistration) (*Child, error) {
	children, err := l.AddChildren(ctx, []ChildRegistration{reg})
	if err != nil {
		return nil, err
	}
	return children[0], nil
}

// AddChildren is [Lease.AddChild] for many. If the cluster refuses some, it returns all children
// and an error, and [Child.Err] tells which.
func (l *Lease) AddChildren(ctx context.Context, regs []ChildRegistration) ([]*Child, error) {
	if err := l.awaitValid(ctx, 0); err != nil {
		return nil, err
	}
	f, panicking := l.family(), currentPanic()
	children := make([]*Child, len(regs))
	for i, reg := range regs {
		children[i] = newChild(f, reg)
		children[i].panicAtStart = panicking
	}
	f.add(children)
	var refused []*Child
	for _, c := range children {
		if err := f.await(ctx, c.settled); err != nil {
			f.remove(children...)
			return nil, err
		}
		if c.Err() != nil {
			refused = append(refused, c)
		}
	}
	switch {
	case len(refused) == 0:
		return children, nil
	case len(children) == 1:
		return children, fmt.Errorf("register child %s: %w", refused[0].id, refused[0].Err())
	}
	return children, fmt.Errorf("%d of %d children were refused, the first is %s: %w", len(refused), len(children), refused[0].id, refused[0].Err())
}

func newChild(f *family, r ChildRegistration) *Child {
	if r.ID == "" {
		r.ID = f.parent.ID() + "." + strings.ToLower(rand.Text()[:10])
	}
	reg := Registration{Service: r.Service, Tags: r.Tags, Meta: r.Meta, Owner: r.Owner, TTL: r.TTL, Idle: r.Idle}.clone()
	reg.Address, reg.Port = splitAddress(r.Address, r.Port)
	choice := f.parent.client.newChoice(wire.StatusChoice{Status: r.OwnerStatus})
	return &Child{family: f, choice: choice, id: r.ID, reg: reg, settled: make(chan struct{}), done: make(chan struct{})}
}

// ID returns the id of the child.
func (c *Child) ID() string { return c.id }

// Epoch is [Lease.Epoch] for a child.
func (c *Child) Epoch() uint64 {
	parent := c.family.parent.Epoch()
	c.family.mu.Lock()
	defer c.family.mu.Unlock()
	if c.err != nil || c.parentEpoch != parent {
		return 0
	}
	return c.epoch
}

// Err returns why the client no longer keeps the child, or nil. The client notices an eviction or
// an expiry only when Update or Renew fails.
func (c *Child) Err() error {
	c.family.mu.Lock()
	err := c.err
	c.family.mu.Unlock()
	if err != nil {
		return err
	}
	return c.family.parent.Err()
}

// Update is [Lease.Update] for a child.
func (c *Child) Update(ctx context.Context, patch wire.Patch) (*wire.Lease, error) {
	if patch.Epoch = c.Epoch(); patch.Epoch == 0 {
		return nil, ErrNotHeld
	}
	patch = splitPatch(patch)
	lease, err := c.family.parent.client.patch(ctx, c.id, patch)
	if err != nil {
		c.noteLoss(patch.Epoch, err)
		return nil, err
	}
	c.family.mu.Lock()
	defer c.family.mu.Unlock()
	c.reg.applyPatch(patch)
	c.drain = isDraining(lease)
	return lease, nil
}

// Renew restarts the child's TTL. After ErrNotHeld or wire.CodeLeaseEnded, add the child again.
func (c *Child) Renew(ctx context.Context) error {
	beat := wire.Heartbeat{Epoch: c.Epoch()}
	if beat.Epoch == 0 {
		return ErrNotHeld
	}
	c.family.mu.Lock()
	c.seq++
	beat.Seq = c.seq
	c.family.mu.Unlock()
	_, err := c.family.parent.client.heartbeat(ctx, c.id, beat)
	c.noteLoss(beat.Epoch, err)
	return err
}

// noteLoss ends the child if err says that its epoch has ended, other than with the parent.
func (c *Child) noteLoss(epoch uint64, err error) {
	gone := lostBy(err, c.id, epoch)
	if gone == nil {
		return
	}
	f := c.family
	current := c.Epoch() == epoch // else the family is registering it again
	f.mu.Lock()
	defer f.mu.Unlock()

	withParent := gone.cause != wire.CauseReplaced // without an end record, the parent is the likely cause
	if gone.Certificate != nil {
		withParent = gone.Certificate.WithParent
	}
	if c.reg.TTL != 0 || current && !withParent {
		gone.Final = true
		f.end(c, gone)
	}
	if withParent {
		f.parent.renewNow()
	}
}

// Leave ends the child, in the background if ctx ends first. It reports a panic as [Lease.Leave] does.
func (c *Child) Leave(ctx context.Context) error {
	if reason := panicSince(c.panicAtStart); reason != "" {
		c.failure.Store(&reason)

		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, closeGrace) // an outage must not hold up the crash
		defer cancel()
	}

	f := c.family
	f.remove(c)
	if err := f.await(ctx, c.done); f.parent.Err() == nil {
		return err
	}
	return nil
}

const (
	maxBatchBytes = wire.MaxBody / 2 // of the registrations in one request
	childRequests = 64               // releases or drains of children that run at the same time
)

// familyRetry spaces the rounds of a family that fail.
var familyRetry = transport.Retry{Base: 100 * time.Millisecond, Max: 5 * time.Second}

// family registers and releases the children of one lease. A child never expires by itself, so
// no request may be abandoned while its outcome is unknown. Therefore one goroutine makes them
// all, for as long as the parent is kept, and callers only wait for it.
type family struct {
	parent *Lease
	wake   chan struct{} // of capacity 1: queue or leaving has grown

	// Only the goroutine of run uses these fields.
	epoch  uint64      // of the parent, under which the children are being registered
	batch  *childBatch // the request whose outcome is unknown; nil if there is none
	halved int         // how often the size of batches is halved, to find a child that gets them refused

	mu      sync.Mutex        // guards the fields below, and those of the children
	kept    map[string]*Child // by id: the granted children without a TTL
	queue   []*Child          // to register
	leaving []*Child          // to release
	failure error             // of the last round
}

// childBatch is one request to register children. All its tries have the same key and body.
type childBatch struct {
	children []*Child
	key      string
	body     wire.Registrations
	unsure   bool // a try may have taken effect
}

func startFamily(parent *Lease) *family {
	f := &family{parent: parent, wake: make(chan struct{}, 1), kept: map[string]*Child{}}
	parent.client.spawn(func() { f.run(parent.ctx) }) // if the client is closed, the parent ends
	return f
}

// add queues children for their registration.
func (f *family) add(children []*Child) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.parent.ctx.Err() == nil {
		f.queue = append(f.queue, children...)
		notify.Wake(f.wake)
	}
}

// remove queues children for their release.
func (f *family) remove(children ...*Child) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range children {
		if c.isWanted() && f.parent.ctx.Err() == nil {
			c.leaving = true
			f.leaving = append(f.leaving, c)
		}
	}
	notify.Wake(f.wake)
}

// isWanted reports whether the child should be registered. The caller holds family.mu.
func (c *Child) isWanted() bool { return c.err == nil && !c.leaving }

// await waits until event is closed. If ctx or the parent ends first, it returns the reason.
func (f *family) await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-f.parent.Done():
		return f.parent.Err()
	case <-ctx.Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return transport.WithCause(context.Cause(ctx), f.failure)
}

// end stops keeping a child. The caller holds f.mu.
func (f *family) end(c *Child, err error) {
	if c.err != nil {
		return
	}
	if c.err = err; f.kept[c.id] == c {
		delete(f.kept, c.id)
	}
	if c.epoch == 0 {
		close(c.settled)
	}
	close(c.done)
}

func (f *family) run(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		h, changed := f.parent.heldUntilChange()
		f.followParent(h.liveEpoch())
		idle, err := f.round(ctx)
		f.mu.Lock()
		f.failure = err
		f.mu.Unlock()
		if err != nil {
			if lostBy(err, h.id, h.epoch) != nil {
				f.parent.renewNow() // the keeper finds out, and registers the parent again
			}
			failures++
			f.parent.client.transport.ReportRefusal("children", err)
			backoff.Sleep(ctx, f.limitPause(max(familyRetry.PauseBefore(failures), transport.RetryAfter(err))))
			continue
		}
		if failures = 0; idle {
			select {
			case <-f.wake:
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
}

// limitPause shortens a pause so that a leaving child with a TTL is released before it expires.
func (f *family) limitPause(pause time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.leaving {
		if c.reg.TTL > 0 {
			pause = min(pause, c.reg.TTL/4)
		}
	}
	return pause
}

// followParent starts over if the parent has another epoch; 0 means none. Whatever was
// registered under the previous epoch ends with it.
func (f *family) followParent(epoch uint64) {
	if epoch == f.epoch {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.batch != nil {
		f.queue = append(f.batch.children, f.queue...)
	}
	fresh := slices.DeleteFunc(f.queue, func(c *Child) bool { return c.epoch != 0 })
	f.queue = append(slices.Collect(maps.Values(f.kept)), fresh...)
	f.epoch, f.batch = epoch, nil
}

// round releases the children that leave, and registers one batch. It reports whether nothing
// was to be registered.
func (f *family) round(ctx context.Context) (idle bool, err error) {
	if f.batch == nil { // else the epochs of its children are not known yet
		err = f.releaseLeaving(ctx)
		if f.batch = f.nextBatch(); f.batch == nil {
			return true, err
		}
		f.skipTaken(ctx, f.batch)
	}
	return false, cmp.Or(f.register(ctx, f.batch), err)
}

// releaseLeaving releases the children that leave. Those for which that fails stay queued.
func (f *family) releaseLeaving(ctx context.Context) (failure error) {
	f.mu.Lock()
	leaving := f.leaving
	f.leaving = nil
	f.mu.Unlock()
	inParallel(leaving, func(c *Child) {
		var err error
		if epoch := c.Epoch(); epoch != 0 {
			_, err = f.parent.client.release(ctx, releaseCall(c.id, epoch), epoch, c.failure.Load())
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if err == nil || lostBy(err, c.id, 0) != nil {
			f.end(c, ErrLeft)
		} else {
			f.leaving, failure = append(f.leaving, c), err
		}
	})
	return failure
}

func inParallel[T any](items []T, do func(T)) {
	for some := range slices.Chunk(items, childRequests) {
		var wg sync.WaitGroup
		for _, c := range some {
			wg.Go(func() { do(c) })
		}
		wg.Wait()
	}
}

// nextBatch takes as many children from the queue as fit into one request, each id once. It
// returns nil if there are none, or if the parent is not held.
func (f *family) nextBatch() *childBatch {
	b := &childBatch{body: wire.Registrations{Parent: &wire.Parent{ID: f.parent.ID(), Epoch: f.epoch}}}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queue = slices.DeleteFunc(f.queue, func(c *Child) bool { return !c.isWanted() })
	if f.epoch == 0 || len(f.queue) == 0 {
		return nil
	}
	ids, size := map[string]bool{}, 0
	for _, c := range f.queue[:min(len(f.queue), max(wire.MaxRegistrations>>f.halved, 1))] {
		reg := wire.NamedRegistration{ID: c.id, Registration: c.reg.toWire()}
		if c.epoch == 0 {
			reg.Choice = c.choice.toWire(f.parent.client.clock)
		} else {
			reg.Continues = c.epoch
		}
		encoded, _ := json.Marshal(reg) // never fails
		if size += len(encoded); ids[c.id] || size > maxBatchBytes && len(ids) > 0 {
			break
		}
		ids[c.id] = true
		b.children, b.body.Leases = append(b.children, c), append(b.body.Leases, reg)
	}
	f.queue = slices.Delete(f.queue, 0, len(b.children))
	b.key = rand.Text()
	return b
}

// skipTaken ends those children of a batch that are to be registered again and whose ids another
// process has taken, as when a device has moved to another gateway. If the lookup fails, it ends
// none.
func (f *family) skipTaken(ctx context.Context, b *childBatch) {
	var again wire.Lookup
	for _, c := range b.children {
		if c.epoch != 0 { // only this goroutine writes it
			again.IDs = append(again.IDs, c.id)
		}
	}
	if len(again.IDs) == 0 {
		return
	}
	found, err := f.parent.client.Lookup(ctx, again, AtLeast(f.parent.Revision()))
	if err != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range found.Leases {
		if l.Parent != nil && l.Parent.ID == b.body.Parent.ID {
			continue
		}
		if i := slices.IndexFunc(b.children, func(c *Child) bool { return c.id == l.ID }); i >= 0 {
			f.end(b.children[i], &LostError{ID: l.ID, Epoch: b.children[i].epoch, cause: wire.CauseReplaced, CurrentEpoch: l.Epoch, Final: true})
			b.children, b.body.Leases = slices.Delete(b.children, i, i+1), slices.Delete(b.body.Leases, i, i+1)
		}
	}
}

// currentBody returns the body with the present ages of its choices.
func (b *childBatch) currentBody(now bootclock.Clock) wire.Registrations {
	for i, c := range b.children {
		if reg := &b.body.Leases[i]; reg.Choice != nil {
			reg.Choice = c.choice.toWire(now)
		}
	}
	return b.body
}

// register sends a batch. It returns an error if the next round should wait.
func (f *family) register(ctx context.Context, b *childBatch) error {
	var (
		result wire.Registered
		err    error
	)
	if len(b.children) > 0 {
		k := transport.Call{
			Method: http.MethodPost, Path: wire.PathRegistrations, Header: http.Header{transport.HeaderKey: {b.key}},
			Repeat: true, Unsure: &b.unsure, Check: func() bool { return len(result.Leases) == len(b.children) },
		}
		k.Remake = func() ([]byte, error) { return json.Marshal(b.currentBody(f.parent.client.clock)) }
		_, _, err = f.parent.client.sendCall(ctx, k, b.currentBody(f.parent.client.clock), &result)
	}
	if err != nil {
		return f.handleFailure(b, err)
	}
	f.batch, f.halved = nil, max(f.halved-1, 0)
	drained, err := f.takeResults(b, result.Leases)
	inParallel(drained, func(c *Child) {
		if _, err := c.Update(ctx, wire.Patch{State: new(stateDraining)}); err != nil {
			f.parent.client.log.Warn("a child was registered again and could not be drained again", "id", c.id, "error", err)
		}
	})
	return err
}

// handleFailure handles the failure of a whole batch. If one child may be the cause, smaller
// and smaller batches find it.
func (f *family) handleFailure(b *childBatch, err error) error {
	code := transport.CodeOf(err)
	byChild := code == wire.CodeInvalidRequest || code == wire.CodeTooLarge || code == wire.CodeForbidden
	final := transport.IsDefinite(err) && code != wire.CodeUnauthenticated && lostBy(err, "", 0) == nil
	if b.unsure && !final {
		return err
	}
	f.batch = nil
	f.mu.Lock()
	defer f.mu.Unlock()
	if final && (!byChild || len(b.children) == 1) {
		for _, c := range b.children {
			f.refuse(c, err)
		}
		return nil
	}
	f.queue = append(b.children, f.queue...)
	if !final {
		return err
	}
	for wire.MaxRegistrations>>f.halved >= len(b.children) {
		f.halved++
	}
	return nil
}

// takeResults applies the response to a batch, and returns the children to drain again. A child
// that was granted before waits for a quota, and the error says if the whole batch does.
func (f *family) takeResults(b *childBatch, results []wire.RegisteredLease) (drained []*Child, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	waiting := 0
	for i, r := range results {
		c := b.children[i]
		if r.Code == "" {
			if f.takeGrant(c, r.Epoch); c.drain {
				drained = append(drained, c)
			}
			continue
		}
		refusal := wire.NewProblem(r.Code, "the cluster refused to register "+c.id)
		if c.epoch == 0 || !refusal.Retryable {
			f.refuse(c, refusal)
			continue
		}
		f.queue = append(f.queue, c)
		if waiting++; waiting == len(results) {
			err = refusal
		}
	}
	return drained, err
}

// takeGrant stores the new epoch of a child. The caller holds f.mu.
func (f *family) takeGrant(c *Child, epoch uint64) {
	if old := f.kept[c.id]; old != nil && old != c {
		f.end(old, &LostError{ID: c.id, Epoch: old.epoch, cause: wire.CauseReplaced, CurrentEpoch: epoch, Final: true})
	}
	if c.epoch == 0 {
		close(c.settled)
	}
	c.epoch, c.parentEpoch = epoch, f.epoch
	if c.reg.TTL == 0 && c.err == nil {
		f.kept[c.id] = c
	}
}

// refuse ends a child that the cluster does not register. The caller holds f.mu.
func (f *family) refuse(c *Child, err error) {
	if c.epoch != 0 { // nobody waits for the result
		f.parent.client.transport.WarnRarely("a child could not be registered again, and has ended", "id", c.id, "error", err)
	}
	f.end(c, err)
}
