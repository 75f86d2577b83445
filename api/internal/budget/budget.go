// Package budget bounds the memory of responses, from the moment they are built until their
// clients have read them. Every byte counts for its caller, the caller's tenant and the node.
//
// More is admitted while all three are below their limits. So a response of any size can be
// sent, and a limit is exceeded by at most one response and those that were being built.
package budget

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/internal/memory"
)

const (
	// Small is the size in bytes up to which a response never waits and is not counted: it fits
	// into the buffers that its connection has anyway.
	Small = 4 << 10
	// Page is the size in bytes up to which a response is encoded at once. It is reserved for a
	// list while that is built.
	Page = 4 << 20
	// Stream is about the memory in bytes of a stream of HTTP/2, without its response.
	Stream = 32 << 10

	// A request waits for maxWait at most, and only while some response ahead of it is read
	// within each stallTimeout.
	stallTimeout = 3 * time.Second
	maxWait      = 15 * time.Second
	// maxWaiters is how many requests of one caller may wait for responses to be read.
	maxWaiters = 4096
)

// Set has the budgets of a node. They are separate so that lists cannot delay the rest.
type Set struct {
	Lists   *Budget // responses that are reserved before they are built, and snapshots
	Replies *Budget // all other responses, and pushed events and mail
	Frames  *Budget // large frames that sessions are receiving
	Streams *Budget // streams of HTTP/2 whose small or shared response is unread
}

// NewSet returns the budgets of a node with that much memory.
func NewSet(limit memory.Limit) Set {
	return Set{
		Lists:   New("lists and snapshots", limit.Buffer(256<<20)),
		Replies: New("responses and events", limit.Buffer(96<<20)),
		Frames:  New("large frames", limit.Buffer(128<<20)),
		Streams: New("unread streams", limit.Buffer(128<<20)),
	}
}

// Caller is the owner of a ticket, a token, or the address of a client that has neither.
type Caller struct {
	Token   string // its id; all tickets of an owner have the same
	IsOwner bool
	Tenant  tenancy.Tenant
	Address netip.Addr
}

// key returns the caller without what does not identify it.
func (c Caller) key() Caller {
	if c.Token != "" {
		return Caller{Token: c.Token}
	}
	return Caller{Address: ratelimit.AddressKey(c.Address)}
}

// Budget counts bytes in flight. It remembers a caller only while that holds or awaits some.
type Budget struct {
	name string // a plural noun, for messages

	mu       sync.Mutex // guards the fields below, and all accounts
	node     account
	accounts map[Caller]*account   // of callers, and of tenants
	blocked  map[*account]struct{} // the callers that have waiters
}

// New returns a budget of size bytes for the node. A tenant gets 5/8 of it, a token or an address
// 3/16, and an owner 1/32.
func New(name string, size int) *Budget {
	return &Budget{name: name, node: account{limit: size}, accounts: make(map[Caller]*account), blocked: make(map[*account]struct{})}
}

// account is what a caller, a tenant or the node holds.
type account struct {
	key    Caller
	parent *account // nil for the node
	limit  int
	users  int // holds and accounts below it

	reserved int           // for responses that are being built
	held     int           // by finished responses
	shared   map[any]int   // the number of holds of each shared response, which counts once
	progress atomic.Uint64 // rises when a response is read or released
	waiting  [2][]*waiter  // of a caller, by claim.stage
}

var accounts = sync.Pool{New: func() any { return new(account) }}

// open returns the account of a caller with one more user.
func (b *Budget) open(who Caller) *account {
	key, size := who.key(), b.node.limit
	a := b.accounts[key]
	if a == nil {
		parent, limit := &b.node, size/16*3
		if tenant := (Caller{Tenant: who.Tenant.Whole()}); tenant != (Caller{}) {
			if parent = b.accounts[tenant]; parent == nil {
				parent = b.add(tenant, &b.node, size/8*5)
			}
		}
		if who.IsOwner {
			limit = size / 32
		}
		a = b.add(key, parent, limit)
	}
	a.users++
	return a
}

func (b *Budget) add(key Caller, parent *account, limit int) *account {
	a := accounts.Get().(*account)
	a.key, a.parent, a.limit, b.accounts[key] = key, parent, limit, a
	parent.users++
	return a
}

func (b *Budget) close(a *account) {
	for a.users--; a.users == 0 && a.parent != nil; a.users-- {
		unused := a
		a = a.parent
		delete(b.accounts, unused.key)
		accounts.Put(unused)
	}
}

// The stages of a response. Finished ones are admitted first, because they take memory already.
const (
	finished = iota
	building
)

