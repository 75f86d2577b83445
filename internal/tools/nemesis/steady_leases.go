//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/history"
)

// steadyTTL is the longest TTL of leases that are always renewed.
const steadyTTL = 8 * time.Second

// steadyTTLs are given to these leases in turn.
var steadyTTLs = []time.Duration{steadyTTL, 5 * time.Second, 3 * time.Second}

// rounding is the error of time stamps in whole milliseconds, plus one tick of the
// judge.
const rounding = 50 * time.Millisecond

// holder renews one lease as the API advises: every third of its TTL, with attempts
// that take at most a sixth of it, and after each failure with the same seq at the next
// node. The next renewal begins on time even if no response has arrived, because a repeated
// seq does not extend the lease. Such a lease must never end.
type holder struct {
	fleet  *fleet
	id     string
	client int
	ttl    time.Duration
	life   int

	mu      sync.Mutex // guards what follows
	epoch   uint64     // 0 while there is no lease
	acked   uint64     // seq of the last acknowledged renewal
	begun   uint64     // seq of the last renewal that was sent
	seen    uint64     // highest seq that a linearizable read has returned
	sentAt  time.Time  // when the first attempt of the last acknowledged renewal was sent
	ackedAt time.Time  // when the last renewal was acknowledged
	proofs  []proof
}

// proof is one acknowledged renewal.
type proof struct {
	seq uint64
	got time.Time
}

// maxProofs is how many renewals a holder remembers, to check reads that claim to be
// old.
const maxProofs = 64

func newHolder(f *fleet, i int) *holder {
	return &holder{fleet: f, id: fmt.Sprint("steady-", i), ttl: steadyTTLs[i%len(steadyTTLs)], client: f.newClientNumber()}
}

func (h *holder) run(ctx context.Context) {
	for ctx.Err() == nil {
		if h.register(ctx) {
			backoff.Sleep(ctx, rand.N(h.ttl/3))
			h.renewUntilEnd(ctx)
		}
	}
}

// register registers the lease with a new idempotency key.
func (h *holder) register(ctx context.Context) bool {
	h.life++
	reg := wire.Registration{Service: "steady", TTLMS: h.ttl.Milliseconds()}
	g, first, got := h.fleet.grant(ctx, h.client, h.id, fmt.Sprint(h.id, "-", h.life), reg, h.ttl/6)
	if g == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.epoch, h.acked, h.begun, h.seen = g.Epoch, 0, 0, 0
	h.sentAt, h.ackedAt, h.proofs = first, got, nil
	return true
}

// renewUntilEnd renews until ctx or the lease ends.
func (h *holder) renewUntilEnd(ctx context.Context) {
	for at := rand.IntN(len(h.fleet.nodes)); ctx.Err() == nil; {
		first := time.Now()
		h.mu.Lock()
		h.begun++
		h.mu.Unlock()
		for ctx.Err() == nil && time.Since(first) < h.ttl/3 {
			a := h.sendRenewal(ctx, h.fleet.nodes[at%len(h.fleet.nodes)])
			if a.isOK() {
				h.noteRenewed(first, a.got)
				break
			}
			if !a.isUnsettled() {
				h.noteDeath(&a)
				return
			}
			at++
			backoff.Sleep(ctx, retryEvery)
		}
		backoff.Sleep(ctx, h.ttl/3-time.Since(first))
	}
}

func (h *holder) sendRenewal(ctx context.Context, node string) answer {
	h.mu.Lock()
	epoch, seq := h.epoch, h.begun
	h.mu.Unlock()
	return h.fleet.ask(ctx, node, h.fleet.heartbeat(h.client, h.id, epoch, seq, h.ttl/6))
}

func (h *holder) noteRenewed(first, got time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.acked = h.begun
	h.sentAt, h.ackedAt = first, got
	h.proofs = append(h.proofs, proof{h.acked, got})
	h.proofs = h.proofs[max(0, len(h.proofs)-maxProofs):]
}

// reportDeath reports that a lease ended although it was renewed. since is when its
// last renewal was sent. If this program stood still for a sixth of the TTL after that, the end
// is excused, because an attempt was not made in time.
func (f *fleet) reportDeath(since time.Time, ttl time.Duration, format string, args ...any) {
	if stalled := f.clock.stalledSince(since); stalled > ttl/6 {
		f.ledger.addExcused(fmt.Sprintf(format, args...) + fmt.Sprintf(" (the driver stood still for %v)", stalled))
		return
	}
	f.ledger.addFinding(early, format, args...)
}

// noteDeath reports that this lease ended.
func (h *holder) noteDeath(a *answer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	epoch, since := h.epoch, h.sentAt
	h.epoch = 0
	h.fleet.reportDeath(since, h.ttl, "lease %s, epoch %d, ended after the acknowledged seq %d, %v after that renewal was sent and %v after it was acknowledged: %s",
		h.id, epoch, h.acked, a.got.Sub(since), a.got.Sub(h.ackedAt), a.describe())
}

