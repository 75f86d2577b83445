package membership

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/backoff"
	"github.com/rollcall/rollcall/raftstore"
)

// View is all that Plan knows: the state of the cluster as the leader sees it.
type View struct {
	Self              string // server id of the leader
	ClusterID         string
	Servers           []raftstore.Server // Raft's configuration
	Processes         []gossip.Member    // all processes that gossip knows
	Contacts          map[string]Contact // by server id; only servers that have sent a message since this node leads
	Committed         uint64             // highest committed index
	CannotReachLeader map[string]bool    // by server id, see Config.CannotReachLeader

	// Silent is how long a server has been neither live in gossip nor in contact, by
	// server id.
	Silent map[string]time.Duration
	// Removed are the ids of the servers that the operator removed.
	Removed map[string]bool
	// Deferred are the ids of the servers for which a change has just failed.
	Deferred map[string]bool
	// RecentlyHandedOver says that this leader handed over a short time ago, and leads
	// again.
	RecentlyHandedOver bool

	Expect        int
	MaxVoters     int
	DeadNodeAfter time.Duration
}

// Verb is the kind of an Action.
type Verb string

// The actions of a leader.
const (
	Nothing   Verb = ""
	Add       Verb = "add"       // add a node as a non-voter
	Promote   Verb = "promote"   // make a non-voter a voter
	Readdress Verb = "readdress" // change the address of a server
	Remove    Verb = "remove"
	StepDown  Verb = "step-down" // hand over the leadership
)

// Action is one change of Raft's configuration, or a change of the leader.
type Action struct {
	Verb       Verb
	ServerID   string
	Addr       string // new host:port; for Add, Promote and Readdress
	From       string // old host:port; for Readdress
	Voter      bool   // for Readdress: whether the server is a voter, which does not change
	Unverified bool   // for Readdress: do not check that the server answers at Addr
	To         string // for StepDown: server id of the next leader
	Why        string
}

// replaceAfter is how long a server must be silent before it is replaced by a process
// with the same node name and another data directory.
const replaceAfter = 5 * time.Second

// Plan decides what to change next; only one thing at a time. It is a pure function of
// the view.
func Plan(v View) Action {
	for _, rule := range []func(*View) Action{planDisk, planUnreached, planReplace, planEdge, planAddress, planAdd, planPromote, planDead} {
		if action := rule(&v); action.Verb != Nothing && !v.Deferred[action.ServerID] {
			return action
		}
	}
	return Action{}
}

// currentProcess returns the current process of a server.
func (v *View) currentProcess(id string) (gossip.Member, bool) {
	p, known := currentProcesses(v.Processes, serverID)[id]
	return p, known
}

func (v *View) isLive(id string) bool {
	p, known := v.currentProcess(id)
	return known && p.Live()
}

func (v *View) hasLeft(id string) bool {
	p, known := v.currentProcess(id)
	return known && p.Status == gossip.StatusLeft
}

// newcomers returns the live processes that may be added: they belong to this cluster
// or to none, and the operator has not removed them. They are sorted by name.
func (v *View) newcomers() []gossip.Member {
	var list []gossip.Member
	for id, p := range currentProcesses(v.Processes, serverID) {
		ours := p.ClusterID == "" || p.ClusterID == v.ClusterID
		if p.Live() && ours && p.RaftAddr != "" && findServer(v.Servers, id) == nil && !v.Removed[id] && !v.Deferred[id] {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b gossip.Member) int {
		return compareNames(a.Node, a.Incarnation, b.Node, b.Incarnation)
	})
	return list
}

// otherIncarnation returns the server that belongs to the same node as p but has
// another incarnation; nil if there is none.
func (v *View) otherIncarnation(p gossip.Member) *raftstore.Server {
	i := slices.IndexFunc(v.Servers, func(s raftstore.Server) bool {
		return nodeName(s.ID) == p.Node && s.ID != serverID(p)
	})
	if i < 0 {
		return nil
	}
	return &v.Servers[i]
}

// planReplace removes a server whose node has returned with an empty data directory.
// Without its old votes the node must be another server.
func planReplace(v *View) Action {
	for _, p := range v.newcomers() {
		old := v.otherIncarnation(p)
		if old == nil || v.Deferred[old.ID] || v.Silent[old.ID] < replaceAfter || (old.Voter && !v.quorumWithout(old.ID)) {
			continue
		}
		return Action{Verb: Remove, ServerID: old.ID, Why: "its node is back as " + serverID(p)}
	}
	return Action{}
}