// claim is what one response counts as.
type claim struct {
	stage  int
	bytes  int
	shared any // identifies memory that several responses are sent from; nil if it is its own
}

// obstacle returns the first account, from a to the node, that does not admit c. Reservations do not
// keep a finished response out, or they would wait for each other.
func (a *account) obstacle(c claim) *account {
	for ; a != nil; a = a.parent {
		used := a.held
		if c.stage == building {
			used += a.reserved
		}
		if used >= a.limit && (c.shared == nil || a.shared[c.shared] == 0) {
			return a
		}
	}
	return nil
}

// count adds a claim to a and the accounts above it, or with the sign -1 removes it.
func (a *account) count(c claim, sign int) {
	for ; a != nil && c.bytes > 0; a = a.parent {
		switch {
		case c.stage == building:
			a.reserved += sign * c.bytes
		case c.shared == nil || a.countShared(c.shared, sign):
			a.held += sign * c.bytes
		}
		if sign < 0 {
			a.progress.Add(1)
		}
	}
}

// countShared reports whether the hold is the first or the last of a shared response.
func (a *account) countShared(shared any, sign int) bool {
	if a.shared == nil {
		a.shared = make(map[any]int)
	}
	before := a.shared[shared]
	if a.shared[shared] += sign; before+sign == 0 {
		delete(a.shared, shared)
	}
	return before == 0 || before+sign == 0
}

// waiter is a hold that waits for its next claim.
type waiter struct {
	hold    *Hold
	claim   claim
	granted chan struct{} // closed when the hold has the claim
}

// admitWaiters grants what fits, to one caller after the other.
func (b *Budget) admitWaiters() {
	for more := len(b.blocked) > 0; more; {
		more = false
		for a := range b.blocked {
			if b.node.held >= b.node.limit {
				return
			}
			for stage, queue := range a.waiting {
				if len(queue) > 0 && a.obstacle(queue[0].claim) == nil {
					w := queue[0]
					b.dequeue(a, stage, 0)
					w.hold.replace(w.claim)
					close(w.granted)
					more = true
					break
				}
			}
		}
	}
}

func (b *Budget) dequeue(a *account, stage, i int) {
	if queue := a.waiting[stage]; i == 0 {
		queue[0], a.waiting[stage] = nil, queue[1:]
	} else {
		a.waiting[stage] = slices.Delete(queue, i, i+1)
	}
	if len(a.waiting[finished])+len(a.waiting[building]) == 0 {
		a.waiting = [2][]*waiter{}
		delete(b.blocked, a)
	}
}

// await waits until a hold, whose account is open, has a claim. It releases mu meanwhile.
func (b *Budget) await(ctx context.Context, h *Hold, c claim) error {
	a, w := h.account, &waiter{h, c, make(chan struct{})}
	if len(a.waiting[c.stage]) >= maxWaiters {
		if full := a.obstacle(claim{stage: finished}); full != nil {
			return b.refusal(a, full)
		}
	}
	a.waiting[c.stage], b.blocked[a] = append(a.waiting[c.stage], w), struct{}{}
	ticker := time.NewTicker(stallTimeout)
	defer ticker.Stop()
	for waited := stallTimeout; ; waited += stallTimeout {
		full := a.obstacle(c)
		if full == nil { // it is behind a waiter that does not fit
			full = a
		}
		before := full.progress.Load()
		b.mu.Unlock()
		select {
		case <-w.granted:
		case <-ctx.Done():
		case <-ticker.C:
		}
		b.mu.Lock()
		select {
		case <-w.granted:
			return nil
		default:
		}
		if ctx.Err() != nil || waited >= maxWait || full.progress.Load() == before {
			b.dequeue(a, c.stage, slices.Index(a.waiting[c.stage], w))
			return b.refusal(a, full)
		}
	}
}

// refusal returns the error for a caller that has waited in vain for the account full.
func (b *Budget) refusal(caller, full *account) error {
	who, size := "this caller", humanize.IBytes(uint64(full.limit))
	switch {
	case full == &b.node:
		return fmt.Errorf("%w: this node has %s of %s in flight; try again, or use another node", backend.ErrOverloaded, size, b.name)
	case full != caller:
		who = full.key.Tenant.String()
	}
	return problem.RateLimited(time.Second, fmt.Sprintf("%s has its limit of %s of %s in flight on this node: read the responses, or send fewer requests at once",
		who, size, b.name))
}

// Bytes returns the bytes that are reserved or held.
func (b *Budget) Bytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.node.reserved + b.node.held
}
