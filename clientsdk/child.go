package clientsdk

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// ChildRegistration describes a lease that ends with its parent.
type ChildRegistration struct {
	ID      string // takes the id over if it is alive; "" means the parent's id, a dot and a random suffix
	Service string
	Address string // may contain the port, as "HOST:PORT"; the client does not add its own address
	Port    int
	Tags    []string
	Meta    map[string]string
	Owner   string // "" means the owner of the parent

	// These are as in [Registration], for a child that is a device: its Owner is not the parent's.
	OwnerStatus string
	Idle        bool

	// TTL makes the child expire by itself too, unless [Child.Renew] or a [Gateway] renews it.
	// Such a child is not registered again when its parent is.
	TTL time.Duration
}

// Child is a lease that ends with its parent, and needs no heartbeats unless it has a TTL. When
// the parent is registered again under a new epoch, so is the child, with all its updates,
// unless another process has taken its id by then. A Child is safe for concurrent use.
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

// AddChild registers a child of the lease, and returns when it is granted. It keeps trying
// while the cluster is unreachable or the lease is being registered again. If ctx ends first,
// the client releases the child in the background, in case it was granted. ctx bounds only this
// call. Concurrent calls share requests.
func (l *Lease) AddChild(ctx context.Context, reg ChildRegistration) (*Child, error) {
	children, err := l.AddChildren(ctx, []ChildRegistration{reg})
	if err != nil {
		return nil, err
	}
	return children[0], nil
}

// AddChildren is [Lease.AddChild] for any number of children, up to 1,000 in one request. It
// returns them in the order of regs.
//
// If the cluster refuses some, the others stay registered: AddChildren returns all of them and
// an error that wraps the first refusal, and [Child.Err] has the refusal of each. If ctx or the
// lease ends first, it returns no children, and none stays registered.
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

// Epoch returns the epoch of the child. It is 0 after Err is set, and from the end of the
// parent's epoch until the child is registered again.
func (c *Child) Epoch() uint64 {
	parent := c.family.parent.Epoch()
	c.family.mu.Lock()
	defer c.family.mu.Unlock()
	if c.err != nil || c.parentEpoch != parent {
		return 0
	}
	return c.epoch
}

// Err returns why the client does not keep the child: ErrLeft, the refusal of a registration, a
// *LostError, or the error of the parent. Otherwise it returns nil. The client learns that a
// child was evicted or has expired only when Update or Renew fails.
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
	lease, err := c.family.parent.client.Patch(ctx, c.id, patch)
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

// Renew restarts the TTL of a child that has one, without an event. If the error is ErrNotHeld
// or IsEnded is true for it, the child has expired or ended with its parent; add it again.
func (c *Child) Renew(ctx context.Context) error {
	beat := wire.Heartbeat{Epoch: c.Epoch()}
	if beat.Epoch == 0 {
		return ErrNotHeld
	}
	c.family.mu.Lock()
	c.seq++
	beat.Seq = c.seq
	c.family.mu.Unlock()
	_, err := c.family.parent.client.Heartbeat(ctx, c.id, beat)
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
	withParent := gone.Certificate == nil && gone.Cause != Replaced || gone.Certificate != nil && gone.Certificate.WithParent
	if c.reg.TTL != 0 || current && !withParent {
		gone.Final = true
		f.end(c, gone)
	}
	if withParent {
		f.parent.renewNow()
	}
}

// Leave ends the child, and returns nil when it has ended or will end with its parent. If ctx
// ends first, the client keeps trying for as long as it keeps the parent. A deferred Leave reports
// a panic as [Lease.Leave] does, and then waits for at most 2 s.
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
