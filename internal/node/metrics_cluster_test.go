package node

import (
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry/core"
)

// samples maps the series of a scrape, without the prefix rollcall_, to their values.
type samples map[string]float64

// absent stands for a series that must not be in a scrape.
const absent = -1

func parseSamples(t *testing.T, a answer) samples {
	t.Helper()
	if a.status != 200 {
		t.Fatalf("scrape: %d %s", a.status, a.body)
	}
	all := samples{}
	for line := range strings.Lines(string(a.body)) {
		if line, ok := strings.CutPrefix(strings.TrimSpace(line), "rollcall_"); ok {
			at := strings.LastIndexByte(line, ' ')
			value, err := strconv.ParseFloat(line[at+1:], 64)
			if err != nil {
				t.Fatal(err)
			}
			all[line[:at]] = value
		}
	}
	return all
}

func (s samples) want(t *testing.T, want samples) {
	t.Helper()
	for series, value := range want {
		got, ok := s[series]
		if ok != (value != absent) || ok && got != value {
			t.Errorf("%s = %v (present: %v), want %v", series, got, ok, value)
		}
	}
}

func (c *cluster) scrape(r *runningNode) samples {
	c.t.Helper()
	return parseSamples(c.t, c.mustRequest(r, "GET", wire.PathMetrics, nil, 200))
}

func (c *cluster) wantOnAll(want samples) {
	c.t.Helper()
	for _, r := range c.nodes {
		c.scrape(r).want(c.t, want)
	}
}

func health(voters, healthy, tolerance float64) samples {
	return samples{"has_leader": 1, "voters": voters, "voters_healthy": healthy, "failure_tolerance": tolerance}
}

func voterHealthy(r *runningNode) string { return fmt.Sprintf("voter_healthy{voter=%q}", r.name) }

func TestMetricsDescribeASingleNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Version: "1.2\xff"})
		c.awaitReady()
		got := c.scrape(r)
		got.want(c.t, health(1, 1, 0))
		got.want(c.t, samples{
			fmt.Sprintf(`cluster_info{cluster_id=%q,node="n1"}`, r.dir.Identity().ClusterID):    1,
			fmt.Sprintf(`build_info{go_version=%q,version=%q}`, runtime.Version(), `"1.2\xff"`): 1,

			"rules_level": core.LatestRules, "rules_level_supported": core.LatestRules, "foreign_nodes": 0,
		})
	})
}

func TestHealthMetricsNoticeALostVoter(t *testing.T) {
	for name, lose := range map[string]func(*cluster, *runningNode){
		"killed":  func(c *cluster, r *runningNode) { c.killNode(r); sleep(4 * time.Second) },
		"stopped": func(c *cluster, r *runningNode) { r.stopAndCheck(c.t); delete(c.nodes, r.name) },
		"silent":  func(c *cluster, r *runningNode) { c.isolateNode(r); sleep(4 * time.Second) },
		"hung disk": func(c *cluster, r *runningNode) {
			r.disk.close()
			c.grantLease(c.awaitLeader(), "a", time.Hour)
			sleep(4 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				c.awaitVoters(3)
				sleep(5 * time.Second)
				leader, follower := c.awaitLeader(), c.anyFollower()
				c.scrape(leader).want(c.t, health(3, 3, 1))
				c.scrape(follower).want(c.t, health(3, absent, absent))
				c.scrape(leader).want(c.t, samples{voterHealthy(leader): 1, voterHealthy(follower): 1})
				c.scrape(follower).want(c.t, samples{voterHealthy(leader): absent, voterHealthy(follower): absent})
				lose(c, follower)
				c.scrape(leader).want(c.t, health(3, 2, 0))
				c.scrape(leader).want(c.t, samples{voterHealthy(leader): 1, voterHealthy(follower): 0})
			})
		})
	}
}

