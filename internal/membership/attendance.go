package membership

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

const methodAttendance = "attendance"

// attendance remembers which servers have a seat, and for how long each voter has been absent. Every
// node does so, and asks the voters when it starts. So neither a change of leader nor a rolling restart
// restarts a wait.
//
// All of it is a hint. It decides when a vote moves, while Raft alone decides who has one.
type attendance struct {
	config *Config

	// Only update uses these.
	lastRound time.Time
	stored    []string // the seats in the data directory

	mu    sync.Mutex
	known attendanceRecord // its members are replaced, never changed
}

// attendanceRecord is also the response to methodAttendance.
type attendanceRecord struct {
	Seats  []string                 `json:"seats,omitempty"`     // see View.nextSeats
	Absent map[string]time.Duration `json:"absent_ns,omitempty"` // see View.Absent
}

// openAttendance reads the stored seats. If that fails, the node relies on the voters for them.
func openAttendance(c *Config) *attendance {
	seats, err := c.Dir.Seats()
	if err != nil {
		c.Logger.Warn("cannot read which nodes have been voters, so this node asks the others", "error", err)
	}
	return &attendance{config: c, stored: seats, known: attendanceRecord{Seats: seats}}
}

func (a *attendance) record() attendanceRecord {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.known
}

// update follows Raft's configuration and the absent voters, and stores the seats if they have changed.
func (a *attendance) update(processes []gossip.Member, servers []raftstore.Server) error {
	if len(servers) == 0 {
		return nil
	}
	v := View{Servers: servers, Processes: processes, Expect: a.config.Expect}
	absent, elapsed := a.findAbsent(&v), a.countRound()

	a.mu.Lock()
	v.Seats = a.known.Seats
	next := attendanceRecord{Seats: v.nextSeats(), Absent: make(map[string]time.Duration, len(absent))}
	for _, id := range absent {
		next.Absent[id] = a.known.Absent[id] + elapsed
	}
	a.known = next
	a.mu.Unlock()

	if slices.Equal(next.Seats, a.stored) {
		return nil
	}
	if err := a.config.Dir.SetSeats(next.Seats); err != nil {
		return err
	}
	a.stored = next.Seats
	return nil
}

// findAbsent returns the voters that are neither live in gossip nor in contact with this node as their leader.
func (a *attendance) findAbsent(v *View) (ids []string) {
	for _, s := range v.Servers {
		if !s.Voter || v.isLive(s.ID) {
			continue
		}
		if contact, heard := a.config.Contact(s.ID); !heard || contact.Age > contactFresh {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// countRound returns how much of the time since its last call counts as absence. None does without a
// leader, because this node may be the one that is cut off.
func (a *attendance) countRound() time.Duration {
	last := a.lastRound
	a.lastRound = time.Now()

	if leader, _ := a.config.Store.Leader(); leader == "" || last.IsZero() {
		return 0
	}
	return min(a.lastRound.Sub(last), roundSilenceMax)
}

func (a *attendance) handleCall(context.Context, peer.Identity, []byte) (any, error) {
	return a.record(), nil
}

// recall learns what the voters have seen before this process started. It returns once it has reached one.
func (a *attendance) recall(ctx context.Context) {
	self := a.config.Dir.Identity().ServerID()
	for !a.config.Edge && backoff.AwaitTick(ctx, a.config.Interval) {
		servers, err := a.config.Store.Servers()
		if err != nil || findServer(servers, self) == nil {
			continue
		}
		if len(servers) <= minVoters || a.askVoters(ctx, servers) {
			return
		}
	}
}

func (a *attendance) askVoters(ctx context.Context, servers []raftstore.Server) (reachedOne bool) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	var (
		calls   sync.WaitGroup
		reached atomic.Bool
	)
	for _, s := range servers {
		addr, known := a.config.Book.Addr(s.ID)
		if !s.Voter || !known || s.ID == a.config.Dir.Identity().ServerID() {
			continue
		}
		calls.Go(func() {
			var theirs attendanceRecord
			if wasReached(a.config.Peers.Call(ctx, addr, s.ID, methodAttendance, nil, &theirs)) {
				a.merge(theirs)
				reached.Store(true)
			}
		})
	}
	calls.Wait()
	return reached.Load()
}

// merge adds the record of another node. The next update drops what this node knows to be outdated.
func (a *attendance) merge(theirs attendanceRecord) {
	a.mu.Lock()
	defer a.mu.Unlock()

	absent := make(map[string]time.Duration)
	maps.Copy(absent, a.known.Absent)
	for id, d := range theirs.Absent {
		absent[id] = max(absent[id], d)
	}
	a.known = attendanceRecord{Seats: slices.Concat(a.known.Seats, theirs.Seats), Absent: absent}
}

// Demoted returns the ids of the servers that have a seat and no vote. An operator misses them as much as voters.
func (m *Membership) Demoted(servers []raftstore.Server) []string {
	v := View{Servers: servers, Seats: m.attendance.record().Seats}
	return v.demoted()
}