// reader reads the leases of the holders, linearizably or locally, and compares each
// answer with what their holders know.
type reader struct {
	*fleet
	client int
}

func (r *reader) run(ctx context.Context) {
	for ctx.Err() == nil {
		h := r.holders[rand.IntN(len(r.holders))]
		if rand.IntN(2) == 0 {
			r.checkLinearizable(ctx, h)
		} else {
			r.checkLocal(ctx, h)
		}
		backoff.Sleep(ctx, rand.N(100*time.Millisecond))
	}
}

func (r *reader) checkLinearizable(ctx context.Context, h *holder) {
	h.mu.Lock()
	epoch, least := h.epoch, max(h.acked, h.seen)
	h.mu.Unlock()
	q := get(wire.PathLeases+"/"+h.id+"?consistency=linearizable", 2*time.Second)
	q.record = func() *history.Op { return r.history.Get(r.client, h.id) }
	a := r.ask(ctx, r.randomNode(), q)
	var l wire.Lease
	if epoch == 0 || a.isUnsettled() || !a.isOK() || a.decode(&l) != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.epoch != epoch || l.Epoch > epoch || l.Certificate != nil:
	case l.Epoch != epoch || l.Seq < least:
		r.ledger.addFinding(stale, "a linearizable read on %s of %s returned seq %d of epoch %d, but seq %d of epoch %d was known before it began",
			a.header.Get(wire.HeaderNode), h.id, l.Seq, l.Epoch, least, epoch)
	case l.Seq > h.begun:
		r.ledger.addFinding(twice, "lease %s has seq %d, but the highest that was sent is %d", h.id, l.Seq, h.begun)
	default:
		h.seen = max(h.seen, l.Seq)
	}
}

// checkLocal checks that a node does not understate the age of its view.
func (r *reader) checkLocal(ctx context.Context, h *holder) {
	a := r.ask(ctx, r.randomNode(), get(wire.PathLeases+"/"+h.id, 2*time.Second))
	var l wire.Lease
	if !a.isOK() || a.decode(&l) != nil || l.Certificate != nil {
		return
	}
	age, err := strconv.ParseUint(a.header.Get(wire.HeaderStaleness), 10, 64)
	if err != nil {
		r.ledger.addFinding(stale, "staleness: %v", err)
		return
	}
	if age == wire.Unknown {
		return
	}
	asOf := a.sent.Add(-time.Duration(age+1) * time.Millisecond)
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.Epoch != h.epoch {
		return
	}
	for _, p := range h.proofs {
		if p.got.Before(asOf) && l.Seq < p.seq {
			r.ledger.addFinding(stale, "a local read on %s of %s claims to be %d ms old and returned seq %d, but seq %d was acknowledged %v before the request",
				a.header.Get(wire.HeaderNode), h.id, age, l.Seq, p.seq, a.sent.Sub(p.got))
		}
	}
}

// sdkLease is a lease that clientsdk renews, over a session or over HTTP. It must never
// end either.
type sdkLease struct {
	fleet   *fleet
	id      string
	ttl     time.Duration
	session bool
}

// sdkLeaseService is the service of these leases.
const sdkLeaseService = "carried"

func newSDKLease(f *fleet, i int) *sdkLease {
	return &sdkLease{fleet: f, id: fmt.Sprint("carried-", i), ttl: steadyTTLs[i%len(steadyTTLs)], session: i%2 == 0}
}

func (c *sdkLease) run(ctx context.Context) {
	client, err := clientsdk.New(clientsdk.Config{Endpoints: c.fleet.nodes, Session: c.session})
	if err != nil {
		c.fleet.ledger.addFinding(stuck, "%s: %v", c.id, err)
		return
	}
	defer client.Close()
	l, err := client.Register(ctx, clientsdk.Registration{
		ID: c.id, Service: sdkLeaseService, TTL: c.ttl, OnLost: func(e *clientsdk.LostError) { c.noteLost(e) },
	})
	if err != nil {
		c.fleet.ledger.addUnlessStopped(ctx, stuck, "%s: %v", c.id, err)
		return
	}
	select {
	case <-l.Done():
		c.fleet.ledger.addUnlessStopped(ctx, early, "clientsdk has stopped renewing %s: %v", c.id, l.Err())
	case <-ctx.Done():
		leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_, _ = l.Leave(leaving)
	}
}

func (c *sdkLease) noteLost(e *clientsdk.LostError) {
	c.fleet.reportDeath(time.Now().Add(-2*c.ttl), c.ttl, "lease %s, which clientsdk renews (session %v), was lost: %v", c.id, c.session, e)
}