func TestHealthMetricsOfFiveVotersAndAnEdge(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		for i := 1; i <= 5; i++ {
			c.startNode(i, 5)
		}
		c.awaitVoters(5)
		edge := c.startNodeAt("edge", testHost(6), config.Config{Edge: true})
		c.awaitReady()
		leader := c.awaitLeader()
		c.scrape(edge).want(c.t, health(5, absent, absent))
		c.scrape(leader).want(c.t, samples{voterHealthy(edge): absent})
		alive := 5.0
		for _, r := range c.nodes {
			if r != leader && r != edge && alive >= 3 {
				c.scrape(leader).want(c.t, health(5, alive, alive-3))
				c.killNode(r)
				alive--
				sleep(4 * time.Second)
			}
		}
		c.wantOnAll(samples{"has_leader": 0, "voters": 5, "voters_healthy": absent, "failure_tolerance": absent})
	})
}

func TestANewLeaderReportsNoHealthyVoterAsLost(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.awaitVoters(3)
		sleep(5 * time.Second)
		old := c.awaitLeader()
		transferred := make(chan error, 1)
		go func() { transferred <- old.members.Transfer(c.t.Context(), "") }()
		for range 40 {
			sleep(5 * time.Millisecond)
			for _, r := range c.nodes {
				if s := r.clusterState(); s.KnowsHealth && s.HealthyVoters != 3 {
					c.t.Fatalf("%s reports %d healthy voters", r.name, s.HealthyVoters)
				}
			}
		}
		sleep(time.Second)
		if err := <-transferred; err != nil {
			c.t.Fatal(err)
		}
		c.scrape(c.awaitLeader()).want(c.t, health(3, 3, 1))
	})
}

func TestCommitAgeGrowsOnlyWithoutAMajority(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		wantAge := func(r *runningNode, least, most float64) {
			c.t.Helper()
			if age := c.scrape(r)["last_commit_age_seconds"]; age < least || age > most {
				c.t.Errorf("%s: the last commit is %v s old, want %v to %v", r.name, age, least, most)
			}
		}
		first := c.startNode(1, 3)
		sleep(20 * time.Second)
		wantAge(first, 20, 21)
		c.startNode(2, 3)
		c.startNode(3, 3)
		c.awaitVoters(3)
		for range 5 {
			sleep(7 * time.Second)
			for _, r := range c.nodes {
				wantAge(r, 0, 10.5)
			}
		}
		c.grantLease(first, "a", time.Hour)
		sleep(2 * time.Second)
		c.killNode(c.nodes["n2"])
		c.killNode(c.nodes["n3"])
		sleep(time.Minute)
		wantAge(first, 60, 65)

		c.killNode(first)
		first = c.startNode(1, 3)
		sleep(time.Second)
		wantAge(first, 60, 75)
		c.startNode(2, 3)
		c.awaitReady()
		sleep(time.Second)
		wantAge(first, 0, 5)
	})
}

func TestForeignNodesComeAndGo(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		ours := c.startNode(1, 1)
		theirs := c.startNodeAt("x1", "10.0.5.1", config.Config{BootstrapExpect: 1, Join: []string{"10.0.5.1:7702"}})
		c.awaitReady()
		c.wantOnAll(samples{"foreign_nodes": 0})
		dial := func() {
			if _, err := theirs.port.DialStream(c.t.Context(), ours.raftAddr, ours.serverID); !errors.As(err, new(*peer.RefusedError)) {
				c.t.Fatalf("a stream between two clusters: %v", err)
			}
		}

		dial()
		c.wantOnAll(samples{"foreign_nodes": 1})
		sleep(61 * time.Second)
		c.wantOnAll(samples{"foreign_nodes": 0})

		if err := theirs.gossip.Join(ours.GossipAddr()); err != nil {
			c.t.Fatal(err)
		}
		sleep(time.Second)
		c.wantOnAll(samples{"foreign_nodes": 1})
		dial()
		c.wantOnAll(samples{"foreign_nodes": 1})
		c.killNode(theirs)
		sleep(61 * time.Second)
		c.wantOnAll(samples{"foreign_nodes": 0})
	})
}
