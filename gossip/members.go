package gossip

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/sorting"
)

// The statuses of a member.
const (
	StatusAlive   = "alive"
	StatusSuspect = "suspect" // this node's last probe of it failed
	StatusDead    = "dead"    // silent for longer than a suspicion lasts
	StatusLeft    = "left"    // announced that it was leaving
)

// Local is what a node tells the others about itself.
type Local struct {
	Node        string // node id, the same after every restart
	Incarnation string // incarnation of its data directory
	ClusterID   string // "" until the node belongs to a cluster
	HTTPAddr    string // host:port for clients
	RaftAddr    string // host:port for other nodes
	Role        string // "voter" or "edge"
	Version     string // of rollcall
	Expect      int    // the value of --bootstrap-expect
	Fresh       bool   // the data directory has no Raft state yet

	// AdmitsNoVoter says that the node is a sole voter whose settings forbid it to admit another.
	AdmitsNoVoter bool
}

// Member is the state of one node as gossip sees it. It is a hint: gossip never ends a
// lease, elects a leader or changes who votes.
type Member struct {
	Local
	GossipAddr string    // ip:port
	Status     string    // StatusAlive, StatusSuspect, StatusDead or StatusLeft
	Started    int64     // start of the process in Unix milliseconds, on its own clock
	Self       bool      // the member is this node
	Since      time.Time // when this node recorded the status
}

// Live says whether the member is alive or only suspected to be dead.
func (m *Member) Live() bool { return m.Status == StatusAlive || m.Status == StatusSuspect }

// Limits on remembered processes that died or left.
const (
	forgetAfter = 24 * time.Hour
	maxGone     = 256
)

// process is one start of a node, with its memberlist name.
type process struct {
	name string
	Member
}

// processTable holds all known processes by their memberlist names. Its lock is held
// briefly and never while memberlist is called, because memberlist calls the table
// while it holds its own lock.
type processTable struct {
	mu        sync.Mutex
	processes map[string]*process
	changed   chan struct{} // capacity 1; readable after any change
}

func newProcessTable() *processTable {
	return &processTable{processes: make(map[string]*process), changed: make(chan struct{}, 1)}
}

func (t *processTable) notifyChanged() { notify.Wake(t.changed) }

// recordAlive records that a process is alive, and its metadata. It ignores a process
// that has left.
func (t *processTable) recordAlive(name, addr string, m meta) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, known := t.processes[name]
	if !known {
		p = &process{name: name}
		t.processes[name] = p
	}
	if p.Status == StatusLeft {
		return
	}
	p.Local, p.Started, p.GossipAddr = m.Local, m.Started, addr
	t.changeStatus(p, StatusAlive)
	t.notifyChanged()
}

// recordLeft records that a process has left. Since a process starts and ends only
// once, any later message about it is old.
func (t *processTable) recordLeft(name string) { t.setStatus(name, StatusLeft) }

// setStatus sets the status of a known process. It does nothing if the process has
// left, or if a dead process is suspected.
func (t *processTable) setStatus(name, status string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, known := t.processes[name]
	if !known || p.Status == status || p.Status == StatusLeft || (status == StatusSuspect && !p.Live()) {
		return
	}
	t.changeStatus(p, status)
	for _, crashed := range t.processes { // an earlier process at that address would make the node look alive
		if status == StatusLeft && crashed.Live() && crashed.GossipAddr == p.GossipAddr && crashed.Started < p.Started {
			t.changeStatus(crashed, StatusDead)
		}
	}
	t.removeOld(time.Now())
	t.notifyChanged()
}

// clearSuspicion records that a suspected process is alive.
func (t *processTable) clearSuspicion(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, known := t.processes[name]; known && p.Status == StatusSuspect {
		t.changeStatus(p, StatusAlive)
		t.notifyChanged()
	}
}

func (t *processTable) changeStatus(p *process, status string) {
	if p.Status != status {
		p.Status, p.Since = status, time.Now()
	}
}

// removeOld removes processes that died or left if that is longer ago than forgetAfter,
// if the node has a newer process, or if there are more than maxGone.
func (t *processTable) removeOld(now time.Time) {
	var gone []*process
	for _, p := range t.processes {
		if !p.Live() {
			gone = append(gone, p)
		}
	}
	sorting.Func(gone, func(a, b *process) int { return b.Since.Compare(a.Since) })
	for i, p := range gone {
		if i >= maxGone || now.Sub(p.Since) > forgetAfter || t.currentProcess(p.Node) != p {
			delete(t.processes, p.name)
		}
	}
}

// currentProcess returns the process that represents a node. The caller holds the lock.
func (t *processTable) currentProcess(node string) *process {
	var best *process
	for _, p := range t.processes {
		if p.Node == node && (best == nil || isPreferred(p, best)) {
			best = p
		}
	}
	return best
}

// isPreferred says whether a, and not b, represents their node: a live process before a
// dead one, then the one that started last.
func isPreferred(a, b *process) bool {
	if a.Live() != b.Live() {
		return a.Live()
	}
	return cmp.Or(cmp.Compare(a.Started, b.Started), cmp.Compare(a.name, b.name)) > 0
}

