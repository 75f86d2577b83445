package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// crew returns a gateway with n devices, named d0 and so on, which have leases.
func crew(t *testing.T, b *bench, n int, config GatewayConfig) *Gateway {
	t.Helper()
	g, err := NewGateway(b.client, config)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		_, err := g.Grant(t.Context(), fmt.Sprintf("d%d", i), wire.Registration{TTLMS: testTTL.Milliseconds()})
		if err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func TestGatewayRenewsWhoIsHeard(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		results := new(journal[[]BeatResult])
		g := crew(t, b, 50, GatewayConfig{OnResults: results.add})
		b.forgetHits()
		for range 100 { // Beat is called for d0 to d48, and not for d49
			for i := range 49 {
				if err := g.Beat(fmt.Sprintf("d%d", i)); err != nil {
					t.Fatal(err)
				}
			}
			pass(testTTL / 3)
		}
		for i := range 49 {
			if l := b.lease(fmt.Sprintf("d%d", i)); !l.live || l.seq != 100 {
				t.Errorf("d%d: live %v, seq %d", i, l.live, l.seq)
			}
		}
		if b.lease("d49").live {
			t.Error("d49 was not heard, and lives")
		}
		if n := len(b.record("POST")); n != 100 {
			t.Errorf("%d requests for 100 rounds", n)
		}
		first := results.all()[0]
		if len(first) != 49 || !first[0].Acknowledged() || first[0].Seq != 1 || first[0].Pending != 1 || first[0].ID != "d0" {
			t.Errorf("the first round's results: %+v", first)
		}
	})
}

func TestGatewaySplitsBatches(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		g := crew(t, b, 25, GatewayConfig{Batch: 10})
		b.forgetHits()
		for i := range 25 {
			_ = g.Beat(fmt.Sprintf("d%d", i))
			synctest.Wait() // both workers linger, so that neither takes a batch while the queue fills
		}
		pass(time.Second)
		sizes := map[int]int{}
		for _, h := range b.record("POST") {
			sizes[len(h.body)/beatSize]++
		}
		if sizes[10] != 2 || sizes[5] != 1 {
			t.Errorf("requests by size: %v, want two of 10 and one of 5", sizes)
		}
	})
}

func TestGatewayNeverHasTwoBeatsOfOneLeaseOnTheirWay(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		results := new(journal[[]BeatResult])
		g := crew(t, b, 1, GatewayConfig{OnResults: results.add, Workers: 4})
		b.forgetHits()
		b.all(func(n *modelNode) { n.delay = time.Second })
		var heard time.Time
		for range 20 {
			heard = time.Now()
			_ = g.Beat("d0")
			pass(100 * time.Millisecond)
		}
		pass(5 * time.Second)
		beats := b.record("POST")
		if last := beats[len(beats)-1].at; last.Before(heard) {
			t.Errorf("the last request left at %v, before the device was last heard at %v", last, heard)
		}
		for i, h := range beats[1:] {
			if gap := h.at.Sub(beats[i].at); gap < time.Second {
				t.Errorf("request %d left %v after the one before", i+1, gap)
			}
		}
		for _, r := range results.all() {
			if !r[0].Acknowledged() {
				t.Errorf("result %+v", r[0])
			}
		}
		if seq := b.lease("d0").seq; seq != uint64(len(beats)) {
			t.Errorf("seq %d after %d requests", seq, len(beats))
		}
	})
}

func TestGatewayOverASilentNode(t *testing.T) {
	for _, ttl := range []time.Duration{wire.MinTTL, time.Second, 5 * time.Second, 8 * time.Second, time.Minute} {
		for _, tracked := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v tracked %v", ttl, tracked), func(t *testing.T) {
				bubble(t, func(t *testing.T, b *bench) { keepsOverASilentNode(t, b, ttl, tracked) })
			})
		}
	}
}

// keepsOverASilentNode: the lease of one device has a shorter TTL than others in the same
// batch. It is renewed every T/3 and keeps its epoch, although one node after another falls
// silent.
func keepsOverASilentNode(t *testing.T, b *bench, ttl time.Duration, tracked bool) {
	t.Helper()
	g := crew(t, b, 2, GatewayConfig{TTL: ttl})
	grant, err := g.Grant(t.Context(), "short", wire.Registration{TTLMS: ttl.Milliseconds()})
	if err == nil && tracked {
		err = g.Track(grant.ID, grant.Epoch, grant.Seq)
	}
	if err != nil {
		t.Fatal(err)
	}
	for i := range 40 {
		if node := i / 10; node > 0 {
			b.all(func(n *modelNode) { n.silent = false })
			b.node(fmt.Sprintf("n%d", node), func(n *modelNode) { n.silent = true })
		}
		for _, id := range []string{"d0", "short", "d1"} {
			_ = g.Beat(id)
		}
		pass(ttl / 3)
	}
	if l := b.lease("short"); !l.live || l.epoch != grant.Epoch {
		t.Errorf("live %v in epoch %d, want that of the grant, %d", l.live, l.epoch, grant.Epoch)
	}
}

