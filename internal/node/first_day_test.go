package node

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestAWrongJoinFoundsNoSecondCluster: a node that was told to join, and not how many
// nodes found a cluster, takes no registrations until it is part of one. /readyz says
// why.
func TestAWrongJoinFoundsNoSecondCluster(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		lost := c.startNodeAt("n4", testHost(4), config.Config{Join: []string{testHost(1) + ":7702"}})
		sleep(10 * time.Minute)
		var p wire.Problem
		c.mustRequest(lost, "GET", "/readyz", nil, 503).decodeInto(t, &p)
		if !strings.Contains(p.Detail, "belongs to no cluster yet") || !strings.Contains(p.Detail, "--join") {
			t.Errorf("/readyz says %q", p.Detail)
		}
		c.mustRequest(lost, "PUT", "/v1/leases/web-1", wire.Registration{}, 503)
		if id := lost.dir.Identity().ClusterID; id != "" {
			t.Errorf("it founded cluster %s", id)
		}
		c.startFirstNode()
		c.awaitReady()
		c.grantLease(lost, "web-1", time.Minute)
		if got, want := lost.dir.Identity().ClusterID, c.nodes["n1"].dir.Identity().ClusterID; got != want {
			t.Errorf("it is in cluster %s, not in %s", got, want)
		}
		for _, r := range c.nodes {
			r.stopAndCheck(t)
			delete(c.nodes, r.name)
		}
		c.startNodeAt("n1", testHost(1), config.Config{}) // with --join, and with the data of a cluster
		c.awaitReady()
	})
}

// TestEachNodeOfAGrowingClusterBecomesReady: a rollout that waits for each node before it
// starts the next one ends, also at an even number of nodes.
func TestEachNodeOfAGrowingClusterBecomesReady(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startFirstNode()
		c.startNodeAt("edge", "10.0.0.8", config.Config{Edge: true})
		c.awaitReady()
		for i, voters := range []int{1, 3, 3, 5, 5} {
			r := c.startNodeAt(testNodeID(i+2), testHost(i+2), config.Config{})
			c.awaitReady()
			if votes := r.isVoter(r.serverID); votes != (voters == i+2) {
				t.Errorf("%s is ready, and votes: %t", r.name, votes)
			}
			for range 100 {
				c.awaitReady() // and they stay ready while the others get their votes
				sleep(20 * time.Millisecond)
			}
			if n := c.awaitLeader().countVoters(); n != voters {
				t.Errorf("%d nodes have %d voters, want %d", i+2, n, voters)
			}
		}
	})
}

// Between the two promotions, the second node cannot tell a growth from the move of a vote.
func TestFifthNodeIsNotReadyBesideFourVoters(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startWithSpares(3, 2)
		n5 := c.nodes["n5"]
		servers, err := n5.store.Servers()
		c.must(err)
		for _, fourth := range []bool{false, true} {
			if servers[3].Voter = fourth; n5.members.NeedsVote(servers) != fourth {
				c.t.Errorf("n4 votes: %t, but n5 waits for a vote: %t", fourth, !fourth)
			}
		}
	})
}

// TestAReplacementIsReadyWhenItVotes: machines are replaced by ones with new names. If the
// new ones were ready without a vote, a rollout would stop one voter after the other until
// the majority is lost.
func TestAReplacementIsReadyWhenItVotes(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.nodes["n3"].stopAndCheck(t)
		delete(c.nodes, "n3")
		heir := c.startNodeAt("n4", testHost(4), config.Config{})
		testenv.Eventually(c.t, 10*time.Second, "n4 to say that it waits for a vote", func() bool {
			err := heir.Status().Ready
			if err == nil {
				t.Fatal("n4 is ready, and has never waited for the vote of n3")
			}
			return strings.Contains(err.Error(), "rollcall cluster remove")
		})
		c.awaitReady()
		if !heir.isVoter(heir.serverID) {
			t.Error("it is ready and does not vote")
		}
	})
}

// logBuffer is a log that can be read while it is written.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

