package exchange

import (
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
)

// firstBody is how many bytes are reserved for a body before any of it has come.
const firstBody = 512

// ReadBody reads the body. It stops when the body is larger than both MaxBody and always, and
// does not begin when Content-Length says so or when the node has no room for it. Memory is
// reserved as the body arrives, so that silent connections hold little.
func (r *Request) ReadBody(room *Bodies, renews bool, always int64) error {
	r.bodies, r.renews = room, renews
	limit := max(r.service.Limits.MaxBody, always)
	if r.HTTP.ContentLength > limit {
		return problem.TooLarge(limit, "--max-body")
	}
	if err := room.fits(r.HTTP.ContentLength, r.renews, r.isLight()); err != nil {
		return err
	}
	whole := limit + 1
	if r.HTTP.ContentLength >= 0 {
		whole = r.HTTP.ContentLength + 1
	}
	if err := r.growBody(room, min(firstBody, whole)); err != nil {
		return err
	}
	for {
		n, err := r.HTTP.Body.Read(r.Body[len(r.Body):r.taken])
		r.Body = r.Body[:len(r.Body)+n]
		switch {
		case int64(len(r.Body)) > limit:
			return problem.TooLarge(limit, "--max-body")
		case err == io.EOF:
			return nil
		case err != nil:
			return problem.UnreadableBody(err)
		case int64(len(r.Body)) == r.taken:
			if err := r.growBody(room, min(8*r.taken, whole)); err != nil {
				return err
			}
		}
	}
}

// isLight reports whether a body must not be kept out by the large bodies of others: it is small,
// or its tenant has no more than one large body.
func (r *Request) isLight() bool {
	if length := r.HTTP.ContentLength; r.renews || length >= 0 && length <= SmallBody {
		return true
	}
	tenant := r.Caller.Tenant()
	return tenant != tenancy.Tenant{} && r.bodies.shares.Held(tenant, r.bodies.shared(false)) <= wire.MaxBody+1
}

// maxDiscarded is how many bytes DiscardBody reads at most.
const maxDiscarded = 64 << 20

// DiscardBody reads the body without keeping it. Package http would close the connection after
// 256 KiB, and a client that is still sending would report an error in place of the response.
func (r *Request) DiscardBody() {
	_, _ = io.CopyN(io.Discard, r.HTTP.Body, maxDiscarded) // the response does not depend on it
}

// ReadTail returns at least the last n bytes of the body, or of the part that arrived.
func (r *Request) ReadTail(n int) string {
	body, tail := io.LimitReader(r.HTTP.Body, maxDiscarded), make([]byte, 2*n)
	for kept := 0; ; kept = copy(tail, tail[n:]) {
		if read, err := io.ReadFull(body, tail[kept:]); err != nil {
			return string(tail[:kept+read])
		}
	}
}

// growBody reserves n bytes in all for the body, and allocates them.
func (r *Request) growBody(room *Bodies, n int64) error {
	tenant, pool := r.Caller.Tenant(), room.shared(r.renews)
	if err := room.shares.Grow(tenant, pool, r.taken, n-r.taken); err != nil {
		return err
	}
	if err := room.reserve(n-r.taken, r.renews, r.isLight()); err != nil {
		room.shares.Release(tenant, pool, n-r.taken)
		return err
	}
	r.taken = n
	r.Body = slices.Grow(r.Body, int(n)-len(r.Body))
	return nil
}

// ReleaseBody frees the memory that is reserved for the body. A request that waits for long calls
// it once it has decoded the body.
func (r *Request) ReleaseBody() {
	if r.bodies != nil {
		r.bodies.release(r.Caller.Tenant(), r.taken, r.renews)
	}
	if r.bodies, r.Body = nil, r.Body[:0]; cap(r.Body) > MaxKept {
		r.Body = nil
	}
}

// Members returns the members of the body. No body is an empty object.
func (r *Request) Members() *params.Members {
	if r.Media == codec.NoMedia {
		return params.MembersOf(codec.Value{Kind: codec.Object})
	}
	return params.Decoded(codec.Decode(r.Body, r.Media))
}

// MessageMembers is Members for a body that has a message in it: its values may be nested
// more deeply.
func (r *Request) MessageMembers() *params.Members {
	return params.Decoded(codec.DecodeDeep(r.Body, r.Media))
}

// How many bytes the bodies of all requests under way may take together, on a node with plenty of
// memory. A request that finds no room is refused before its body is read.
const (
	roomForBodies = 64 << 20
	roomForLight  = 8 << 20 // see Bodies.forLight
)

// Bodies bounds the memory for the bodies of requests. Heartbeats may use all of it and
// other requests a part, so that a flood of large requests cannot keep the node from
// renewing leases.
type Bodies struct {
	room      int64
	forOthers int64 // the part for requests that renew no lease
	forLight  int64 // what light ones may take beyond that; see isLight
	shares    *tenancy.Ledger

	mu     sync.Mutex // guards what follows
	held   int64      // bytes of all bodies
	others int64      // bytes of those that renew no lease
}

// NewBodies returns the bound for a server. Either kind has room for at least one body of the
// largest size.
func NewBodies(limits backend.Limits, shares *tenancy.Ledger) *Bodies {
	return &Bodies{
		room:      max(int64(limits.Memory.Renewals(roomForBodies)), 4*limits.MaxBody),
		forOthers: limits.WriteBytes(),
		forLight:  max(int64(limits.Memory.Buffer(roomForLight)), 2*wire.MaxBody),
		shares:    shares,
	}
}

// fits returns ErrOverloaded when there is no room for a body of n bytes.
func (b *Bodies) fits(n int64, renews, light bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.whyFull(n, renews, light)
}

// reserve reserves n bytes until release, or returns ErrOverloaded.
func (b *Bodies) reserve(n int64, renews, light bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.whyFull(n, renews, light); err != nil {
		return err
	}
	b.count(n, renews)
	return nil
}

// whyFull returns ErrOverloaded when n more bytes do not fit. The caller holds the lock.
func (b *Bodies) whyFull(n int64, renews, light bool) error {
	forOthers := b.forOthers
	if light {
		forOthers += b.forLight
	}
	if b.held+n > b.room || !renews && b.others+n > forOthers {
		return fmt.Errorf("%w: this node has reached its limit of request bodies in flight; try again, or use another node", backend.ErrOverloaded)
	}
	return nil
}

// shared returns the pool in which a body counts for its tenant. The two add up to b.room.
func (b *Bodies) shared(renews bool) tenancy.Pool {
	if renews {
		return tenancy.Pool{Name: "bytes of heartbeat bodies", Size: b.room - b.forOthers}
	}
	return tenancy.Pool{Name: "bytes of request bodies", Size: b.forOthers}
}

func (b *Bodies) release(tenant tenancy.Tenant, n int64, renews bool) {
	b.shares.Release(tenant, b.shared(renews), n)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(-n, renews)
}

func (b *Bodies) count(n int64, renews bool) {
	b.held += n
	if !renews {
		b.others += n
	}
}
