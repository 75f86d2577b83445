package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var fiveNames = []string{"n1", "n2", "n3", "n4", "n5"}

// startFive starts five voters that rank in the order of their names. n1 leads.
func (p *postbox) startFive(expect int) {
	for i, name := range fiveNames {
		p.start(expect, name)
		if i+1 >= max(expect, 3) {
			p.awaitReady()
		}
	}
	p.awaitVoters(5)
	sleep(2 * time.Second)
	p.must(p.awaitLeader().Transfer(p.t.Context(), "n1"))
}

func (p *postbox) expectMissing(want wire.Voters) {
	p.t.Helper()
	var overview wire.Overview
	p.mustRequest(p.anyFollower(), "GET", wire.PathOverview, nil, 200).decodeInto(p.t, &overview)
	if overview.Voters != want {
		p.t.Errorf("got %+v, want %+v", overview.Voters, want)
	}
}

func TestFiveVotersScaledToThreeSurviveAnotherFailure(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook")
		p.startFive(5)
		c.stopTogether(c.nodes["n4"])
		c.killNode(c.nodes["n5"])
		gone := time.Now()

		// A rolling restart does not postpone the demotion.
		sleep(5 * time.Minute)
		for _, name := range fiveNames[:3] {
			c.stopTogether(c.nodes[name])
			p.start(5, name)
			c.awaitReady()
			sleep(2 * time.Second)
		}
		c.expectVoters(time.Until(gone.Add(9*time.Minute+50*time.Second)), "n1 n2 n3 n4 n5")
		if posts := strings.Join(p.take("webhook"), ""); !strings.Contains(posts, "n4") || !strings.Contains(posts, "n5") {
			c.t.Errorf("got the messages %s, want n4 and n5 in them", posts)
		}
		c.expectVoters(time.Minute, "n1 n2 n3")

		leader := c.awaitLeader()
		c.killNode(leader)
		c.grantLease(c.awaitLeader(), "a", time.Hour)

		// The two are missed even after a restart of all nodes.
		c.stopTogether(c.leaderFirst()...)
		p.start(5, fiveNames[:3]...)
		c.awaitReady()
		p.expect(45 * time.Second)
		p.expectMissing(wire.Voters{Total: 5, Missing: 2})
		if healthy, listed := c.awaitLeader().clusterState().VoterHealth["n4"]; healthy || !listed {
			c.t.Errorf("n4 in the metrics: got healthy %t and listed %t, want false and true", healthy, listed)
		}

		p.start(5, "n4")
		c.awaitReady()
		c.expectVoters(15*time.Second, "n1 n2 n3")
		p.expectMissing(wire.Voters{Total: 5, Missing: 1})
		p.take("webhook")

		c.must(c.awaitLeader().RemoveNode(c.t.Context(), "n5"))
		p.expect(15*time.Second, "node n5 is no longer expected")
		p.expectMissing(wire.Voters{Total: 4})
	})
}

// TestVotesOfAbsentNodesUnderFaults lets two of five voters vanish and return. A fault begins at one of the two
// changes of Raft's configuration, each way. ROLLCALL_STORM_SEEDS sets the seeds.
func TestVotesOfAbsentNodesUnderFaults(t *testing.T) {
	plans, rounds := requestedStorms(t), 4
	if len(plans) == 0 {
		plans, rounds = []stormPlan{{seed: 1}}, 1
	}
	for _, p := range plans {
		t.Run(fmt.Sprint("seed ", p.seed), func(t *testing.T) {
			t.Parallel()
			a := &absenceTrial{rnd: rand.New(rand.NewPCG(p.seed, 1<<32))}
			runTrialFrom(t, p.seed, 5, a.bootstrap, func(*trial) {
				for range rounds {
					a.runRound()
				}
			})
		})
	}
}

type absenceTrial struct {
	*trial
	rnd    *rand.Rand
	faults *faultInjector
}

func (a *absenceTrial) bootstrap(r *trial) {
	a.trial = r
	a.faults = &faultInjector{c: r.cluster, rnd: a.rnd, start: a.start, pace: 2}
	r.ttls = []time.Duration{time.Minute, time.Minute, time.Minute} // a fault beside two absent voters stops all writes

	// Without latency, a change of voters takes no time, and no fault can interrupt it.
	conditions{roundTrip: 4 * time.Millisecond, sync: 2 * time.Millisecond}.apply(r.cluster)
	for _, name := range fiveNames {
		a.start(name)
	}
	a.awaitVoters(5)
}

