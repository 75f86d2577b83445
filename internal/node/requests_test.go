package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry/expiry"
)

// TestANodeAnswersNoReadsUntilItHasCaughtUp: its replica is empty, and the cluster
// is not. Once it has caught up, it may always answer from its replica.
func TestANodeAnswersNoReadsUntilItHasCaughtUp(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		refuses := func(r *runningNode, why string) {
			t.Helper()
			var p wire.Problem
			c.mustRequest(r, "GET", "/v1/alive", nil, 503).decodeInto(t, &p)
			if p.Code != wire.CodeTooStale || !p.Retryable {
				t.Errorf("%s: %+v", why, p)
			}
		}
		knows := func(r *runningNode, why string) {
			t.Helper()
			var page wire.AlivePage
			c.mustRequest(r, "GET", "/v1/alive", nil, 200).decodeInto(t, &page)
			if page.Count != 1 {
				t.Errorf("%s: it knows of %d leases", why, page.Count)
			}
		}
		alone := c.startNode(1, 3)
		sleep(20 * time.Second)
		refuses(alone, "it has never joined")
		c.startNode(2, 3)
		c.startNode(3, 3)
		c.awaitReady()
		c.startNodeAt("edge", "10.0.0.4", config.Config{Edge: true})
		c.awaitReady()
		c.grantLease(c.awaitLeader(), "web-1", time.Hour)
		sleep(time.Second)
		edge, voter := c.nodes["edge"], c.nodes[testNodeID(3)]
		hosts := map[string]string{}
		for _, r := range c.nodes {
			hosts[r.name] = r.host
		}
		for _, r := range []*runningNode{c.nodes[testNodeID(1)], c.nodes[testNodeID(2)], voter, edge} {
			r.stopAndCheck(t)
			delete(c.nodes, r.name)
		}

		edge = c.startNodeAt("edge", hosts["edge"], config.Config{Edge: true})
		sleep(time.Second)
		knows(edge, "an edge that starts without its peers")
		voter = c.startNode(3, 3)
		sleep(time.Second)
		knows(voter, "a voter that starts without its peers")
		voter.stopAndCheck(t)
		delete(c.nodes, voter.name)
		note := filepath.Join(c.dir, voter.name, "caught-up")
		if err := os.Rename(note, filepath.Join(c.dir, "note")); err != nil {
			t.Fatal(err)
		}
		voter = c.startNode(3, 3)
		sleep(time.Second)
		knows(voter, "a voter of before there was a note")
		voter.stopAndCheck(t)
		delete(c.nodes, voter.name)

		if err := os.Rename(filepath.Join(c.dir, testNodeID(3)), filepath.Join(c.dir, "lost")); err != nil {
			t.Fatal(err)
		}
		voter = c.startNode(3, 3)
		sleep(time.Second)
		refuses(voter, "a voter that lost its disk")
		c.startNode(1, 3)
		c.startNode(2, 3)
		c.awaitReady()
		knows(voter, "a voter that has caught up")
	})
}

// asked is a transport that remembers which host got the last request for a path with
// this end.
type asked struct {
	http.RoundTripper
	end string

	mu   sync.Mutex // protects the fields below
	host string
}

func (a *asked) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, a.end) {
		a.mu.Lock()
		a.host = r.URL.Hostname()
		a.mu.Unlock()
	}
	return a.RoundTripper.RoundTrip(r)
}

func (a *asked) last() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.host
}

