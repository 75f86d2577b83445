package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/tables"
)

// State is the replicated state: live leases, end records, the newest events, mailboxes,
// and the indexes to find them. It has no lock. Methods that only read may run concurrently.
type State struct {
	core      core.State // what the topics share
	clusterID string
	origin    uint64 // see Origin; 0 stands for core.First
	skips     skips
	retention Retention  // as it was set, 0 for a default
	check     checkpoint // of the last Check
	unserved  bool       // restored, and no Serve since

	leases   lease.Table
	history  *history.Store
	locks    *lock.Table
	presence *presence.Table

	mail   *mail.Store
	policy *policy.Store
	tables *tables.Store
	topics []core.Topic // see initTopics

	replay replay
	entry  entryContext
	timer  timer

	cascadeStep int // see LimitCascade
}

// entryContext is what the commands of one entry share while it is applied.
type entryContext struct {
	proposer   string
	moment     lease.Moment
	wall       int64 // wall time for renewals; in a replay it differs from core.Wall
	wallBefore int64 // core.Wall before this entry
	replayed   bool  // the loaded state has the entry already, so only renewals have an effect
	unheard    bool  // nobody needs the results of beats
	inTxn      bool  // the command is a step of a Txn, so a Leave does not come from the holder
	holdsBegun int   // the number of holds that began
	events     []history.Event

	results []Result // memory to reuse, see Replica.Reuse
	beats   []BeatResult
}

// timer is informed when leases begin, are renewed and end. It knows the remaining time of a
// lease, on which the state machine itself must not depend.
type timer interface {
	Start(slot, ttl uint32)
	Renew(slot, ttl uint32)
	Stop(slot uint32)
	RemainingInEntry(slot uint32) int64
	NoteTakeover(slot uint32, holderLives bool)
	NoteRefusal(epoch uint64)
}

func newState() *State {
	s := &State{cascadeStep: cascadeStep}
	s.initTopics()
	s.history = history.New(&s.core, s.Leases(), s.Tables())
	s.leases.Init(&s.core, s.History())
	s.locks = lock.New(&s.core, s.Leases())
	s.presence = presence.New(&s.core, s.Leases(), leaseWriter{s})
	s.setRetention(Retention{})
	return s
}

// Revision returns the number of the last committed change, or a later one to which the state has jumped.
func (s *State) Revision() uint64 { return s.core.Revision }

// Index returns the Raft index of the last applied entry. After a load it is the index of
// the state DB, and does not change while older entries are replayed.
func (s *State) Index() uint64 { return s.core.Index }

// ClusterID returns the id of the cluster, "" before it was bootstrapped.
func (s *State) ClusterID() string { return s.clusterID }

// Now returns the cluster time in milliseconds, and the wall time of the last entry.
func (s *State) Now() (clusterMS uint64, wall int64) { return s.core.ClusterMS, s.core.Wall }

// LastWall returns the wall time of the last entry, in Unix milliseconds.
func (s *State) LastWall() int64 { return s.core.Wall }