// planEdge takes the vote from a node that was restarted as an edge. It removes the
// server, and planAdd adds it again as a non-voter.
func planEdge(v *View) Action {
	for _, s := range v.Servers {
		p, known := v.currentProcess(s.ID)
		switch {
		case !s.Voter || !known || !p.Live() || p.Role != roleEdge || v.Deferred[s.ID] || !v.quorumWithout(s.ID):
		case s.ID == v.Self:
			return v.planStepDown(anyDisk, "it is an edge now")
		default:
			return Action{Verb: Remove, ServerID: s.ID, Why: "it is an edge now"}
		}
	}
	return Action{}
}

// planAddress changes the address of servers that have moved.
func planAddress(v *View) Action {
	for _, s := range v.Servers {
		p, known := v.currentProcess(s.ID)
		if !known || !p.Live() || p.RaftAddr == "" || p.RaftAddr == s.Addr || v.Deferred[s.ID] {
			continue
		}
		if holder := v.serverAt(p.RaftAddr, s.ID); holder != nil {
			if v.answersAt(holder.ID, p.RaftAddr) {
				continue // another server answers there, so p's address is wrong
			}
			return freeAddress(*holder, s.ID)
		}
		return Action{Verb: Readdress, ServerID: s.ID, Addr: p.RaftAddr, From: s.Addr, Voter: s.Voter, Why: "it moved"}
	}
	return Action{}
}

// serverAt returns another server with that address in Raft's configuration; nil if
// there is none. Raft does not accept the same address twice.
func (v *View) serverAt(addr, id string) *raftstore.Server {
	i := slices.IndexFunc(v.Servers, func(s raftstore.Server) bool { return s.Addr == addr && s.ID != id })
	if i < 0 {
		return nil
	}
	return &v.Servers[i]
}

// answersAt says whether the server is in contact and announces that address itself.
func (v *View) answersAt(id, addr string) bool {
	p, known := v.currentProcess(id)
	return known && p.Live() && p.RaftAddr == addr && v.inContact(id)
}

// freeAddress gives a server that has gone an address that no host can have (RFC 2606),
// so that another server can get its old one. If the server returns, Raft still reaches
// it, because its transport uses the address book.
func freeAddress(s raftstore.Server, by string) Action {
	addr := strings.Replace(s.ID, "/", ".", 1) + ".invalid:0"
	return Action{Verb: Readdress, ServerID: s.ID, Addr: addr, From: s.Addr, Voter: s.Voter, Unverified: true, Why: by + " has its address now"}
}

// planAdd adds live nodes as non-voters. It adds only one incarnation of a node.
func planAdd(v *View) Action {
	for _, p := range v.newcomers() {
		if v.otherIncarnation(p) != nil || v.hasRival(p) {
			continue
		}
		if holder := v.serverAt(p.RaftAddr, serverID(p)); holder != nil {
			if v.isLive(holder.ID) && v.inContact(holder.ID) {
				continue // another server answers there, so p's address is wrong
			}
			return freeAddress(*holder, serverID(p))
		}
		return Action{Verb: Add, ServerID: serverID(p), Addr: p.RaftAddr, Why: "it is live"}
	}
	return Action{}
}

// hasRival says whether another live process has the same node name. The two processes
// decide which of them stays, see nameGuard.
func (v *View) hasRival(p gossip.Member) bool {
	return slices.ContainsFunc(v.Processes, func(other gossip.Member) bool {
		return other.Live() && other.Node == p.Node && other.Incarnation != p.Incarnation
	})
}

// planPromote makes a non-voter that has caught up a voter, if one more is wanted.
func planPromote(v *View) Action {
	var ready []raftstore.Server
	for _, s := range v.Servers {
		p, known := v.currentProcess(s.ID)
		if !s.Voter && known && p.Live() && p.Role != roleEdge && v.caughtUp(s.ID) && !v.Deferred[s.ID] {
			ready = append(ready, s)
		}
	}
	voters := v.countLiveVoters()
	if len(ready) == 0 || voters >= Voters(voters+len(ready), v.Expect, v.MaxVoters) {
		return Action{}
	}
	if countVoters(v.Servers) == 1 && len(ready) == 1 && v.Expect != 2 {
		return Action{} // a second voter without a third only doubles the risk, as after a recovery
	}
	first := slices.MinFunc(ready, func(a, b raftstore.Server) int { return strings.Compare(a.ID, b.ID) })
	return Action{Verb: Promote, ServerID: first.ID, Addr: first.Addr, Why: "it has caught up"}
}