// TestReadersLeaveANodeThatIsCutOff: a node has lost its peers, but not its
// clients. Within half a minute these get the events of the other nodes.
func TestReadersLeaveANodeThatIsCutOff(t *testing.T) {
	const within = 30 * time.Second
	for _, end := range []string{"/watch", "/messages"} {
		t.Run(end[1:], func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				a := &asked{RoundTripper: c.client.Transport, end: end}
				sdk, err := clientsdk.New(clientsdk.Config{
					Transport: a, Endpoints: []string{"http://10.0.0.1:7700", "http://10.0.0.2:7700", "http://10.0.0.3:7700"},
					Logger: slog.New(slog.DiscardHandler),
				})
				if err != nil {
					c.t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(c.t.Context())
				var reading sync.WaitGroup
				defer func() {
					cancel()
					reading.Wait()
					_ = sdk.Close()
				}()
				lease, err := sdk.Register(ctx, clientsdk.Registration{ID: "reader", TTL: time.Hour})
				if err != nil {
					c.t.Fatal(err)
				}
				heard := make(chan string, 100)
				reading.Go(func() {
					if end == "/watch" {
						for change, err := range sdk.Watch(ctx, clientsdk.WatchQuery{Service: "web"}) {
							if err == nil && change.ID != "" {
								heard <- change.ID
							}
						}
						return
					}
					_ = sdk.Inbox(ctx, lease, clientsdk.InboxConfig{}, func(_ context.Context, m clientsdk.Received) error {
						heard <- string(m.Body)
						return nil
					})
				})
				sleep(2 * time.Second)
				var cutOff *runningNode
				for _, r := range c.nodes {
					if r.host == a.last() {
						cutOff = r
					}
				}
				c.isolateNode(cutOff)
				defer c.reconnectNode(cutOff)
				sleep(5 * time.Second) // the others may have to elect
				others := &cluster{t: c.t, client: c.client, readyTimeout: c.readyTimeout, nodes: map[string]*runningNode{}}
				for name, r := range c.nodes {
					if r != cutOff {
						others.nodes[name] = r
					}
				}
				leader := others.awaitLeader()
				c.grantLease(leader, "web-1", time.Hour)
				c.mustRequest(leader, "POST", "/v1/mailboxes/reader/messages", map[string]any{"body": "hello"}, 201)
				select {
				case <-heard:
				case <-time.After(within):
					c.t.Errorf("nothing was heard in %v; the reader is with %s, cut off is %s", within, a.last(), cutOff.host)
				}
			})
		})
	}
}

// TestAPositionIsOfThisClusterOrCompacted: a follower waits for a revision only if
// the leader knows it.
func TestAPositionIsOfThisClusterOrCompacted(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		behind := c.anyFollower()
		g := c.grantLease(c.awaitLeader(), "web-1", time.Hour)
		for _, r := range c.nodes {
			for _, path := range []string{"/v1/watch?wait_ms=0&after=%d", "/v1/alive?at_revision=%d"} {
				c.mustRequest(r, "GET", fmt.Sprintf(path, g.Revision), nil, 200)
				c.mustRequest(r, "GET", fmt.Sprintf(path, g.Revision+1), nil, 410)
				c.mustRequest(r, "GET", fmt.Sprintf(path, 1), nil, 410) // a revision of an earlier cluster
				c.mustRequest(r, "GET", fmt.Sprintf(path, 0), nil, 200) // begins with the oldest event
			}
		}
		c.isolateNode(behind)
		c.mustRequest(behind, "GET", fmt.Sprint("/v1/watch?wait_ms=0&after=", g.Revision+1), nil, 503) // without a leader the revision cannot be checked
		c.reconnectNode(behind)
	})
}

// TestLinearizableReadsAreOfALaterEntry: a process that was stopped may still
// believe that it leads. So a linearizable read needs an entry that was committed after
// the read began.
func TestLinearizableReadsAreOfALaterEntry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		for _, r := range c.nodes {
			before := c.awaitLeader().store.Committed()
			ctx, cancel := context.WithTimeout(c.t.Context(), quorumTimeout)
			index, err := r.readIndex(ctx, true)
			cancel()
			if err != nil || index <= before {
				c.t.Errorf("%s would read at %d (%v), committed before was %d", r.name, index, err, before)
			}
		}
		old := c.awaitLeader()
		c.isolateNode(old)
		for _, linearizable := range []bool{true, false} {
			ctx, cancel := context.WithTimeout(c.t.Context(), quorumTimeout)
			if index, err := old.readIndex(ctx, linearizable); !errors.Is(err, api.ErrNoLeader) {
				c.t.Errorf("cut off, it would read at %d (%v)", index, err)
			}
			cancel()
		}
		c.reconnectNode(old)
	})
}

// TestOrdersWithoutAQuorum: operators get an answer within 2 s even without a quorum.
func TestOrdersWithoutAQuorum(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		last := c.awaitLeader()
		for _, r := range c.nodes {
			if r != last {
				c.isolateNode(r)
			}
		}
		for range 2 { // while it still leads, and after
			for _, q := range [][2]string{{"POST", "/v1/cluster/transfer"}, {"DELETE", "/v1/cluster/nodes/n1"}, {"GET", "/v1/cluster"}} {
				began := time.Now()
				a, err := c.sendRequest(last, q[0], q[1], nil)
				if err != nil || time.Since(began) > 2*time.Second || q[0] != "GET" && a.status < 400 {
					c.t.Errorf("%s %s: %d %s (%v) after %v", q[0], q[1], a.status, a.body, err, time.Since(began))
				}
			}
			sleep(time.Second)
		}
		for _, r := range c.nodes {
			c.reconnectNode(r)
		}
	})
}

func TestATransferNamesTheNextLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		for i, ask := range []func() *runningNode{c.awaitLeader, c.anyFollower, c.awaitLeader} {
			old := c.awaitLeader().name
			var got wire.Transferred
			c.mustRequest(ask(), "POST", "/v1/cluster/transfer", nil, 200).decodeInto(c.t, &got)
			if got.Leader == old || c.nodes[got.Leader] == nil {
				c.t.Errorf("transfer %d from %s is said to have gone to %q", i, old, got.Leader)
			}
		}
	})
}

// TestATransferGoesToWhoCanLead: never to a voter that does not answer or has a full
// disk. If there is no other, the answer says so, whichever node was asked.
func TestATransferGoesToWhoCanLead(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		for range 3 {
			leader := c.awaitLeader()
			away := c.anyFollower()
			c.isolateNode(away)
			sleep(1500 * time.Millisecond)
			var got wire.Transferred
			c.mustRequest(leader, "POST", "/v1/cluster/transfer", nil, 200).decodeInto(c.t, &got)
			if got.Leader == away.name || got.Leader == leader.name {
				c.t.Errorf("%s handed over to %q while %s was away", leader.name, got.Leader, away.name)
			}
			c.reconnectNode(away)
			c.awaitReady()
		}
		leader, away := c.awaitLeader(), c.anyFollower()
		for _, r := range c.nodes {
			r.diskNearlyFull.Store(r != leader && r != away)
		}
		sleep(spaceSeen)
		c.isolateNode(away)
		sleep(1500 * time.Millisecond)
		for _, r := range c.nodes {
			if r == away {
				continue
			}
			var p wire.Problem
			c.mustRequest(r, "POST", "/v1/cluster/transfer", nil, 503).decodeInto(c.t, &p)
			for _, part := range []string{leader.name + " remains the leader: ", away.name + " has not responded for ", " has a nearly full disk"} {
				if !strings.Contains(p.Detail, part) {
					c.t.Errorf("%s says %q, which lacks %q", r.name, p.Detail, part)
				}
			}
		}
		c.reconnectNode(away)
	})
}

// TestARemovedNodeEnds, also if it leads; the other nodes go on.
func TestARemovedNodeEnds(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		for i := 1; i <= 5; i++ {
			c.startNode(i, 3)
		}
		c.awaitReady()
		// A leader stops only the processes that gossip shows in its cluster. A node that misses
		// that news after the bootstrap gets it with the next exchange of the full state.
		testenv.Eventually(c.t, 2*time.Minute, "all nodes to see each other in the cluster", func() bool {
			seen := 0
			for _, r := range c.nodes {
				for _, p := range r.gossip.Processes() {
					if p.Live() && p.ClusterID != "" {
						seen++
					}
				}
			}
			return seen == 5*5
		})
		g := c.grantLease(c.awaitLeader(), "web-1", 10*time.Second)
		for seq, pick := range []func() *runningNode{c.anyFollower, c.awaitLeader} {
			gone, by := pick(), c.anyFollower()
			for by == gone {
				by = c.awaitLeader()
			}
			c.mustRequest(by, "DELETE", "/v1/cluster/nodes/"+gone.name, nil, 200)
			select {
			case err := <-gone.done:
				if err == nil {
					c.t.Errorf("%s ended without a reason", gone.name)
				}
			case <-time.After(10 * time.Second):
				c.t.Fatalf("%s goes on after its removal", gone.name)
			}
			delete(c.nodes, gone.name)
			for _, r := range c.nodes {
				c.renewLease(r, "web-1", g.Epoch, uint64(seq+1))
			}
		}
		c.awaitSameRevision() // a follower acknowledges a renewal before it has applied it
		for _, r := range c.nodes {
			if l := c.readLease(r, "web-1"); l.State != "alive" || l.Seq != 2 {
				c.t.Errorf("%s shows %s", r.name, fmt.Sprint(l))
			}
		}
	})
}

// TestALeaderThatWaitsForItsDiskVouchesForNothing: the other nodes may have
// elected a new leader already, and still answer its pulses.
func TestALeaderThatWaitsForItsDiskVouchesForNothing(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader := c.awaitLeader()
		c.grantLease(leader, "a", time.Minute)
		const read = "/v1/leases/a?consistency=leader"
		c.mustRequest(leader, "GET", read, nil, 200)
		leader.disk.close()
		go func() { _, _ = c.sendRequest(leader, "PUT", "/v1/leases/b", nil) }()
		sleep(expiry.StallAfter + 100*time.Millisecond)
		c.mustRequest(leader, "GET", read, nil, 503)
		leader.disk.open()
		sleep(time.Second)
		c.mustRequest(c.awaitLeader(), "GET", read, nil, 200)
	})
}
