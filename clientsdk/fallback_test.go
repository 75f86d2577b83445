package clientsdk

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func alwaysResponding(a answer) modelNode {
	return modelNode{script: slices.Repeat([]answer{a}, 1000)}
}

func TestAnOutageDoesNotPauseBatches(t *testing.T) {
	const fleet = 100
	outages := map[string]modelNode{
		"down":              {down: true},
		"silent":            {silent: true},
		"no leader":         {noLeader: true, lag: quorumTimeout},
		"bad gateway":       alwaysResponding(answer{502, "bad gateway"}),
		"no route":          alwaysResponding(answer{404, "not found"}),
		"old token":         alwaysResponding(problem(401, wire.CodeUnauthenticated)),
		"old token (proxy)": alwaysResponding(answer{401, "who are you?"}),
	}
	for name, outage := range outages {
		for _, nodes := range []int{1, 3} {
			for _, before := range []time.Duration{0, testTTL / 3} { // with 0, the outage meets the first batch
				t.Run(fmt.Sprintf("%s, %d nodes, after %v", name, nodes, before), func(t *testing.T) {
					bubble(t, func(t *testing.T, b *bench) {
						b.client = b.dial(t, endpoints[:nodes]...)
						leases := b.registerMany(t, fleet, nil)
						pass(before)

						// Leases do not age while the cluster is down.
						b.with(func(c *cluster) { c.skew -= testTTL * 3 / 2 })
						b.all(func(n *modelNode) { *n = outage })
						pass(testTTL * 3 / 2)
						b.all(func(n *modelNode) { *n = modelNode{} })
						pass(testTTL / 2)

						if _, singles := b.renewals(nil); singles >= fleet/2 {
							t.Errorf("got %d single heartbeats, want only a few", singles)
						}
						b.forgetHits()
						b.wantValid(t, leases, testTTL)
						if batches, singles := b.renewals(nil); batches == 0 || singles >= minBatch {
							t.Errorf("got %d batches and %d single heartbeats after the outage, want batches", batches, singles)
						}
					})
				})
			}
		}
	}
}

func TestAProxyThatBeginsToDropBatchesCostsNoLease(t *testing.T) {
	for _, lag := range []time.Duration{0, testTTL / 60} {
		bubble(t, func(t *testing.T, b *bench) {
			b.client = b.dial(t, "http://n1")
			b.node("n1", func(n *modelNode) { n.lag = lag })
			dropsFrom := time.Now().Add(7 * testTTL) // the registrations take up to five
			filter := &batchFilter{cluster: b.cluster, respond: func(req *http.Request) (*http.Response, error) {
				if time.Now().Before(dropsFrom) {
					return b.cluster.RoundTrip(req)
				}
				return neverRespond(req)
			}}
			b.client.transport.Transport.(*route).RoundTripper = filter

			var states journal[Status]
			leases := b.registerMany(t, 300, func(_ int, r *Registration) {
				r.OnState = func(s Status) {
					if s.State == Reconnecting {
						states.add(s)
					}
				}
			})
			pass(time.Until(dropsFrom))

			b.wantValid(t, leases, 4*testTTL)
			if got := states.all(); len(got) > 0 {
				t.Errorf("with a lag of %v, got %d reports such as %+v, want none", lag, len(got), got[0])
			}
		})
	}
}

func neverRespond(req *http.Request) (*http.Response, error) {
	<-req.Context().Done()
	return nil, req.Context().Err()
}

func TestABatchThatWasOnlySlowEndsItsPause(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 40, nil)
		pass(testTTL / 2)

		filter := &batchFilter{cluster: b.cluster}
		filter.respond = func(req *http.Request) (*http.Response, error) {
			switch n := filter.batches.Load(); {
			case n <= heartbeatTries:
				return answer{502, "bad gateway"}.response(req, "n1"), nil
			case n == heartbeatTries+1:
				time.Sleep(testTTL / 5)
			}
			return b.cluster.RoundTrip(req)
		}
		b.route.RoundTripper = filter
		b.wantValid(t, leases, testTTL*2/3)
		if _, singles := b.renewals(nil); singles < len(leases) {
			t.Fatalf("got %d single heartbeats, want a pause to have begun", singles)
		}

		b.forgetHits()
		b.wantValid(t, leases, testTTL/2)
		if batches, singles := b.renewals(nil); batches == 0 || singles >= minBatch {
			t.Errorf("got %d batches and %d single heartbeats, want batches again", batches, singles)
		}
	})
}
