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

	// Since acked:
	stalled  time.Duration // how much later than planned the holder ran, because the test's own process did not
	failures int           // heartbeats without an acknowledgement
}

// wait is pass that notices a stall.
func (h *holder) wait(ctx context.Context, span time.Duration) {
	due := time.Now().Add(max(0, span))
	pass(ctx, span)
	h.stalled += max(0, time.Since(due))
}

// hasLapsed reports whether the holder itself is to blame for an expiry: a whole TTL has passed,
// and for half of it the holder did not run.
func (h *holder) hasLapsed(ttl time.Duration) bool {
	return time.Since(h.acked) >= ttl && h.stalled >= ttl/2
}

// fleet is many holders. A lease of theirs that the cluster ends is a false
// death, unless its holder has lapsed. That holder registers again.
type fleet struct {
	endpoints []string
	ttl       time.Duration
	every     time.Duration

	holders []*holder
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	deaths []string
	lapses int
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
			if a := f.register(h, i); !a.ok() {
				failed <- a.String()
				return
			}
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

// register gets a lease for a holder. It starts at the endpoint at, where nobody may be yet.
func (f *fleet) register(h *holder, at int) answer {
	at %= len(f.endpoints)
	endpoints := slices.Concat(f.endpoints[at:], f.endpoints[:at])
	sent := time.Now()
	g, a := registerAt(endpoints, h.id, wire.Registration{Service: "live", TTLMS: f.ttl.Milliseconds()})
	if !a.ok() {
		return a
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	*h = holder{id: h.id, epoch: g.Epoch, acked: sent}
	return a
}

// keep renews one lease until ctx ends or the lease does.
func (f *fleet) keep(ctx context.Context, h *holder, at int) {
	timeout := f.ttl / 6
	h.wait(ctx, rand.N(f.every))
	for ctx.Err() == nil {
		h.seq++
		sent := time.Now()
		_, a := heartbeat(f.endpoints[at%len(f.endpoints)], h.id, h.epoch, h.seq, timeout)
		if a.ok() {
			f.renewed(h, sent)
		}
		h.stalled += max(0, a.took-timeout)

		switch {
		case a.ok():
			h.wait(ctx, f.every-time.Since(sent))
		case a.problem.Code == wire.CodeLeaseEnded && h.hasLapsed(f.ttl) && f.register(h, at).ok():
			f.lapsed()
		case a.status == 404 || a.status == 409 || a.status == 410:
			f.died(h, a)
			return
		default:
			at++
			h.failures++
			h.wait(ctx, 50*time.Millisecond)
		}
	}
}

func (f *fleet) renewed(h *holder, sent time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.worst = max(f.worst, sent.Sub(h.acked))
	h.acked = sent
	h.stalled = 0
	h.failures = 0
}

func (f *fleet) lapsed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lapses++
}

func (f *fleet) died(h *holder, a answer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deaths = append(f.deaths, fmt.Sprintf("%s, seq %d, %v after its last acknowledged renewal, with %d failed ones and a stall of %v: %s %+v",
		h.id, h.seq, time.Since(h.acked), h.failures, h.stalled, a, a.problem.Certificate))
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
	if f.lapses > 0 {
		t.Logf("the test's process stalled, so %d leases expired rightly and were registered again", f.lapses)
	}
	t.Logf("%d leases of TTL %v live; the longest time without an acknowledged renewal was %v", len(f.holders), f.ttl, f.worst)
}
