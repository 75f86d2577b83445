package membership

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// arrivals remembers since when each process runs without a vote. Every node does so, and a
// change of leader therefore restarts no wait. The zero value is ready.
type arrivals struct {
	mu    sync.Mutex
	since map[string]arrival // by server id
	// bootstrapping lasts from when this node is the only voter until there are as many as expected.
	bootstrapping bool
	size          atomic.Int64 // View.Size
}

type arrival struct {
	started int64 // tells the processes of one server apart
	at      time.Time
}

// update notes new processes, and forgets the voters and those that gossip has forgotten. A
// process that arrives during the bootstrap replaces nobody, so it need not wait for GrowAfter.
func (a *arrivals) update(c *Config, processes []gossip.Member, servers []raftstore.Server) {
	voters, self := countVoters(servers), c.Dir.Identity().ServerID()
	if voters%2 == 1 {
		a.size.Store(int64(voters))
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bootstrapping = voters < c.Expect && (a.bootstrapping || voters == 1 && isVoter(servers, self))
	since := make(map[string]arrival)
	for id, p := range currentProcesses(processes, serverID) {
		known, ok := a.since[id]
		switch {
		case isVoter(servers, id):
		case a.bootstrapping:
			since[id] = arrival{p.Started, time.Now().Add(-c.GrowAfter)}
		case ok && known.started == p.Started:
			since[id] = known
		default:
			since[id] = arrival{p.Started, time.Now()}
		}
	}
	a.since = since
}

// waiting returns View.Waiting.
func (a *arrivals) waiting() map[string]time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, waiting := time.Now(), make(map[string]time.Duration, len(a.since))
	for id, known := range a.since {
		waiting[id] = now.Sub(known.at)
	}
	return waiting
}

// catchUpMax is how old the state of a spare may be when it gets a vote.
const catchUpMax = 5 * time.Second

// catchUp follows the progress of one non-voter. Its distance in entries would say too little:
// a few entries or one snapshot may hold the whole state.
type catchUp struct {
	goal    uint64 // the commit index at goalSet; 0 while the leader knows none
	goalSet time.Time
	reached time.Time     // the server has all that was committed at that time
	round   time.Duration // between two calls of isBehind
}

// isBehind says whether the server may lack what was committed catchUpMax ago, or two rounds
// ago if that is longer: a goal can be found reached only in the next round.
func (c *catchUp) isBehind(applied, committed uint64, now time.Time) bool {
	if c.goal != 0 && applied >= c.goal {
		c.reached, c.goal = c.goalSet, 0
	}
	if c.goal == 0 {
		c.goal, c.goalSet = committed, now
	}
	if committed != 0 && applied >= committed {
		c.reached = now
	}
	return now.Sub(c.reached) > max(catchUpMax, 2*c.round)
}

// NeedsVote says whether the cluster waits for the vote of this node, which is one of the
// servers. It needs the votes of two nodes by which it grows, and the vote of a node that replaces
// a voter, until that voter has lost its own. Such a node should not count as ready: the cluster
// may not survive the stop of another node.
func (m *Membership) NeedsVote(servers []raftstore.Server) bool {
	if m.config.Edge {
		return false
	}
	v := View{
		ClusterID: m.config.Dir.Identity().ClusterID, Servers: servers, Processes: m.config.Gossip.Processes(),
		Waiting: m.arrivals.waiting(), Size: int(m.arrivals.size.Load()), Expect: m.config.Expect, MaxVoters: m.config.MaxVoters,
		GrowAfter: m.config.GrowAfter - pairWindow, // a growth that is about to begin counts
		Contacts:  make(map[string]Contact),
		Seats:     m.attendance.record().Seats,
	}
	v.Processes = slices.DeleteFunc(v.Processes, func(p gossip.Member) bool { return findServer(servers, serverID(p)) == nil })
	voters := 0
	for _, s := range servers {
		if s.Voter && v.isLive(s.ID) {
			v.Contacts[s.ID] = Contact{}
			voters++
		}
	}
	self, complete := m.config.Dir.Identity().ServerID(), voters == countVoters(servers)
	if isVoter(servers, self) {
		return v.hasSurplus() && !complete
	}
	if complete && voters == minVoters && v.Waiting[self] >= pairTimeout {
		v.Processes = nil // stop counting on a growth: its second node may never be ready
	}
	// Only the leader knows whether a fourth voter is a surplus, or the first half of a growth.
	return !m.votersResponded.Load() || v.hasSurplus() || Voters(voters+len(v.spares()), 1, v.voterLimit()) > voters
}

// awaitVoters sets votersResponded as soon as this node, as a spare, has reached so many voters
// that one more may stop. Gossip takes seconds to miss a voter that was killed just before this
// node started.
func (m *Membership) awaitVoters(ctx context.Context) {
	for !m.config.Edge && backoff.AwaitTick(ctx, m.config.Interval) {
		servers, err := m.config.Store.Servers()
		if self := findServer(servers, m.config.Dir.Identity().ServerID()); err != nil || self == nil || self.Voter {
			continue
		}
		if voters := countVoters(servers); m.reachesVoters(ctx, servers, min(voters, voters/2+2)) {
			m.votersResponded.Store(true)
			return
		}
	}
}

// reachesVoters says whether at least need voters respond to a call.
func (m *Membership) reachesVoters(ctx context.Context, servers []raftstore.Server, need int) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var (
		calls   sync.WaitGroup
		reached atomic.Int64
	)
	for _, s := range servers {
		if addr, known := m.config.Book.Addr(s.ID); s.Voter && known {
			calls.Go(func() {
				if wasReached(m.config.Peers.Call(ctx, addr, s.ID, methodGossipAddr, nil, nil)) && reached.Add(1) >= int64(need) {
					cancel()
				}
			})
		}
	}
	calls.Wait()
	return reached.Load() >= int64(need)
}

// wasReached says whether a call has reached its server, which may not know the method.
func wasReached(err error) bool { return err == nil || errors.As(err, new(*peer.RemoteError)) }
