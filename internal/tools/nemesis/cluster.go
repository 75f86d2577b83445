//go:build linux

package main

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/lab"
)

// cluster is the cluster under test.
type cluster struct {
	*localcluster.Cluster
	hosts  []*lab.Host // of the nodes, in the same order
	random *rand.Rand
	caller *caller

	newcomer     *localcluster.Node // runs only during the action add, and is not among the nodes
	program      string             // the binary under test
	settingsFile string
}

// newCluster places voters and spares, then edges, and on the last host the newcomer.
func newCluster(l *lab.Lab, cfg config, ledger *ledger) (s *cluster, err error) {
	size, voters := cfg.size(), strconv.Itoa(cfg.nodes)
	s = &cluster{
		hosts: l.Hosts[:size], random: rand.New(rand.NewPCG(cfg.seed, 0)), caller: newCaller(ledger),
		program: cfg.program, settingsFile: l.Hosts[0].Dir + "/rollcall.yaml",
	}
	s.Cluster, err = localcluster.New(localcluster.Config{
		Binary: cmp.Or(cfg.upgradeFrom, cfg.program), Size: len(l.Hosts), Insecure: true,
		Args: []string{"--bootstrap-expect", voters, "--max-voters", voters, "--dead-node-after", cfg.deadAfter.String(), "--config", s.settingsFile},
		Place: func(i int, n *localcluster.Node) {
			h := l.Hosts[i]
			n.Process, n.DataDir = h.Process, h.Dir+"/data"
			n.HTTP, n.Raft, n.Gossip = httpAddr(h), h.Addr+":7701", h.Addr+":7702"
			if i >= size-cfg.edges && i < size {
				n.Args = []string{"--edge", "--bootstrap-expect", "0"}
			}
		},
		Get: func(ctx context.Context, n *localcluster.Node, path string, out any) error {
			return s.caller.getJSON(ctx, "http://"+n.HTTP, path, time.Second, out)
		},
	})
	if err != nil {
		return nil, err
	}
	s.Nodes, s.newcomer = s.Nodes[:size], s.Nodes[size]
	s.newcomer.Binary = cfg.program
	return s, s.writeSettings()
}

func (s *cluster) nodeOn(h *lab.Host) *localcluster.Node { return s.Nodes[slices.Index(s.hosts, h)] }

func httpAddr(h *lab.Host) string { return h.Addr + ":7700" }

// waitUntilReady waits until every node is ready and all nodes name the same leader.
func (s *cluster) waitUntilReady(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return s.WaitReady(ctx)
}

// readViews returns the cluster as seen by each node that responds.
func (s *cluster) readViews(ctx context.Context) (views []wire.Cluster) {
	for _, node := range s.Endpoints() {
		var view wire.Cluster
		if s.caller.getJSON(ctx, node, wire.PathCluster, time.Second, &view) == nil {
			views = append(views, view)
		}
	}
	return views
}

// findLeader returns the host that most nodes name as leader, or nil if no node names
// one.
func (s *cluster) findLeader(ctx context.Context) *lab.Host {
	votes := make(map[string]int)
	var best *lab.Host
	for _, view := range s.readViews(ctx) {
		votes[view.Leader]++
	}
	for _, h := range s.hosts {
		if votes[h.Name] > 0 && (best == nil || votes[h.Name] > votes[best.Name]) {
			best = h
		}
	}
	return best
}

// highestRevision returns the highest revision that any node knows.
func (s *cluster) highestRevision(ctx context.Context) (highest uint64) {
	for _, view := range s.readViews(ctx) {
		highest = max(highest, view.Revision)
	}
	return highest
}

// unrestSpan is a time in which the cluster may end silent leases later than usual.
type unrestSpan struct {
	from, to time.Time
	reloaded bool // nodes may have been restarted, which gives every lease a fresh TTL
}

// longestLife returns how long a silent lease of TTL t may live after the span.
func (s unrestSpan) longestLife(t time.Duration) time.Duration {
	if s.reloaded {
		return t
	}
	return t * 3 / 4
}

// unrest records when the cluster was disturbed: by faults, during the recovery after
// them, and by changes of the leader.
type unrest struct {
	mu    sync.Mutex   // guards what follows
	since time.Time    // start of the present fault; zero: there is none
	spans []unrestSpan // sorted by their ends
}

func (u *unrest) begin() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.since = time.Now()
}

func (u *unrest) end() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.spans = append(u.spans, unrestSpan{u.since, time.Now(), true})
	u.since = time.Time{}
}

func (u *unrest) noteChange(from, to time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.spans = append(u.spans, unrestSpan{from, to, false})
}

// latestEnd returns the time by which a lease of TTL t must have ended if its last
// renewal was sent at the given time. That is after t and the slack, or later if the
// cluster was disturbed before that. It returns false if the cluster is still
// disturbed, so that the time is unknown.
func (u *unrest) latestEnd(renewed time.Time, t, slack time.Duration) (time.Time, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	by := renewed.Add(t + slack)
	for again := true; again; {
		again = false
		for _, s := range u.spans {
			if floor := s.to.Add(s.longestLife(t) + slack); s.to.After(renewed) && s.from.Before(by) && floor.After(by) {
				by, again = floor, true
			}
		}
	}
	return by, u.since.IsZero() || u.since.After(by)
}

// monitorLeader asks the nodes in turn for the leader, and records each change as unrest.
func (f *fleet) monitorLeader(ctx context.Context) {
	var leader string
	var term uint64
	before := time.Now()
	for at := 0; ctx.Err() == nil; at++ {
		var view wire.Cluster
		a := f.ask(ctx, f.nodes[at%len(f.nodes)], get(wire.PathCluster, 300*time.Millisecond))
		if a.isOK() && a.decode(&view) == nil && view.Leader != "" && view.Term >= term {
			if term != 0 && (view.Term != term || view.Leader != leader) {
				f.unrest.noteChange(before.Add(-stepDownAfter), time.Now()) // nodes keep naming a silent leader
			}
			leader, term, before = view.Leader, view.Term, a.sent
		}
		backoff.Sleep(ctx, 100*time.Millisecond)
	}
}

// stallAfter is how late a tick of this program may be. If it is later, the clients did
// not run either and may have missed their renewals.
const stallAfter = 400 * time.Millisecond

// stallClock records when this program did not run, because the machine was too busy.
type stallClock struct {
	mu     sync.Mutex // guards what follows
	stalls []stall
}

// stall is a time in which this program did not run.
type stall struct {
	end    time.Time
	lasted time.Duration
}

func (c *stallClock) run(ctx context.Context) {
	for before := time.Now(); backoff.Sleep(ctx, 20*time.Millisecond); {
		now := time.Now()
		if now.Sub(before) > stallAfter {
			c.noteStall(now, now.Sub(before))
		}
		before = now
	}
}

func (c *stallClock) noteStall(at time.Time, lasted time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stalls = append(c.stalls, stall{at, lasted})
}

// stalledSince returns how long this program has stood still since the given time.
func (c *stallClock) stalledSince(at time.Time) (sum time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.stalls {
		if s.end.After(at) {
			sum += s.lasted
		}
	}
	return sum
}
