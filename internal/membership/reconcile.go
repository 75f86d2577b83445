package membership

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore"
)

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

	arrivals   *arrivals
	attendance *attendance
	promote    func(context.Context, Action) error // Membership.promote

	lastRound time.Time
	silent    map[string]time.Duration
	deferred  map[string]time.Time // by server id: until when it is not changed
	catchUps  map[string]catchUp   // by server id
	stepDowns stepDowns            // kept while another node leads
}

// reset forgets the silence and the failed changes. It is called while this node does
// not lead, because they are out of date when it leads again.
func (r *reconciler) reset() {
	r.lastRound, r.silent, r.deferred, r.catchUps = time.Time{}, nil, nil, nil
}

// runRound carries out at most one action, and returns it.
func (r *reconciler) runRound(ctx context.Context, processes []gossip.Member, servers []raftstore.Server) (Action, error) {
	v := r.newView(processes, servers)
	r.updateSilence(&v)
	r.updateCatchUps(&v)
	action := Plan(v)
	if action.Verb == Nothing {
		return action, nil
	}
	if err := r.applyAction(ctx, v.ClusterID, action); err != nil {
		r.deferred[cmp.Or(action.To, action.ServerID)] = time.Now().Add(deferFor)
		return action, err
	}
	r.arrivals.size.Store(int64(v.sizeAfter(action)))
	if action.Verb == StepDown {
		r.stepDowns.record(time.Now())
		r.log.Warn("this node has handed over the leadership", "to", action.To, "why", action.Why)
	} else {
		r.log.Info("raft's configuration changed", "verb", action.Verb, "server", action.ServerID, "addr", action.Addr, "why", action.Why)
	}
	return action, nil
}

// newView collects what Plan has to know.
func (r *reconciler) newView(processes []gossip.Member, servers []raftstore.Server) View {
	removed, current := removedServers(r.config.Removals)
	self, attendance := r.config.Dir.Identity(), r.attendance.record()
	v := View{
		Self: self.ServerID(), ClusterID: self.ClusterID,
		Servers: servers, Processes: processes, Contacts: make(map[string]Contact, len(servers)), CannotReachLeader: make(map[string]bool),
		Committed: r.config.Store.Committed(), Removed: removed, RemovedIsStale: !current, Deferred: make(map[string]bool),
		AdmitsNoVoter:      r.config.admitsNoVoter(servers),
		RecentlyHandedOver: r.stepDowns.isRecent(time.Now()),
		Expect:             r.config.Expect, MaxVoters: r.config.MaxVoters, DeadNodeAfter: r.config.DeadNodeAfter,
		GrowAfter: r.config.GrowAfter, Waiting: r.arrivals.waiting(), Size: int(r.arrivals.size.Load()),
		Absent: attendance.Absent, Seats: attendance.Seats,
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
	maps.DeleteFunc(r.deferred, func(_ string, until time.Time) bool { return !now.Before(until) })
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

// updateCatchUps finds the non-voters that are behind.
func (r *reconciler) updateCatchUps(v *View) {
	catchUps := make(map[string]catchUp)
	v.Behind = make(map[string]bool)
	for _, s := range v.Servers {
		if c := r.catchUps[s.ID]; !s.Voter {
			c.round = r.config.Interval
			v.Behind[s.ID] = c.isBehind(v.Contacts[s.ID].Applied, v.Committed, time.Now())
			catchUps[s.ID] = c
		}
	}
	r.catchUps = catchUps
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
		return r.promote(ctx, a)
	case Demote:
		return store.DemoteVoter(a.ServerID)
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