// members returns for each node the process that represents it, sorted by node id.
func (t *processTable) members() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	best := make(map[string]*process, len(t.processes))
	for _, p := range t.processes {
		if b := best[p.Node]; b == nil || isPreferred(p, b) {
			best[p.Node] = p
		}
	}
	list := make([]Member, 0, len(best))
	for _, p := range best {
		list = append(list, p.Member)
	}
	sorting.Func(list, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// deadAddrs returns the gossip addresses of up to limit other nodes that died without
// leaving. Those that died last come first.
func (t *processTable) deadAddrs(self string, limit int) []string {
	members := t.members()
	sorting.Func(members, func(a, b Member) int { return b.Since.Compare(a.Since) })
	var addrs []string
	for i := range members {
		if m := &members[i]; m.Status == StatusDead && m.Node != self && len(addrs) < limit {
			addrs = append(addrs, m.GossipAddr)
		}
	}
	return addrs
}

// removeExpired removes old processes, and reports the change.
func (t *processTable) removeExpired(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := len(t.processes)
	t.removeOld(now)
	if len(t.processes) != before {
		t.notifyChanged()
	}
}

// Processes returns all known processes, including this one, in no particular order. A
// node has several if it was restarted, or if two live processes have the same name. A
// process that died or left is remembered while it represents its node.
func (g *Gossip) Processes() []Member {
	return slices.Insert(g.table.allProcesses(), 0, g.selfMember())
}

func (t *processTable) allProcesses() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := make([]Member, 0, len(t.processes)+1)
	for _, p := range t.processes {
		list = append(list, p.Member)
	}
	return list
}

// conflictAfter is how long two processes with the same node id must be alive at the
// same time to be a conflict. After a restart the old process is noticed as dead well
// within that time.
const conflictAfter = 10 * time.Second

// Conflict describes a node id that several live processes use.
type Conflict struct {
	Node string
	// Addrs are the gossip addresses of the processes. The one that started last comes
	// first.
	Addrs []string
	// SameIncarnation says whether two of the processes have the same data directory,
	// because it was copied. If not, two different nodes were given the same name.
	SameIncarnation bool
}

// findConflicts returns the nodes with several processes that have all been alive for
// conflictAfter.
func (t *processTable) findConflicts(self process, now time.Time) []Conflict {
	t.mu.Lock()
	byNode := map[string][]process{}
	for _, p := range t.processes {
		if p.Status == StatusAlive && now.Sub(p.Since) >= conflictAfter {
			byNode[p.Node] = append(byNode[p.Node], *p)
		}
	}
	t.mu.Unlock()
	if self.Status == StatusAlive && now.Sub(self.Since) >= conflictAfter {
		byNode[self.Node] = append(byNode[self.Node], self)
	}
	var list []Conflict
	for node, processes := range byNode {
		if len(processes) > 1 {
			list = append(list, newConflict(node, processes))
		}
	}
	sorting.Func(list, func(a, b Conflict) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

func newConflict(node string, processes []process) Conflict {
	sorting.Func(processes, func(a, b process) int { return cmp.Compare(b.Started, a.Started) })
	c := Conflict{Node: node}
	seen := map[string]bool{}
	for _, p := range processes {
		c.Addrs = append(c.Addrs, p.GossipAddr)
		c.SameIncarnation = c.SameIncarnation || seen[p.Incarnation]
		seen[p.Incarnation] = true
	}
	return c
}

// Conflicts returns the node ids that several live processes use.
func (g *Gossip) Conflicts() []Conflict {
	return g.table.findConflicts(process{name: g.name, Member: g.selfMember()}, time.Now())
}

// watchMembers logs conflicts and removes old processes until ctx ends.
func (g *Gossip) watchMembers(ctx context.Context) {
	for range backoff.Ticks(ctx, checkEvery) {
		g.table.removeExpired(time.Now())
		for _, c := range g.Conflicts() {
			g.warnConflict(c)
		}
	}
}

func (g *Gossip) warnConflict(c Conflict) {
	remedy := "two nodes have the same --node-id: give one of them another name and an empty data directory"
	if c.SameIncarnation {
		remedy = "two processes have copies of one data directory: stop one of them, and never start a node on a copied data directory"
	}
	g.config.Failing.Report(failing.Task{
		Name: "node_id", Subject: c.Node, Problem: "sees several live processes with one node id", Cure: remedy,
		Grace: time.Minute, Expiry: 10 * checkEvery, // a restarted node conflicts with its former process until gossip declares that dead
	}, fmt.Errorf("their gossip addresses are %v", c.Addrs))
	if _, ok := g.warn.Allow("conflict " + c.Node); !ok {
		return
	}
	g.config.Logger.Error("several live processes have the same node id; "+remedy, "name", c.Node, "addrs", c.Addrs)
}

// lingerMax is how long a process may still run after it has left.
const lingerMax = 30 * time.Second

// goodbyeAddrs returns the gossip addresses of the other processes that may run, by memberlist
// name. One that has just left may still lead, and must not hand over to this node.
func (t *processTable) goodbyeAddrs() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	addrs := make(map[string]string)
	for name, p := range t.processes {
		if p.Live() || p.Status == StatusLeft && time.Since(p.Since) < lingerMax {
			addrs[name] = p.GossipAddr
		}
	}
	return addrs
}
