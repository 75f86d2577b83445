package node

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

// renewInBackground sends a heartbeat that may wait. It returns the response and the round trip.
func (c *cluster) renewInBackground(r *runningNode, g wire.Grant, seq uint64, header ...string) (got wire.Renewed, took time.Duration) {
	began := time.Now()
	a, err := c.sendRequestTo(r.host, "POST", "/v1/leases/"+g.ID+"/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: seq}, append(header, wire.HeaderBackground, "True")...)
	if err != nil || a.status != 200 {
		c.t.Errorf("heartbeat %d of %s: %v %s", seq, g.ID, err, a.body)
		return got, 0
	}
	a.decodeInto(c.t, &got)
	return got, time.Since(began)
}

func TestBackgroundWaitIsLimitedByTheTTL(t *testing.T) {
	const ms = time.Millisecond
	for ttl, want := range map[time.Duration]time.Duration{time.Second: 0, 2 * time.Second: 48 * ms, 5 * time.Second: 144 * ms, 10 * time.Second: 272 * ms, time.Hour: 528 * ms} {
		var longest time.Duration
		for now := range 2048 {
			longest = max(longest, untilRoundEnds(time.Duration(now)*ms, ttl/waitsPerTTL))
		}
		if longest != want {
			t.Errorf("with a TTL of %v the longest wait is %v, want %v", ttl, longest, want)
		}
	}
}

func TestBackgroundRenewalsOfAllNodesShareAnEntry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.delayWrites(2 * time.Millisecond)
		nodes, random := c.leaderFirst(), rand.New(rand.NewPCG(1, 2))
		var grants []wire.Grant
		for i := range 150 {
			grants = append(grants, c.grantLease(nodes[0], fmt.Sprint("l", i), []time.Duration{10 * time.Second, time.Minute}[i%2]))
		}
		before, began := nodes[0].store.Applied(), time.Now()
		var holders sync.WaitGroup
		for i, g := range grants {
			first := time.Duration(random.Int64N(int64(3 * time.Second)))
			holders.Go(func() {
				for seq := range 3 {
					time.Sleep(time.Until(began.Add(first + time.Duration(seq)*3*time.Second)))
					got, took := c.renewInBackground(nodes[i%3], g, uint64(seq+1))
					if rest := took - time.Duration(got.WaitedMS)*time.Millisecond; got.WaitedMS > g.TTLMS/30 || rest < 0 || rest > 20*time.Millisecond {
						t.Errorf("a renewal with a TTL of %d ms took %v, and reports a wait of %d ms", g.TTLMS, took, got.WaitedMS)
					}
				}
			})
		}
		holders.Wait()
		if entries, rounds := nodes[0].store.Applied()-before, uint64(time.Since(began)/(256*time.Millisecond)); entries > rounds+3 {
			t.Errorf("%d entries in %d rounds", entries, rounds)
		}
		const route = `{route="POST /v1/leases/{id}/heartbeat"}`
		m := c.scrape(nodes[1])
		if mean := m["http_request_duration_seconds_sum"+route] / m["http_request_duration_seconds_count"+route]; !(mean < 0.02) {
			t.Errorf("the metrics say that a heartbeat takes %v s", mean)
		}
	})
}

func TestBackgroundBatchesOfAllNodesShareAnEntry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		nodes := c.leaderFirst()
		renew := func(via *runningNode, seq uint64, grants ...wire.Grant) (got wire.HeartbeatsResult) {
			var batch wire.Heartbeats
			for _, g := range grants {
				batch.Beats = append(batch.Beats, [2]uint64{g.Epoch, seq})
			}
			began := time.Now()
			a, err := c.sendRequestTo(via.host, "POST", wire.PathHeartbeats, batch, wire.HeaderBackground, "true")
			if err == nil {
				a.decodeInto(t, &got)
			}
			if rest := time.Since(began) - time.Duration(got.WaitedMS)*time.Millisecond; got.Accepted != len(grants) || rest < -time.Millisecond || rest > 20*time.Millisecond {
				t.Errorf("a batch took %v: %+v, %v", time.Since(began), got, err)
			}
			return got
		}

		var grants []wire.Grant
		for i := range 60 {
			grants = append(grants, c.grantLease(nodes[0], fmt.Sprint("l", i), 10*time.Second))
		}
		sleep(time.Second) // the followers apply the last entry
		before, began := nodes[0].store.Applied(), time.Now()
		var clients sync.WaitGroup
		for i := range 30 {
			clients.Go(func() { renew(nodes[i%3], 1, grants[2*i], grants[2*i+1]) })
			time.Sleep(80 * time.Millisecond)
		}
		clients.Wait()
		if entries, rounds := nodes[0].store.Applied()-before, uint64(time.Since(began)/(256*time.Millisecond)); entries > rounds+3 {
			t.Errorf("%d entries in %d rounds", entries, rounds)
		}

		short := c.grantLease(nodes[0], "short", time.Second)
		if got := renew(nodes[0], 2, grants[0], short); got.WaitedMS != 1 {
			t.Errorf("a batch with a TTL of 1 s reports a wait of %d ms, want the minimum", got.WaitedMS)
		}
	})
}

