package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// BenchmarkBeatsDuringMassDeath lets 100,000 leases of a real node expire, a third each without a
// service, in one service and in 500. It times the heartbeats of 16 survivors meanwhile.
func BenchmarkBeatsDuringMassDeath(b *testing.B) {
	for _, evaluates := range []bool{false, true} {
		b.Run(fmt.Sprint("incidents=", evaluates), func(b *testing.B) {
			var times []time.Duration
			var incidents, messages int
			for b.Loop() {
				box := newPostbox(nil, "webhook")
				n, stop := startLoneNode(b, box, evaluates)
				times = append(times, beatThroughMassDeath(b, n)...)
				if incidents = len(n.incidents.Stored().Open); evaluates && !testing.Short() {
					time.Sleep(20 * time.Second) // for a second message, if there is one
				}
				messages = len(box.take("webhook"))
				stop()
			}
			slices.Sort(times)
			b.ReportMetric(0, "ns/op")
			for name, rank := range map[string]int{"p50": 500, "p99": 990, "p99.9": 999} {
				b.ReportMetric(float64(times[len(times)*rank/1000].Microseconds()), name+"-µs")
			}
			b.ReportMetric(float64(incidents), "incidents")
			b.ReportMetric(float64(messages), "messages")
		})
	}
}

func startLoneNode(b *testing.B, box *postbox, evaluates bool) (n *Node, stop func()) {
	const anyPort = "127.0.0.1:0"
	n, err := open(config.Config{
		NodeID: "n1", DataDir: b.TempDir(), BootstrapExpect: 1, HTTPAddr: anyPort, RaftAddr: anyPort, GossipAddr: anyPort,
		Notify: box.specs,
	}, options{notifyTransport: box})
	if err != nil {
		b.Fatal(err)
	}
	if !evaluates {
		n.evaluator = evaluator.NewLeader(evaluator.Config{Source: n.incidents, Term: func() uint64 { return 0 }})
	}
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(ctx) })
	for n.terms.Serving() == 0 {
		time.Sleep(10 * time.Millisecond)
	}
	return n, func() { cancel(); running.Wait() }
}

// beatThroughMassDeath returns the times of the heartbeats from the first death until two seconds after the last.
func beatThroughMassDeath(b *testing.B, n *Node) (times []time.Duration) {
	const survivors, granters = 16, 500
	deaths, ttl := 100_000, 10*time.Second
	if testing.Short() {
		deaths, ttl = 1000, time.Second
	}
	grant := func(id, service string, ttl time.Duration) uint64 {
		r, err := n.commit(b.Context(), &registry.Grant{NS: "default", ID: id, TTL: uint32(ttl.Milliseconds()), Spec: lease.Spec{Service: service}})
		if err != nil || r.Code != core.OK {
			b.Errorf("grant: %v, code %v", err, r.Code)
			return 0
		}
		return r.Lease.Epoch
	}
	var clients sync.WaitGroup
	firstDeath := time.Now().Add(ttl)
	for g := range granters {
		clients.Go(func() {
			for i := g; i < deaths; i += granters {
				grant(fmt.Sprint("i", i), []string{"", "web", fmt.Sprint("s", i%500)}[i%3], ttl)
			}
		})
	}
	clients.Wait()
	end := time.Now().Add(ttl + 2*time.Second)
	var mu sync.Mutex
	for i := range survivors {
		clients.Go(func() {
			var waiter api.RenewalWaiter
			id := fmt.Sprint("survivor", i)
			epoch := grant(id, "", time.Minute)
			time.Sleep(time.Until(firstDeath))
			for seq := uint64(1); time.Now().Before(end); seq++ {
				began := time.Now()
				if err := waiter.RenewAndWait(n, api.Renewal{NS: "default", ID: id, Epoch: epoch, Seq: seq}).Err; err != nil {
					b.Error(err)
					return
				}
				mu.Lock()
				times = append(times, time.Since(began))
				mu.Unlock()
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	clients.Wait()
	return times
}
