package backend

import (
	"fmt"
	"time"
)

// Status is the part of a node's state that every answer to a read names.
type Status struct {
	Leader string // node id, "" where none is known
	// Staleness is how old this replica's state may be: the time since a leader last
	// confirmed that the replica had everything.
	Staleness      time.Duration
	StalenessKnown bool
	// NeverCaughtUp is true until this replica has once had everything that a leader had
	// committed. Until then, a lease that it does not have may well be alive.
	NeverCaughtUp bool
	// Behind is true while the node cannot apply the entries of a leader that it reaches, or has no disk space for them.
	Behind bool
	// BelowRules is true while the replica's data is below core.MinServingRules. NeverCaughtUp is true then too.
	BelowRules bool
	// Ready is nil when the node is ready, and otherwise the reason why it is not.
	Ready error
	// Stuck is nil unless the node has stopped making progress and should be restarted.
	Stuck error
}

// QuietStalenessMS is how stale this node may be when a watch or a long poll reports that
// nothing has happened. Clients allow more with max_stale_ms.
const QuietStalenessMS = 5_000

// ErrNeverCaughtUp refuses reads of a replica that has never caught up with a leader: it
// might answer that nobody is alive. Clients then ask another node.
var ErrNeverCaughtUp = fmt.Errorf("%w: this node has not caught up with a leader yet; try another node", ErrTooStale)

// ErrBehind refuses what a node that is Behind cannot serve correctly.
var ErrBehind = fmt.Errorf("%w: this node cannot keep up with the leader, perhaps because its disk is full; try another node", ErrTooStale)

// errBelowRules refuses the clients of a node that is BelowRules.
var errBelowRules = fmt.Errorf("%w: this node serves no clients until the upgrade of its data is complete; try another node, and see its /readyz", ErrTooStale)

// CatchUpError returns the refusal of a node that has not caught up, with the cause if that is known.
func (s Status) CatchUpError() error {
	switch {
	case s.Behind:
		return ErrBehind
	case s.BelowRules:
		return errBelowRules
	}
	return ErrNeverCaughtUp
}

// maxDiscoveryStaleness is how old a replica may be that reports a service as empty. It is
// longer than a failover takes.
const maxDiscoveryStaleness = QuietStalenessMS * time.Millisecond

// CheckDiscovery returns an error that wraps ErrTooStale if an integration must refuse an
// answer from the local replica. empty is true if the answer says that nobody is alive.
// Take the Status before the view of the replica.
//
// A node that has never caught up refuses every answer. A node that has not caught up since
// its start, or not for maxDiscoveryStaleness, refuses only empty answers.
func (s Status) CheckDiscovery(empty bool) error {
	switch {
	case s.NeverCaughtUp, empty && !s.StalenessKnown:
		return s.CatchUpError()
	case empty && s.Staleness > maxDiscoveryStaleness:
		return fmt.Errorf("%w: no leader has confirmed this node's view for %v, so it may lack instances; try another node",
			ErrTooStale, s.Staleness.Round(time.Second))
	}
	return nil
}