// planDead removes servers that have been silent for too long. It never leaves fewer
// voters than the cluster was told to expect: the cluster would no longer be ready, and
// two voters tolerate no more failures than three with a dead one.
//
// A voter that was stopped gracefully is likely to return, so it stays until the cluster has
// a voter too many, as it does after planPromote has replaced it.
func planDead(v *View) Action {
	count := countVoters(v.Servers)
	surplus := count > Voters(count, v.Expect, v.MaxVoters)
	for _, s := range v.Servers {
		if s.ID == v.Self || !v.isDead(s.ID) || v.Deferred[s.ID] {
			continue
		}
		if !s.Voter || count > v.Expect && (surplus || !v.hasLeft(s.ID)) && v.quorumWithout(s.ID) {
			return Action{Verb: Remove, ServerID: s.ID, Why: fmt.Sprintf("it was silent for %v", v.Silent[s.ID].Round(time.Second))}
		}
	}
	return Action{}
}

// Voters returns how many voters are wanted if candidates nodes could vote. Up to
// expect all of them are, because the cluster does not serve with fewer. Beyond that it
// is the greatest of 1, 3 and 5 that is at most candidates and at most limit. An even
// number of voters would need a larger quorum and tolerate no more failures, so one
// node stays a non-voter until another one joins.
func Voters(candidates, expect, limit int) int {
	odd := min(candidates, max(limit, expect))
	if odd%2 == 0 {
		odd--
	}
	return max(odd, min(candidates, expect))
}

// findServer returns the server with that id, or nil.
func findServer(servers []raftstore.Server, id string) *raftstore.Server {
	for i := range servers {
		if servers[i].ID == id {
			return &servers[i]
		}
	}
	return nil
}

const (
	// contactFresh is how old the last message of a server may be if the server counts
	// as in contact.
	contactFresh = 3 * time.Second
	// lagMax is how many entries a server may lag behind and still count as caught up:
	// as many as half a second of full load.
	lagMax = 2048
)

// inContact says whether the leader has received a message from the server lately. For
// the leader itself it is always true.
func (v *View) inContact(id string) bool {
	contact, known := v.Contacts[id]
	return id == v.Self || known && contact.Age <= contactFresh
}

// caughtUp says whether a server is in contact and lags by at most lagMax entries.
func (v *View) caughtUp(id string) bool {
	return v.inContact(id) && v.Contacts[id].Applied+lagMax >= v.Committed
}

// quorumWithout says whether a healthy majority remains if the server is removed.
func (v *View) quorumWithout(id string) bool {
	voters, healthy := 0, 0
	for _, s := range v.Servers {
		if !s.Voter || s.ID == id {
			continue
		}
		voters++
		if v.inContact(s.ID) && !v.hasLeft(s.ID) {
			healthy++
		}
	}
	return healthy > voters/2
}

// isDead says whether a server has been silent for DeadNodeAfter, however it stopped.
func (v *View) isDead(id string) bool { return v.Silent[id] >= v.DeadNodeAfter }

func countVoters(servers []raftstore.Server) int {
	n := 0
	for _, s := range servers {
		if s.Voter {
			n++
		}
	}
	return n
}

// countLiveVoters returns the number of voters that are not dead.
func (v *View) countLiveVoters() int {
	n := 0
	for _, s := range v.Servers {
		if s.Voter && !v.isDead(s.ID) {
			n++
		}
	}
	return n
}

const (
	// deferFor is how long a server is not changed again after a change has failed, so
	// that one unreachable node does not delay the others.
	deferFor = 3 * time.Second
	// readdressPause is the time in which Raft notices that a connection was closed.
	readdressPause = 200 * time.Millisecond
	// roundSilenceMax limits how much silence is counted in one round. If this process
	// was stopped for longer, that does not mean that another one is dead.
	roundSilenceMax = 5 * time.Second
)

// reconciler carries out the actions of Plan while this node leads. Only the goroutine
// of Run may use it.
type reconciler struct {
	config *Config
	log    *slog.Logger

	lastRound time.Time
	silent    map[string]time.Duration
	deferred  map[string]time.Time // by server id: until when it is not changed
	stepDowns stepDowns            // kept while another node leads
}

// reset forgets the silence and the failed changes. It is called while this node does
// not lead, because they are out of date when it leads again.
func (r *reconciler) reset() {
	r.lastRound, r.silent, r.deferred = time.Time{}, nil, nil
}