func TestGatewayTellsWhoIsGone(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		results := new(journal[[]BeatResult])
		g := crew(t, b, 3, GatewayConfig{OnResults: results.add})
		b.with(func(c *cluster) { c.end(c.leases["d1"], wire.CauseExpired) })
		for i := range 3 {
			_ = g.Beat(fmt.Sprintf("d%d", i))
		}
		pass(time.Second)
		for _, r := range results.all()[0] {
			if want := r.ID == "d1"; r.Gone() != want || r.Acknowledged() == want {
				t.Errorf("%+v", r)
			}
		}
		if err := g.Beat("d1"); !errors.Is(err, ErrNotTracked) || g.Tracked() != 2 {
			t.Errorf("still tracked: %v, %d in all", err, g.Tracked())
		}
	})
}

// Beat renews the lease at once, whatever seq the gateway begins with: an old one after
// another gateway has used the epoch, the last one, or a higher one after the cluster was
// restored.
func TestGatewayFindsTheSeq(t *testing.T) {
	for name, seq := range map[string]uint64{"of the grant": 0, "old": 40, "the last but one": 698, "the last": 699, "far ahead": 5_000_000} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				results := new(journal[[]BeatResult])
				g := crew(t, b, 3, GatewayConfig{OnResults: results.add})
				b.with(func(c *cluster) { c.leases["d1"].seq = 700 })
				pass(testTTL / 2)
				if err := g.Track("d1", b.lease("d1").epoch, seq); err != nil {
					t.Fatal(err)
				}
				b.forgetHits()
				for range 3 {
					for i := range 3 {
						_ = g.Beat(fmt.Sprintf("d%d", i))
					}
					began := time.Now()
					pass(testTTL / 3)
					for i := range 3 {
						id := fmt.Sprintf("d%d", i)
						if l := b.lease(id); !l.live || l.deadline.Before(began.Add(testTTL)) {
							t.Errorf("%s was heard and is not renewed: %+v", id, l)
						}
					}
				}
				for _, round := range results.all() {
					for _, r := range round {
						if !r.Acknowledged() {
							t.Errorf("%+v", r)
						}
					}
				}
				if n := len(b.record("POST")); n > 4 {
					t.Errorf("%d requests for three rounds", n)
				}
			})
		})
	}
}

// A connection whose round trip is longer than T/6 renews leases as well as a fast one.
func TestGatewayOverASlowLine(t *testing.T) {
	for _, percent := range []time.Duration{15, 20, 30, 45} { // percent of T
		bubble(t, func(t *testing.T, b *bench) {
			results := new(journal[[]BeatResult])
			g := crew(t, b, 3, GatewayConfig{OnResults: results.add})
			way := testTTL * percent / 200
			b.all(func(n *modelNode) { n.delay, n.lag = way, way })
			for range 30 {
				_ = g.Beat("d0")
				pass(testTTL / 3)
			}
			pass(testTTL)
			for _, r := range results.all() {
				if !r[0].Acknowledged() {
					t.Errorf("round trip of %d %% of T: %+v", percent, r[0])
				}
			}
		})
	}
}

func TestGatewaySendsTheSameBeatsAgain(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		results := new(journal[[]BeatResult])
		b.client = b.dial(t, "http://n1", "http://n2")
		g := crew(t, b, 3, GatewayConfig{OnResults: results.add})
		b.forgetHits()
		b.all(func(n *modelNode) { n.lose = 1 })
		for i := range 3 {
			_ = g.Beat(fmt.Sprintf("d%d", i))
		}
		pass(5 * time.Second)
		posts := b.record("POST")
		if len(posts) != 4 || posts[3].body == posts[0].body || posts[0].body != posts[2].body || posts[0].node == posts[1].node {
			t.Fatalf("%d requests, want one batch three times, then new seqs because of the duplicates", len(posts))
		}
		for _, r := range results.all()[0] {
			if !r.Acknowledged() || !r.Sent.Equal(posts[3].at) {
				t.Errorf("%+v, want acknowledged and counted from the renewal at %v", r, posts[3].at)
			}
		}
	})
}