func TestOnlyRoutineRenewalsWait(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		via := c.anyFollower()
		g := c.grantLease(via, "a", 30*time.Second)
		check := func(name string, g wire.Grant, seq uint64, waits bool, header ...string) {
			t.Helper()
			sleep(50 * time.Millisecond) // the follower applies the last entry
			if got, took := c.renewInBackground(via, g, seq, header...); (got.WaitedMS > 0) != waits || (took > 10*time.Millisecond) != waits {
				t.Errorf("%s took %v, and reports a wait of %d ms", name, took, got.WaitedMS)
			}
		}
		check("a routine renewal", g, 1, true)
		check("a renewal that package http reads", g, 2, true, "Cookie", "a=b")
		check("a retry", g, 2, false)
		sleep(15 * time.Second)
		check("a late renewal", g, 3, false)

		var holder wire.Grant
		c.mustRequest(via, "POST", wire.PathLeases, map[string]any{"lock": "l", "ttl_ms": 30_000}, 201).decodeInto(t, &holder)
		check("the renewal of a lock's holder", holder, 1, false)

		began := time.Now()
		if got := c.renewLease(via, g.ID, g.Epoch, 4); got.WaitedMS != 0 || time.Since(began) > 10*time.Millisecond {
			t.Errorf("a renewal that did not ask took %v: %+v", time.Since(began), got)
		}

		c.delayWrites(100 * time.Millisecond)
		for seq := uint64(5); seq < 10; seq++ {
			var other sync.WaitGroup
			other.Go(func() { time.Sleep(time.Millisecond); c.renewLease(via, holder.ID, holder.Epoch, seq) })
			if got, took := c.renewInBackground(via, g, seq); got.WaitedMS > 1 || took > 250*time.Millisecond {
				t.Errorf("another heartbeat ended the wait after 1 ms, but it took %v, and reports a wait of %d ms", took, got.WaitedMS)
			}
			other.Wait()
			sleep(time.Second)
		}

		c.delayWrites(500 * time.Millisecond)
		c.renewLease(via, g.ID, g.Epoch, 10)
		sleep(time.Second)
		if got, _ := c.renewInBackground(via, g, 11); got.WaitedMS != 0 {
			t.Errorf("a renewal waited %d ms although commits are slow", got.WaitedMS)
		}
	})
}

func TestBackgroundRenewalsDoNotDelayExpiry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader := c.awaitLeader()
		g := c.grantLease(leader, "a", time.Minute)
		var holder sync.WaitGroup
		holder.Go(func() {
			for seq := range uint64(8) {
				c.renewInBackground(leader, g, seq+1)
			}
		})
		for range 60 {
			sleep(50 * time.Millisecond)
			if delay, suspended := c.expiryMetric(leader, "delay_seconds"), c.expiryMetric(leader, "suspended"); delay+suspended != 0 {
				t.Errorf("expiry is delayed by %v s; suspended: %v", delay, suspended)
			}
		}
		holder.Wait()
	})
}

func TestABatchOfASessionWaitsIfItAsks(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startSingleNode(config.Config{})
		s := &securedCluster{cluster: c}
		dialer := websocket.Dialer{NetDialContext: s.dial, Subprotocols: []string{wire.SessionJSON}}
		conn, resp, err := dialer.Dial("ws://"+c.awaitLeader().host+":7700"+wire.PathSession, nil)
		c.must(err)
		defer resp.Body.Close()
		defer conn.Close()

		g := c.grantLease(c.awaitLeader(), "a", 30*time.Second)
		for i, asks := range []bool{true, false} {
			var got wire.HeartbeatsResult
			s.sendFrame(conn, fmt.Sprintf(`{"op":"heartbeats","rid":1,"beats":[[%d,%d]],"background":%t}`, g.Epoch, i+1, asks)).decodeInto(t, &got)
			if got.Accepted != 1 || (got.WaitedMS > 0) != asks {
				t.Errorf("background %t: %+v", asks, got)
			}
		}
	})
}

func TestWhichHeartbeatsOfASessionWait(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startSingleNode(config.Config{})
		s := &securedCluster{cluster: c}
		_, sign := c.addTicketSigner()
		dialer := websocket.Dialer{NetDialContext: s.dial, Subprotocols: []string{wire.SessionJSON}}
		conn, resp, err := dialer.Dial("ws://"+c.awaitLeader().host+":7700"+wire.PathSession, bearerHeader(sign("ann")))
		c.must(err)
		defer resp.Body.Close()
		defer conn.Close()
		var g wire.Grant
		s.sendFrame(conn, `{"op":"register","rid":1,"ttl_ms":30000}`).decodeInto(t, &g)
		for i, step := range []struct {
			pause          time.Duration
			more           string
			waits, reports bool
		}{
			{pause: 10 * time.Second, waits: true},
			{pause: 3 * time.Second, waits: true},
			{pause: 3 * time.Second, waits: true},
			{},
			{more: `,"background":true`, waits: true, reports: true},
			{more: `,"b\u0061ckground":true`, waits: true, reports: true}, // the general decoder reads it
			{more: `,"background":false`},
			{pause: 3 * time.Second}, // this client asks when it wants to wait
			{pause: 16 * time.Second, more: `,"background":true`},
		} {
			sleep(step.pause)
			began := time.Now()
			var got wire.Renewed
			s.sendFrame(conn, fmt.Sprintf(`{"op":"heartbeat","rid":1,"id":%q,"epoch":%d,"seq":%d%s}`, g.ID, g.Epoch, i+1, step.more)).decodeInto(t, &got)
			if took := time.Since(began); got.Seq != uint64(i+1) || (took > 10*time.Millisecond) != step.waits || took > 100*time.Millisecond && !step.reports || (got.WaitedMS > 0) != step.reports {
				t.Errorf("%+v took %v: %+v", step, took, got)
			}
		}
	})
}