// runRound carries out at most one action, and returns it.
func (r *reconciler) runRound(ctx context.Context, processes []gossip.Member, servers []raftstore.Server, removed map[string]bool) (Action, error) {
	v := r.newView(processes, servers, removed)
	r.updateSilence(&v)
	action := Plan(v)
	if action.Verb == Nothing {
		return action, nil
	}
	if err := r.applyAction(ctx, v.ClusterID, action); err != nil {
		r.deferred[cmp.Or(action.To, action.ServerID)] = time.Now().Add(deferFor)
		return action, err
	}
	if action.Verb == StepDown {
		r.stepDowns.record(time.Now())
		r.log.Warn("this node has handed over the leadership", "to", action.To, "why", action.Why)
	} else {
		r.log.Info("raft's configuration changed", "verb", action.Verb, "server", action.ServerID, "addr", action.Addr, "why", action.Why)
	}
	return action, nil
}

// newView collects what Plan has to know.
func (r *reconciler) newView(processes []gossip.Member, servers []raftstore.Server, removed map[string]bool) View {
	self := r.config.Dir.Identity()
	v := View{
		Self: self.ServerID(), ClusterID: self.ClusterID,
		Servers: servers, Processes: processes, Contacts: make(map[string]Contact, len(servers)), CannotReachLeader: make(map[string]bool),
		Committed: r.config.Store.Committed(), Removed: removed, Deferred: make(map[string]bool),
		RecentlyHandedOver: r.stepDowns.isRecent(time.Now()),
		Expect:             r.config.Expect, MaxVoters: r.config.MaxVoters, DeadNodeAfter: r.config.DeadNodeAfter,
	}
	for _, s := range servers {
		v.CannotReachLeader[s.ID] = r.config.CannotReachLeader(s.ID)
		if contact, known := r.config.Contact(s.ID); known {
			v.Contacts[s.ID] = contact
		}
	}
	r.expireDeferred()
	for id := range r.deferred {
		v.Deferred[id] = true
	}
	return v
}

// expireDeferred forgets servers that may be changed again.
func (r *reconciler) expireDeferred() {
	if r.deferred == nil {
		r.deferred = make(map[string]time.Time)
	}
	now := time.Now()
	for id, until := range r.deferred {
		if !now.Before(until) {
			delete(r.deferred, id)
		}
	}
}

// updateSilence adds the time since the last round to the silence of servers that are
// neither live in gossip nor in contact.
func (r *reconciler) updateSilence(v *View) {
	now := time.Now()
	elapsed := time.Duration(0)
	if !r.lastRound.IsZero() {
		elapsed = min(now.Sub(r.lastRound), roundSilenceMax)
	}
	r.lastRound = now
	silent := make(map[string]time.Duration)
	for _, s := range v.Servers {
		if !v.isLive(s.ID) && !v.inContact(s.ID) {
			silent[s.ID] = r.silent[s.ID] + elapsed
		}
	}
	r.silent, v.Silent = silent, silent
}

// applyAction carries out an action. A new server must first prove that it answers at
// its address.
func (r *reconciler) applyAction(ctx context.Context, clusterID string, a Action) error {
	store := r.config.Store
	switch a.Verb {
	case Add:
		if err := r.adoptServer(ctx, clusterID, a); err != nil {
			return err
		}
		return store.AddNonvoter(a.ServerID, a.Addr)
	case Promote:
		return store.AddVoter(a.ServerID, a.Addr)
	case Readdress:
		return r.changeAddress(ctx, clusterID, a)
	case Remove:
		return store.Remove(a.ServerID)
	case StepDown:
		return store.Transfer(a.To)
	}
	return nil
}

// changeAddress changes the address of a server. Before and after that it makes a
// change without effect, because Raft reads the server in some places without the lock
// under which it writes the address (raft 1.8.0, replication.go:647 and 660). The first
// additional entry makes the old connection fail. With the second one, the goroutine
// that sends entries has certainly seen the new address.
func (r *reconciler) changeAddress(ctx context.Context, clusterID string, a Action) error {
	if !a.Unverified && a.ServerID != r.config.Dir.Identity().ServerID() {
		if err := r.adoptServer(ctx, clusterID, a); err != nil {
			return err
		}
	}
	change := r.config.Store.AddNonvoter
	if a.Voter {
		change = r.config.Store.AddVoter
	}
	for _, addr := range []string{a.From, a.Addr} {
		if err := change(a.ServerID, addr); err != nil {
			return err
		}
		backoff.Sleep(ctx, readdressPause)
	}
	return change(a.ServerID, a.Addr)
}

// adoptServer verifies that the expected server answers at its address, and makes it a
// member of the cluster.
func (r *reconciler) adoptServer(ctx context.Context, clusterID string, a Action) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return r.config.Peers.Call(ctx, a.Addr, a.ServerID, methodAdopt, adoptRequest{ClusterID: clusterID}, nil)
}