func (a *absenceTrial) start(name string) {
	cfg := config.Config{BootstrapExpect: 5, DeadNodeAfter: 10 * time.Second, SnapshotBytes: 32 << 10}
	for i := range fiveNames {
		cfg.Join = append(cfg.Join, testHost(i+1)+":7702")
	}
	a.startNodeAt(name, "10.0.0."+name[1:], cfg)
}

func (a *absenceTrial) runRound() {
	names := slices.Clone(fiveNames)
	a.rnd.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	absent, rest := names[:2], names[2:]
	slices.Sort(rest)

	// Two that are cut off keep running, and believe in five voters.
	var cutOff []*runningNode
	switch a.rnd.IntN(4) {
	case 0:
		a.stopTogether(a.nodes[absent[0]], a.nodes[absent[1]])
	case 1:
		a.killNode(a.nodes[absent[0]])
		a.killNode(a.nodes[absent[1]])
	default:
		cutOff = []*runningNode{a.nodes[absent[0]], a.nodes[absent[1]]}
		a.setLinks(a.cutLink, cutOff, rest)
	}

	a.injectAt(4-a.rnd.IntN(2), rest, cutOff)
	testenv.Eventually(a.t, 2*time.Minute, fmt.Sprint("the voters ", rest), func() bool {
		return a.voterNames() == strings.Join(rest, " ")
	})
	if len(cutOff) > 0 {
		sleep(time.Second)
		a.checkStaleMajority(cutOff, rest)
	}

	a.setLinks(a.healLink, cutOff, rest)
	for _, name := range absent {
		if len(cutOff) == 0 {
			a.start(name)
		}
	}
	a.injectAt(4+a.rnd.IntN(2), names, nil)
	a.awaitVoters(5)
	sleep(5 * time.Second)
}

func (a *absenceTrial) setLinks(set func(a, b *runningNode), nodes []*runningNode, others []string) {
	for _, r := range nodes {
		for _, name := range others {
			set(r, a.nodes[name])
		}
	}
}

// injectAt causes a fault among some nodes as soon as one of them has that many voters.
func (a *absenceTrial) injectAt(voters int, among []string, cutOff []*runningNode) {
	s := a.faults
	testenv.Poller{Interval: time.Millisecond}.Eventually(a.t, 2*time.Minute, fmt.Sprint(voters, " voters"), func() bool {
		return slices.ContainsFunc(among, func(name string) bool {
			s.target = name // the leader, which sees a change first
			return a.countLatestVoters(a.nodes[name]) == voters
		})
	})

	others := slices.DeleteFunc(slices.Clone(among), func(name string) bool { return name == s.target })
	s.second = others[a.rnd.IntN(len(others))]
	if a.rnd.IntN(3) == 0 {
		s.target, s.second = s.second, s.target
	}
	kinds := slices.DeleteFunc(slices.Clone(faultKinds), func(f fault) bool { return f.name == "empty disk" || f.name == crashOfAll })
	f := kinds[a.rnd.IntN(len(kinds))]

	sleep(time.Duration(a.rnd.IntN(8)) * time.Millisecond)
	a.t.Logf("at %d voters: %s of %s (and %s)", voters, f.name, s.target, s.second)
	f.do(s)
	a.setLinks(a.cutLink, cutOff, among) // the end of a fault heals all links of its node
}

// checkStaleMajority moves one of the three voters to the side of the two demoted nodes. They are a majority of the
// five voters that the two believe in, and must elect nobody. The other two voters must serve.
func (a *absenceTrial) checkStaleMajority(cutOff []*runningNode, voters []string) {
	third := a.nodes[voters[a.rnd.IntN(len(voters))]]
	others := slices.DeleteFunc(slices.Clone(voters), func(name string) bool { return name == third.name })
	a.setLinks(a.cutLink, []*runningNode{third}, others)
	a.setLinks(a.healLink, cutOff, []string{third.name})
	sleep(5 * time.Second)

	for range 100 {
		sleep(50 * time.Millisecond)
		for _, r := range append([]*runningNode{third}, cutOff...) {
			if r.store.IsLeader() {
				a.t.Fatalf("got the leader %s, want one of %v", r.name, others)
			}
		}
	}
	a.awaitLeader()
	a.t.Logf("%s and the two demoted nodes have elected nobody", third.name)
	a.setLinks(a.healLink, []*runningNode{third}, others)
}
