package node

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry/core"
)

// shape is how many nodes of each kind a cluster has. They are numbered in this order.
type shape struct{ voters, spares, edges int }

func (s shape) size() int { return s.voters + s.spares + s.edges }

// shapes has an odd length, so that each shape gets odd and even seeds.
var shapes = []shape{{3, 2, 0}, {3, 1, 1}, {3, 0, 0}, {1, 0, 0}, {3, 1, 0}, {5, 1, 0}, {3, 0, 1}}

// drawsPerSeed is how many pairs of an action and a fault each seed draws.
const drawsPerSeed = 20

const shortestTTL = 3 * time.Second

// TestRoutineUnderFaults draws an operator's action and a fault together, on nodes with default
// timing. Beside the checks of a trial, no renewed lease with a TTL of 3 s may expire, and the
// cluster must heal after each draw. ROLLCALL_STORM_SEEDS sets the seeds.
func TestRoutineUnderFaults(t *testing.T) {
	plans, draws := requestedStorms(t), drawsPerSeed
	if len(plans) == 0 {
		plans = []stormPlan{{seed: 4}}
		draws /= 5
	}
	for _, p := range plans {
		o := &routine{shape: shapes[p.seed%uint64(len(shapes))], seed: p.seed}
		t.Run(fmt.Sprintf("%d voters, %d spares, %d edges, seed %d", o.voters, o.spares, o.edges, o.seed), func(t *testing.T) {
			t.Parallel()
			runTrialFrom(t, o.seed, o.size()+1, o.bootstrap, func(r *trial) {
				defer o.startSessionHolders()()
				for i := 0; i < draws && !r.t.Failed(); i++ {
					o.draw()
				}
				if r.t.Failed() {
					r.t.FailNow()
				}
			})
		})
	}
}

// routine is a trial in which an operator works while faults happen.
type routine struct {
	*trial
	shape
	seed     uint64
	faults   *faultInjector
	outdated []string // nodes that announce the previous rules level
}

// bootstrap starts the nodes. With an odd seed they are outdated, and the first draws upgrade them.
func (o *routine) bootstrap(r *trial) {
	o.trial = r
	o.faults = &faultInjector{c: r.cluster, rnd: rand.New(rand.NewPCG(o.seed, 1<<32)), start: o.start}
	r.ttls = append(slices.Repeat([]time.Duration{shortestTTL}, 3), 5*time.Second, 0)
	// Without latency, a transfer or a change of voters takes no time, and no fault can interrupt it.
	conditions{roundTrip: 4 * time.Millisecond, sync: 2 * time.Millisecond}.apply(r.cluster)
	for i := 1; i <= o.size(); i++ {
		if o.seed%2 == 1 && o.voters > 1 { // a sole voter would raise the level at once
			o.allowPreviousRules()
			o.outdated = append(o.outdated, testNodeID(i))
		}
		if o.start(testNodeID(i)); i >= o.voters {
			o.awaitVoters(o.voters)
		}
	}
}

func (o *routine) start(name string) {
	var i int
	_, err := fmt.Sscanf(name, "n%d", &i)
	o.must(err)
	cfg := config.Config{Edge: i > o.voters+o.spares && i <= o.size(), SnapshotBytes: 32 << 10}
	if !cfg.Edge && (i == 1 || o.voters > 1) {
		cfg.BootstrapExpect = o.voters
	}
	if slices.Contains(o.outdated, name) {
		cfg.Network = olderNetwork{o.peers.Host(testHost(i)), core.LatestRules - 1}
		cfg.HoldRules = true // as a leader, it would count itself as upgraded
	}
	o.startNodeAt(name, testHost(i), cfg)
}

func (o *routine) installLatest(node string) {
	o.outdated = slices.DeleteFunc(o.outdated, func(name string) bool { return name == node })
}