func TestGatewayReportsWhatGotNoAnswer(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		results := new(journal[[]BeatResult])
		g := crew(t, b, 1, GatewayConfig{OnResults: func(r []BeatResult) { results.add(r); panic("in OnResults") }})
		b.all(func(n *modelNode) { n.noLeader = true })
		_ = g.Beat("d0")
		pass(10 * time.Second)
		b.all(func(n *modelNode) { n.noLeader = false })
		_ = g.Beat("d0")
		pass(time.Second)
		got := results.all()
		if len(got) != 2 || !IsNoLeader(got[0][0].Err) || got[0][0].Acknowledged() {
			t.Fatalf("results %+v", got)
		}
		if !got[1][0].Acknowledged() || got[1][0].Seq != 2 {
			t.Errorf("after the outage %+v", got[1][0])
		}
	})
}

func TestGatewayIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		if _, err := NewGateway(b.client, GatewayConfig{Batch: wire.MaxBeats + 1}); !errors.Is(err, wire.CodeInvalidRequest) {
			t.Errorf("a batch too large: %v", err)
		}
		g := crew(t, b, 2, GatewayConfig{Leases: 2})
		if err := g.Track("d2", 7, 0); !errors.Is(err, ErrGatewayFull) {
			t.Errorf("a third lease: %v", err)
		}
		if err := g.Track("d1", 999, 0); err != nil {
			t.Errorf("another epoch of a tracked one: %v", err)
		}
		for range 100 {
			_ = g.Beat("d0")
			_ = g.Beat("d1")
			g.Forget("d1")
			_ = g.Track("d1", 999, 0)
		}
		g.mu.Lock()
		if n := g.queue.Len(); n > 2 {
			t.Errorf("%d wait, of two leases", n)
		}
		g.mu.Unlock()
		synctest.Wait()
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestGatewayGivesBackAGrantThatNobodyHeardOf(t *testing.T) {
	for _, all := range []bool{true, false} { // either answers are lost, or the time of the caller runs out
		bubble(t, func(t *testing.T, b *bench) {
			g := crew(t, b, 0, GatewayConfig{})
			ctx, stop := context.WithTimeout(t.Context(), time.Second)
			defer stop()
			if b.all(func(n *modelNode) { n.lag = 2 * time.Second }); all {
				b.all(func(n *modelNode) { n.lag, n.lose = 0, 1 })
			}
			if grant, err := g.Grant(ctx, "d0", wire.Registration{TTLMS: 86_400_000}); err == nil {
				t.Errorf("granted %+v", grant)
			}
			pass(time.Minute)
			if b.lease("d0").live || g.Tracked() != 0 {
				t.Error("it lives on for a day")
			}
		})
	}
}

// The last refusal says nothing about an earlier try whose answer was lost.
func TestGatewayGivesBackAGrantThatWasRefusedLater(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		g := crew(t, b, 0, GatewayConfig{})
		b.node("n1", func(n *modelNode) { n.lose = 1 })
		for _, name := range []string{"n2", "n3"} {
			b.node(name, func(n *modelNode) { n.script = []answer{problem(429, wire.CodeRateLimited)} })
		}
		_, err := g.Grant(t.Context(), "d0", wire.Registration{TTLMS: 86_400_000})
		if !errors.Is(err, wire.CodeRateLimited) {
			t.Errorf("got %v", err)
		}
		pass(time.Minute)
		if b.lease("d0").live {
			t.Error("it lives on for a day")
		}
	})
}

func TestAClosedGatewayTakesNothing(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		g := crew(t, b, 1, GatewayConfig{})
		_ = g.Close()
		_, granted := g.Grant(t.Context(), "d1", wire.Registration{})
		for _, err := range []error{granted, g.Track("d2", 7, 0), g.Beat("d0")} {
			if !errors.Is(err, ErrClosed) {
				t.Errorf("got %v", err)
			}
		}
		if b.lease("d1").live {
			t.Error("d1 was granted, and nobody will renew it")
		}
	})
}

func TestGatewayShowsThatAReplacedDeviceWasNotKilled(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		_ = crew(t, b, 3, GatewayConfig{}).Close()
		b.forgetHits()

		results := new(journal[[]BeatResult])
		g := crew(t, b, 3, GatewayConfig{OnResults: results.add})
		pass(time.Second)

		if got := len(b.record("POST")); got != 1 {
			t.Errorf("got %d batches for the replaced epochs, want 1", got)
		}
		if got := results.all(); len(got) != 0 || g.Tracked() != 3 {
			t.Errorf("got the results %+v and %d tracked leases, want none and 3", got, g.Tracked())
		}
	})
}
