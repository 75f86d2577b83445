//go:build e2e || e2e_docker

package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// holder keeps one lease alive as a plain client would: a heartbeat every now
// and then, and after a failure at another endpoint. Every attempt has a new seq:
// the failed one may have been committed, and a repeated seq extends nothing.
type holder struct {
	id    string
	epoch uint64
	seq   uint64    // sent last
	acked time.Time // when the request was sent that was acknowledged last

	// failures counts the heartbeats that have failed since acked. A whole TTL with only a few
	// means that the test's own process has stalled.
	failures int
}

// fleet is many holders. A lease of theirs that the cluster ends is a false
// death.
type fleet struct {
	endpoints []string
	ttl       time.Duration
	every     time.Duration

	holders []*holder
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	deaths []string
	worst  time.Duration // longest time between two acknowledged renewals
}

// launch registers n leases and begins to renew them.
func launch(t *testing.T, endpoints []string, n int, ttl, every time.Duration) *fleet {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	f := &fleet{endpoints: endpoints, ttl: ttl, every: every, cancel: cancel}
	t.Cleanup(f.land)
	var registering sync.WaitGroup
	slots := make(chan struct{}, 64)
	failed := make(chan string, n)
	for i := range n {
		h := &holder{id: fmt.Sprintf("live-%d", i)}
		f.holders = append(f.holders, h)
		registering.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			sent := time.Now()
			at := i % len(endpoints) // where nobody may be yet
			g, a := registerAt(slices.Concat(endpoints[at:], endpoints[:at]), h.id, wire.Registration{Service: "live", TTLMS: ttl.Milliseconds()})
			if !a.ok() {
				failed <- a.String()
				return
			}
			h.epoch, h.acked = g.Epoch, sent
			f.running.Go(func() { f.keep(ctx, h, i) })
		})
	}
	registering.Wait()
	select {
	case a := <-failed:
		t.Fatalf("register: %s", a)
	default:
	}
	return f
}

// keep renews one lease until ctx ends or the lease does.
func (f *fleet) keep(ctx context.Context, h *holder, at int) {
	pass(ctx, rand.N(f.every))
	for ctx.Err() == nil {
		h.seq++
		sent := time.Now()
		_, a := heartbeat(f.endpoints[at%len(f.endpoints)], h.id, h.epoch, h.seq, f.ttl/6)
		switch {
		case a.ok():
			f.renewed(h, sent)
			pass(ctx, f.every-time.Since(sent))
		case a.status == 404 || a.status == 409 || a.status == 410:
			f.died(h, a)
			return
		default:
			at++
			h.failures++
			pass(ctx, 50*time.Millisecond)
		}
	}
}

func (f *fleet) renewed(h *holder, sent time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.worst = max(f.worst, sent.Sub(h.acked))
	h.acked = sent
	h.failures = 0
}

func (f *fleet) died(h *holder, a answer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deaths = append(f.deaths, fmt.Sprintf("%s, seq %d, %v and %d failed heartbeats after its last acknowledged renewal: %s %+v",
		h.id, h.seq, time.Since(h.acked), h.failures, a, a.problem.Certificate))
}

// restartAt lets the holders go on with their leases at other endpoints.
func (f *fleet) restartAt(endpoints []string) {
	f.land()
	ctx, cancel := context.WithCancel(context.Background())
	f.endpoints, f.cancel = endpoints, cancel
	for i, h := range f.holders {
		f.running.Go(func() { f.keep(ctx, h, i) })
	}
}

// land ends the renewing.
func (f *fleet) land() {
	f.cancel()
	f.running.Wait()
}

// checkAlive fails the test if a lease died, and waits until all were renewed
// after this call.
func (f *fleet) checkAlive(t *testing.T) {
	t.Helper()
	f.checkAliveWithin(t, f.every+patience)
}

// checkAliveWithin is checkAlive where renewals may take so long.
func (f *fleet) checkAliveWithin(t *testing.T, limit time.Duration) {
	t.Helper()
	since := time.Now()
	eventually(t, limit, "every holder renews, or died", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		late := 0
		for _, h := range f.holders {
			if h.acked.Before(since) {
				late++
			}
		}
		return late == len(f.deaths)
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.deaths) > 0 {
		t.Fatalf("%d of %d live leases died; the first: %s", len(f.deaths), len(f.holders), f.deaths[0])
	}
	t.Logf("%d leases of TTL %v live; the longest time without an acknowledged renewal was %v", len(f.holders), f.ttl, f.worst)
}