// draw runs an action and a fault, and checks that the cluster heals.
func (o *routine) draw() {
	s := o.faults
	o.shared.chooseNewIDs()
	o.shared.speedUp()
	sleep(time.Second + o.pickDelay())

	kind, a := o.pickAction()
	f, loses := o.pickFault(kind)
	delay, voters := o.pickDelay(), o.voterNames()
	if s.rnd.IntN(3) == 0 { // the operator acts before the fault shows
		a.delay = delay + time.Duration(s.rnd.IntN(1000))*time.Millisecond
	}
	o.t.Logf("%s: %s leads %s; %s of %s after %v; %s of %s (and %s) after %v", time.Now().UTC().Format("15:04:05.000"),
		o.awaitLeader().name, voters, kind.name, a.subject, a.delay, f.name, s.target, s.second, delay)
	step, stop := iter.Pull(func(yield func(struct{}) bool) {
		a.yield = yield
		a.sleep(a.delay)
		kind.do(a)
	})
	defer stop()
	s.step = step
	s.sleep(delay)
	f.do(s)
	for s.step != nil {
		s.sleep(10 * time.Millisecond)
	}

	if loses {
		o.awaitHealed()           // without that node
		o.installLatest(s.target) // the rules level may rise while no server has this name
		s.startWithEmptyDisk()
	}
	if a.finish != nil {
		a.finish()
	}
	o.awaitHealed()
	o.awaitVoters(o.voters)
	if !loses && !kind.removes {
		testenv.Eventually(o.t, time.Minute, "the votes to return to "+voters, func() bool { return o.voterNames() == voters })
	}
	if len(o.outdated) == 0 {
		testenv.Eventually(o.t, time.Minute, "the latest rules level", func() bool { return o.awaitLeader().store.Rules() == core.LatestRules })
	}
	sleep(shortestTTL)
	o.checkHolders()
}

// awaitHealed waits until every running node is ready, and a write through it is committed.
func (o *routine) awaitHealed() {
	for _, name := range o.nodeNames() {
		r := o.nodes[name]
		testenv.Eventually(o.t, time.Minute, "a write through "+name, func() bool {
			a, err := o.sendRequest(r, "PUT", "/v1/leases/probe", nil)
			return err == nil && a.status/100 == 2
		})
	}
	o.awaitReady()
}

// pickDelay returns up to 30 ms, 300 ms or 3 s, so that races of each scale are drawn.
func (o *routine) pickDelay() time.Duration {
	rnd := o.faults.rnd
	return time.Duration(rnd.IntN([]int{30, 300, 3000}[rnd.IntN(3)])) * time.Millisecond
}

// pickNode prefers the leader.
func (o *routine) pickNode() string {
	names := append(o.nodeNames(), o.awaitLeader().name)
	return names[min(o.faults.rnd.IntN(len(names)+1), len(names)-1)]
}

func (o *routine) pickAction() (actionKind, *action) {
	rnd := o.faults.rnd
	kind := actionKinds[rnd.IntN(len(actionKinds))]
	a := &action{routine: o, rnd: rand.New(rand.NewPCG(rnd.Uint64(), 0)), subject: o.pickNode(), via: o.nodes[o.pickNode()].host, delay: o.pickDelay()}
	switch {
	case len(o.outdated) > 0:
		kind, a.subject = actionKind{name: "upgrade", do: (*action).upgrade}, o.outdated[rnd.IntN(len(o.outdated))]
	case kind.removes && o.voters == 1:
		kind = actionKinds[0]
	}
	return kind, a
}

// lossKinds end a node for good.
var lossKinds = []fault{
	{"lost machine", func(s *faultInjector) { s.c.killNode(s.nodeNamed(s.target)) }},
	{"dead disk", func(s *faultInjector) {
		hung := s.nodeNamed(s.target)
		hung.disk.close()
		s.sleep(9 * time.Second) // see hangDisk
		r := s.nodeNamed(s.target)
		s.disconnectNode(r)
		r.stopWithError(errKilled)
		hung.disk.open()
		s.c.killNode(r)
		s.c.peers.Heal(clientHost, r.host)
	}},
}

// pickFault also picks the fault's nodes and pace, and reports whether it ends a node for good.
func (o *routine) pickFault(beside actionKind) (f fault, loses bool) {
	s := o.faults
	s.target, s.pace = o.pickNode(), 1+3*s.rnd.IntN(2)
	others := slices.DeleteFunc(o.nodeNames(), func(name string) bool { return name == s.target && o.size() > 1 })
	s.second = others[s.rnd.IntN(len(others))]
	// One voter, or the two that a removal leaves of three, cannot survive a loss.
	if s.rnd.IntN(4) == 0 && o.voters > 1 && !beside.removes {
		return lossKinds[s.rnd.IntN(len(lossKinds))], true
	}
	kinds := slices.DeleteFunc(slices.Clone(faultKinds), func(f fault) bool { return f.name == "empty disk" })
	return kinds[s.rnd.IntN(len(kinds))], false
}
