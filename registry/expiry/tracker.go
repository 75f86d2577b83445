// Package expiry keeps the deadlines of one node, and decides on the leader which silent leases expire.
//
// A [Tracker] is no part of the replicated state. It counts time on a lease clock of its own, and
// reads the leases of its replica. Its decisions are plain values. Package registry makes commands
// of them, which take effect only through the log, and only if no renewal came first.
//
// The package reads no clock. Every mono is a reading of the monotonic clock: the time since the
// process started.
package expiry

import (
	"math"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry/internal/wheel"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
)

// The lease clock of a node.
const (
	// TickEvery is how often a node calls Tick.
	TickEvery = 20 * time.Millisecond
	// TickCap is the most by which one tick advances the lease clock, so that
	// time in which the process did not run does not count against clients. Rest raises it for one tick.
	TickCap = 120 * time.Millisecond
	// StallAfter is how late a tick has to be to count as a stall of this node.
	StallAfter = 400 * time.Millisecond
)

const (
	trustAfter = 3                 // ticks on time after a stall, before the next expiration
	trustLate  = 50                // late ticks that do as well, for a process that is never on time
	repeatMS   = 500               // until an expiration that was not applied is proposed again
	wheelMS    = 16                // lease-clock milliseconds of one tick of the wheel
	tickWork   = 30_000            // most leases that one Tick moves in a wheel
	dueWork    = 20_000            // most leases that one listOverdue checks
	longAgo    = math.MinInt64 / 4 // a time so long ago that it delays no expiration
	tickMS     = LeaseTime(TickEvery / time.Millisecond)
	chunkSize  = 1 << chunkBits // deadlines in a chunk
	chunkBits  = 8
)

// Tracker keeps the deadlines of one node. It knows for each lease when its TTL has passed, and
// when to check it next. All times are readings of this node's lease clock, without the commit
// stalls: the tracker counts only time in which the node could have received a renewal.
//
// A renewal writes the deadline and nothing else. The wheel holds for each lease a time
// before which it need not be checked. When that time comes, the lease is scheduled again
// for its current deadline or, on a serving leader, parked for ListOverdue. So to give a single
// lease more time, it is scheduled later, which takes no memory.
type Tracker struct {
	ClusterClock
	node string

	leases       *lease.Reader
	ends         lease.EndRecords
	declarations Declarations

	wheel     *wheel.Wheel
	locks     *wheel.Wheel // holds the contenders in place of wheel, so that no mass expiry delays a lock
	shares    expiryShares
	deadlines []*[chunkSize]LeaseTime   // by slot; in cluster time for a pinged lease
	pings     ordered.Set[pingDeadline] // pinged leases that are not in the wheel
	role      role
	pauses    pauses
	storm     storm
	commits   slowCommits
	protector protector
	present   LeaseTime // time of the entry that is being applied

	takeovers takeovers

	lastEntry LeaseTime // when the entry that set the cluster time was applied
	busyUntil LeaseTime // a check is scheduled shortly before this time, so Rest returns false until then
	behind    bool      // the last Tick has reached tickWork, so Rest returns false
}

// Contenders counts the holders and waiters of locks.
type Contenders interface {
	// ProtectableContenders returns how many contenders of a namespace lease.Tally counts as protectable.
	ProtectableContenders(ns string) int
}

// Declarations knows which ids are expected to be alive.
type Declarations interface {
	IsDeclared(ns, id string) bool
}

// Sources are the parts of the replicated state that a Tracker reads.
type Sources struct {
	Core         *core.State
	Leases       *lease.Reader
	Ends         lease.EndRecords
	Contenders   Contenders
	Declarations Declarations
}

// NewTracker returns the tracker of the node with that id, for a state without leases.
func NewTracker(node string, from Sources) *Tracker {
	return &Tracker{
		ClusterClock: ClusterClock{core: from.Core},
		node:         node,
		leases:       from.Leases,
		ends:         from.Ends,
		declarations: from.Declarations,

		wheel:     wheel.New(0),
		locks:     wheel.New(0),
		pings:     newPingDeadlines(),
		role:      role{since: longAgo},
		pauses:    newPauses(),
		storm:     newStorm(),
		protector: protector{core: from.Core, leases: from.Leases, contenders: from.Contenders},
		takeovers: newTakeovers(),
	}
}

// now returns the tracker's time at the last tick.
func (t *Tracker) now() LeaseTime { return t.pauses.withoutCommitStalls(t.clock.now) }

// Read returns the tracker's time at mono: the lease clock without the commit stalls.
func (t *Tracker) Read(mono time.Duration) LeaseTime {
	return t.pauses.withoutCommitStalls(t.clock.read(mono))
}
