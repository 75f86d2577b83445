//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// written is what the cluster acknowledged of one lease.
type written struct {
	epoch, seq uint64
	left       bool
	unsure     bool // the last request was not answered: it may have taken effect
}

// write registers leases, renews each twice and lets every third one leave,
// until ctx ends, and notes what was acknowledged.
func write(ctx context.Context, endpoint, prefix string) map[string]*written {
	acked := make(map[string]*written)
	for i := 0; ctx.Err() == nil; i++ {
		id := fmt.Sprintf("%s-%d", prefix, i)
		g, a := registerOnce(endpoint, id, nil, wire.Registration{Service: "written", TTLMS: 600_000}, 5*time.Second)
		if !a.ok() {
			return acked
		}
		w := &written{epoch: g.Epoch}
		acked[id] = w
		for range 2 {
			if _, a := heartbeat(endpoint, id, w.epoch, w.seq+1, time.Second); !a.ok() {
				w.unsure = true
				return acked
			}
			w.seq++
		}
		if i%3 != 0 {
			continue
		}
		a = ask("DELETE", endpoint, fmt.Sprintf("%s/%s?epoch=%d", wire.PathLeases, id, w.epoch), nil, nil, time.Second)
		if !a.ok() {
			w.unsure = true
			return acked
		}
		w.left = true
	}
	return acked
}

func TestKillAllWhileWriting(t *testing.T) {
	testenv.Timing(t)
	c := startCluster(t, 3)
	round := 0
	for range 2 {
		testenv.BestOfThree(t, func() error {
			round++
			all := writeUntilKilled(t, c, round)
			for _, p := range c {
				p.start()
			}
			back := c.awaitReady(t, time.Minute)
			t.Logf("ready %v after the start; %d leases were acknowledged", back, len(all))

			until := time.Now().Add(patience)
			for id, w := range all {
				if lost := w.lost(c[0].endpoint(), id, until); lost != "" {
					t.Error(lost)
				}
			}
			return within(5*time.Second, back, "the restart of all nodes")
		})
	}
}

func writeUntilKilled(t *testing.T, c cluster, round int) map[string]*written {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var (
		writers sync.WaitGroup
		mu      sync.Mutex
		all     = make(map[string]*written)
	)
	for i := range 24 {
		writers.Go(func() {
			acked := write(ctx, c[i%3].endpoint(), fmt.Sprintf("w%d-%d", round, i))
			mu.Lock()
			defer mu.Unlock()
			for id, w := range acked {
				all[id] = w
			}
		})
	}
	pass(ctx, 2*time.Second)
	var killers sync.WaitGroup
	for _, p := range c {
		killers.Go(p.kill)
	}
	killers.Wait()
	cancel()
	writers.Wait()
	return all
}

// lost says what of a lease is not as it was acknowledged; empty if all is. It asks
// until then where nobody answers.
func (w *written) lost(endpoint, id string, until time.Time) string {
	var lease wire.Lease
	a := persistUntil(until, func(int) answer {
		return get(endpoint, wire.PathLeases+"/"+id+"?consistency=linearizable", &lease)
	})
	switch {
	case !a.ok():
		return fmt.Sprintf("%s was acknowledged and is unknown: %s", id, a)
	case lease.Epoch != w.epoch && lease.Certificate == nil:
		return fmt.Sprintf("%s: epoch %d, acknowledged %d", id, lease.Epoch, w.epoch)
	case w.left != (lease.Certificate != nil) && !w.unsure:
		return fmt.Sprintf("%s: left %v, now %s", id, w.left, lease.State)
	case lease.Certificate == nil && (lease.Seq < w.seq || lease.Seq > w.seq && !w.unsure):
		return fmt.Sprintf("%s: seq %d, acknowledged %d", id, lease.Seq, w.seq)
	}
	return ""
}
