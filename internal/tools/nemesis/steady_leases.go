//go:build linux

package main

import (
	"context"
	"fmt"
	"log/slog"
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
		beat := h.fleet.heartbeat(h.client, h.id, h.epoch, h.begun, h.ttl/6)
		h.mu.Unlock()
		for ctx.Err() == nil && time.Since(first) < h.ttl/3 {
			a := h.fleet.ask(ctx, h.fleet.nodes[at%len(h.fleet.nodes)], beat)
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

// readHeldLeases reads the leases of the holders, linearizably or locally, and compares each
// answer with what their holders know.
func (f *fleet) readHeldLeases(ctx context.Context, client int) {
	for ctx.Err() == nil {
		h := f.holders[rand.IntN(len(f.holders))]
		if rand.IntN(2) == 0 {
			f.checkLinearizable(ctx, client, h)
		} else {
			f.checkLocal(ctx, h)
		}
		backoff.Sleep(ctx, rand.N(100*time.Millisecond))
	}
}

func (f *fleet) checkLinearizable(ctx context.Context, client int, h *holder) {
	h.mu.Lock()
	epoch, least := h.epoch, max(h.acked, h.seen)
	h.mu.Unlock()
	q := get(wire.PathLeases+"/"+h.id+"?consistency=linearizable", 2*time.Second)
	q.record = func() *history.Op { return f.history.Get(client, h.id) }
	a := f.ask(ctx, f.randomNode(), q)
	var l wire.Lease
	if epoch == 0 || a.isUnsettled() || !a.isOK() || a.decode(&l) != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.epoch != epoch || l.Epoch > epoch || l.Certificate != nil:
	case l.Epoch != epoch || l.Seq < least:
		f.ledger.addFinding(stale, "a linearizable read on %s of %s returned seq %d of epoch %d, but seq %d of epoch %d was known before it began",
			a.header.Get(wire.HeaderNode), h.id, l.Seq, l.Epoch, least, epoch)
	case l.Seq > h.begun:
		f.ledger.addFinding(twice, "lease %s has seq %d, but the highest that was sent is %d", h.id, l.Seq, h.begun)
	default:
		h.seen = max(h.seen, l.Seq)
	}
}

// checkLocal checks that a node does not understate the age of its view.
func (f *fleet) checkLocal(ctx context.Context, h *holder) {
	a := f.ask(ctx, f.randomNode(), get(wire.PathLeases+"/"+h.id, 2*time.Second))
	var l wire.Lease
	if !a.isOK() || a.decode(&l) != nil || l.Certificate != nil {
		return
	}
	age, err := strconv.ParseUint(a.header.Get(wire.HeaderStaleness), 10, 64)
	if err != nil {
		f.ledger.addFinding(stale, "staleness: %v", err)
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
			f.ledger.addFinding(stale, "a local read on %s of %s claims to be %d ms old and returned seq %d, but seq %d was acknowledged %v before the request",
				a.header.Get(wire.HeaderNode), h.id, age, l.Seq, p.seq, a.sent.Sub(p.got))
		}
	}
}

// sdkLeaseService is the service of the leases that clientsdk renews.
const sdkLeaseService = "carried"

// keepSDKLease lets clientsdk renew the ith of its leases, over a session or over HTTP. Such a
// lease must never end either.
func (f *fleet) keepSDKLease(ctx context.Context, i int) {
	id, ttl, session := fmt.Sprint("carried-", i), steadyTTLs[i%len(steadyTTLs)], i%2 == 0
	client, err := clientsdk.New(clientsdk.Config{Endpoints: f.nodes, Session: session, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		f.ledger.addFinding(stuck, "%s: %v", id, err)
		return
	}
	defer client.Close()
	onLost := func(e *clientsdk.LostError) {
		f.reportDeath(time.Now().Add(-2*ttl), ttl, "lease %s, which clientsdk renews (session %v), was lost: %v", id, session, e)
	}
	l, err := client.Register(ctx, clientsdk.Registration{ID: id, Service: sdkLeaseService, TTL: ttl, OnLost: onLost})
	if err != nil {
		f.ledger.addUnlessStopped(ctx, stuck, "%s: %v", id, err)
		return
	}
	select {
	case <-l.Done():
		f.ledger.addUnlessStopped(ctx, early, "clientsdk has stopped renewing %s: %v", id, l.Err())
	case <-ctx.Done():
		leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_, _ = l.Leave(leaving)
	}
}
