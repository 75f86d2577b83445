// Package lifecycle decides which warnings belong to an ordinary start, stop or rolling restart.
//
// Raft and memberlist log a peer that was stopped like one that has crashed. A Tracker knows the
// difference: that the peer has announced its stop, that this node has just started, or that it is
// handing over the leadership. The table in rules.go says which of these facts explain which
// message. The facts expire, so a node that stays away is reported after all.
package lifecycle

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
)

const (
	// startGrace is how long a node waits for the others to start before it warns.
	startGrace = 30 * time.Second
	// restartGrace is how long a peer may stay away after announcing its stop, keep restarting, or lag behind.
	restartGrace = time.Minute
	// settleGrace is how long Raft may take to reach a new process, or to finish a handover.
	settleGrace = 5 * time.Second
)

// Cluster is a node's view of all nodes. Its functions are called from any code that logs, so they
// must not block.
type Cluster struct {
	Members func() []gossip.Member
	Voters  func() []string // server ids
}

// Tracker knows what is under way on a node and its peers. Its methods are safe for concurrent use.
type Tracker struct {
	started   time.Time
	cluster   atomic.Pointer[Cluster]
	handover  atomic.Pointer[time.Time] // when this node last asked a peer to lead
	hadLeader atomic.Bool
	closing   atomic.Bool

	starts, catchUps streaks
}

// New returns the tracker of a node that starts now.
func New() *Tracker {
	t := &Tracker{started: time.Now()}
	t.Attach(Cluster{Members: func() []gossip.Member { return nil }, Voters: func() []string { return nil }})
	return t
}

// Attach lets the tracker see the other nodes.
func (t *Tracker) Attach(c Cluster) { t.cluster.Store(&c) }

// NoteLeader records that this node knows a leader.
func (t *Tracker) NoteLeader() { t.hadLeader.Store(true) }

// NoteHandover records that this node is asking a peer to lead.
func (t *Tracker) NoteHandover() { t.handover.Store(new(time.Now())) }

// NoteClosing records that this node is closing its ports.
func (t *Tracker) NoteClosing() { t.closing.Store(true) }

// A fact is something that the tracker may know, and that explains some messages.
type fact struct {
	reason string                             // for the log
	holds  func(t *Tracker, node string) bool // node is the result of peerOf
}

var (
	// A follower that cannot store entries never catches up.
	catchingUp = fact{"a follower is catching up", func(t *Tracker, node string) bool { return t.catchUps.isBrief(node) }}

	// Membership reports a node that stays outside.
	notJoined = fact{"this node has not joined yet", func(*Tracker, string) bool { return true }}

	justStarted = fact{"this node has just started", func(t *Tracker, _ string) bool { return t.isYoung() }}

	// Once a node has known a leader, the lack of one is trouble, however young the node is.
	awaitsFirstLeader = fact{"this node has just started", func(t *Tracker, _ string) bool {
		return t.isYoung() && !t.hadLeader.Load()
	}}

	closing = fact{"this node is stopping", func(t *Tracker, _ string) bool { return t.closing.Load() }}

	handingOver = fact{"this node is handing over the leadership", func(t *Tracker, _ string) bool {
		asked := t.handover.Load()
		return asked != nil && time.Since(*asked) < settleGrace
	}}

	peerLeft = fact{"the peer has announced its stop", (*Tracker).hasLeft}

	peerStarting = fact{"the peer is starting", func(t *Tracker, node string) bool {
		m, known := t.member(node)
		if !known {
			return node != "" && t.isYoung()
		}
		return startedRecently(m) && t.starts.isBrief(m.Node) // a crash loop keeps starting
	}}

	anyPeerStarting = fact{"a peer is starting", func(t *Tracker, _ string) bool {
		return slices.ContainsFunc(t.cluster.Load().Members(), startedRecently)
	}}

	anyPeerLeft = fact{"a peer has announced its stop", func(t *Tracker, _ string) bool {
		return slices.ContainsFunc(t.cluster.Load().Members(), leftRecently)
	}}

	majorityLeft = fact{"too many voters have announced their stop", func(t *Tracker, _ string) bool {
		voters := t.cluster.Load().Voters()
		staying := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return t.hasLeft(peer.NodeOf(id)) })
		return len(staying) < len(voters) && len(staying) <= len(voters)/2
	}}
)

func (t *Tracker) isYoung() bool { return time.Since(t.started) < startGrace }

func (t *Tracker) hasLeft(node string) bool {
	m, known := t.member(node)
	return known && leftRecently(m)
}

func leftRecently(m gossip.Member) bool {
	return !m.Self && m.Status == gossip.StatusLeft && time.Since(m.Since) < restartGrace
}

// startedRecently checks two times: Since alone would also explain the end of a partition, and Started
// is on the peer's clock.
func startedRecently(m gossip.Member) bool {
	return !m.Self && m.Status == gossip.StatusAlive &&
		time.Since(m.Since) < settleGrace && time.Since(time.UnixMilli(m.Started)).Abs() < startGrace
}

// member returns the node with this id or Raft address. An address may have passed from a node
// that is gone to a live one.
func (t *Tracker) member(node string) (found gossip.Member, ok bool) {
	for _, m := range t.cluster.Load().Members() {
		if (m.Node == node || m.RaftAddr == node) && !found.Live() {
			found, ok = m, true
		}
	}
	return found, ok
}