// take returns what was logged since the last call, without the lines for debugging. Each
// line must name the node n1, once.
func (l *logBuffer) take(t *testing.T) string {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	var kept strings.Builder
	for line := range strings.Lines(l.buf.String()) {
		if strings.Count(line, " node=") != 1 || !slices.Contains(strings.Fields(line), "node=n1") {
			t.Errorf("the line does not name its node, or something else, too: %s", line)
		}
		if !strings.Contains(line, "level=DEBUG") {
			kept.WriteString(line)
		}
	}
	l.buf.Reset()
	return kept.String()
}

// TestALackOfALeaderIsLoggedRarely: the log of a node without a majority says so within
// some seconds and then now and then, and says when there is a leader again. Neither that
// nor the clean stop of a node is an error.
func TestALackOfALeaderIsLoggedRarely(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		var log logBuffer
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", "n1")
		c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 3, Logger: logger})
		c.startNode(2, 3)
		c.startNode(3, 3)
		c.awaitReady()
		for _, name := range []string{"n2", "n3"} {
			c.nodes[name].stopAndCheck(t)
			delete(c.nodes, name)
		}
		sleep(10 * time.Second)
		text := log.take(t)
		if strings.Count(text, "no leader is known") != 1 || strings.Contains(text, "level=ERROR") {
			t.Errorf("logged until the others had stopped for 10 s:\n%s", text)
		}
		sleep(10 * time.Minute)
		text = log.take(t)
		if n := strings.Count(text, "\n"); strings.Count(text, "no leader is known") != 10 || n > 60 || strings.Contains(text, "level=ERROR") {
			t.Errorf("%d lines in ten minutes without a leader:\n%s", n, text)
		}
		c.startNode(2, 3)
		c.awaitReady()
		if text = log.take(t); strings.Count(text, "the cluster has a leader") != 1 {
			t.Errorf("logged when there was a leader again:\n%s", text)
		}
		c.nodes["n1"].stopAndCheck(t)
		if text = log.take(t); !strings.Contains(text, "msg=stopping") || strings.Contains(text, "level=ERROR") {
			t.Errorf("logged by its own stop:\n%s", text)
		}
	})
}

// TestWhatIsAnnouncedCanBeReached: a node that listens on all addresses announces one of
// them, or says how to name one.
func TestWhatIsAnnouncedCanBeReached(t *testing.T) {
	for _, all := range []string{"[::]:0", "0.0.0.0:0", ":0"} {
		var log logBuffer
		n, err := Open(config.Config{
			NodeID: "n1", DataDir: t.TempDir(), HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", GossipAddr: all,
			Security: config.Security{Insecure: true},
			Logger:   slog.New(slog.NewTextHandler(&log, nil)).With("node", "n1"),
		})
		if err != nil {
			if !strings.Contains(err.Error(), "--advertise") {
				t.Errorf("%s: %v", all, err)
			}
			continue
		}
		host, _, err := net.SplitHostPort(n.GossipAddr())
		if err != nil || net.ParseIP(host).IsUnspecified() {
			t.Errorf("%s is announced as %s, %v", all, n.GossipAddr(), err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := n.Run(ctx); err != nil {
			t.Error(err)
		}
	}
}

// TestTheLeadershipGoesToTheNodeThatIsNamed, whichever node is asked.
func TestTheLeadershipGoesToTheNodeThatIsNamed(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		for _, to := range []string{"n1", "n2", "n2", "n3"} {
			c.awaitReady()
			var got wire.Transferred
			c.mustRequest(c.nodes["n1"], "POST", wire.PathTransfer+"?to="+to, nil, 200).decodeInto(t, &got)
			if leader := c.awaitLeader(); leader.ID() != to || got.Leader != to {
				t.Errorf("%s leads and the answer names %q, want %s", leader.ID(), got.Leader, to)
			}
		}
		c.mustRequest(c.nodes["n1"], "POST", wire.PathTransfer+"?to=n9", nil, 404)
	})
}
