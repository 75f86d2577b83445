// Package pulse exchanges the leader's pulses and the followers' responses. From them the leader
// knows which servers reach it, and every node knows how stale its replica is at most, and whether
// its state differs from the majority's.
package pulse

import (
	"context"
	"log/slog"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry/expiry"
)

// Every is how often the leader sends its followers a pulse of 48 bytes.
const Every = 100 * time.Millisecond

// Store is a node's Raft log.
type Store interface {
	Term() uint64
	Applied() uint64
	Committed() uint64
}

// Terms tells in which term a node leads, and in which it serves; 0 if it does not.
type Terms interface {
	Leading() uint64
	Serving() uint64
	// Confirmed returns a time after which a quorum has followed the node in the term in which it serves.
	Confirmed() time.Time
}

// Space decides whether too few voters have free space. Pulses carry that to the followers.
type Space interface {
	CheckVoters(leading bool) (low bool)
	SetLeaderRefuses(low bool)
}

// Config configures a Monitor. All fields are required.
type Config struct {
	ServerID   string
	Interval   time.Duration // between two pulses
	Store      Store
	Terms      Terms
	Space      Space
	Voters     func() []string                    // server ids
	LastEntry  func() uint64                      // see registry.State.Index
	LastCheck  func() (index, digest uint64)      // see registry.Replica.LastCheck
	Send       func(payload []byte, at time.Time) // queues a pulse, which was made after at, for every follower
	OnDiverged func(index, own, majority uint64)  // this replica's digest differs from the majority's
	Logger     *slog.Logger
}

// Monitor sends pulses while its node leads, and responds to them while it follows.
type Monitor struct {
	cfg       Config
	contacts  contacts
	freshness freshness // of this node's replica
}

// New returns a Monitor. It sends nothing before Run.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg} }

// Run sends a pulse to every follower while this node leads. It begins before the
// node serves, since a server must respond to pulses before it is made a voter.
func (m *Monitor) Run(ctx context.Context) {
	for range backoff.Ticks(ctx, m.cfg.Interval) {
		term := m.cfg.Terms.Leading()
		spaceLow := m.cfg.Space.CheckVoters(term != 0)
		if term != 0 {
			m.send(term, spaceLow)
		}
	}
}

func (m *Monitor) send(term uint64, spaceLow bool) {
	began := time.Now()
	p := Message{Term: term, Committed: m.vouchedIndex(term)}
	p.N = m.contacts.nextPulse(term, p.Committed)
	if spaceLow {
		p.SpaceLow = 1
	}
	if index, own := m.cfg.LastCheck(); index != 0 {
		if digest, ok := m.contacts.majorityDigest(m.cfg.Voters(), m.cfg.ServerID, index, own); ok {
			p.CheckIndex, p.MajorityDigest = index, digest
			m.compareDigest(index, digest)
		}
	}
	m.cfg.Send(p.Pack(), began)
}

// vouchedIndex returns the commit index if it covers every write that was ever
// acknowledged, else 0. A leader does not know what its predecessor committed until an
// entry of its own term is committed, which is when it begins to serve. Without a quorum it
// may have a successor long before its own timeout ends.
func (m *Monitor) vouchedIndex(term uint64) uint64 {
	const mayMiss = 1 // the next pulse leaves 200 ms after the last response, and no follower votes sooner
	if m.cfg.Terms.Serving() != term || !m.quorumMissedAtMost(mayMiss) {
		return 0
	}
	return m.cfg.Store.Committed()
}

// HandleAck notes a follower's response to a pulse.
func (m *Monitor) HandleAck(from string, payload []byte) {
	var a pulseAck
	if err := a.unpack(payload); err != nil {
		m.cfg.Logger.Warn("malformed response to a pulse", "from", from, "error", err)
		return
	}
	m.contacts.noteAck(from, a)
}

// Handle handles a pulse that the leader sent after since, and returns the response.
func (m *Monitor) Handle(payload []byte, since time.Time) ([]byte, error) {
	var p Message
	if err := p.unpack(payload); err != nil {
		return nil, err
	}
	if p.Term < m.cfg.Store.Term() {
		return nil, nil // from a leader that was replaced
	}
	if p.Committed > 0 && !since.IsZero() {
		m.freshness.noteCommit(since, p.Committed)
	}
	m.cfg.Space.SetLeaderRefuses(p.SpaceLow != 0)
	ack := pulseAck{N: p.N, Term: p.Term, Applied: m.cfg.Store.Applied()}
	m.freshness.clockLag(ack.Applied, m.cfg.LastEntry()) // without regular calls, ClockLag would overstate the lag
	ack.CheckIndex, ack.Digest = m.cfg.LastCheck()
	m.compareDigest(p.CheckIndex, p.MajorityDigest)
	return ack.pack(), nil
}

// compareDigest calls OnDiverged if this node's state at that entry differed from the majority's.
func (m *Monitor) compareDigest(index, majority uint64) {
	if index == 0 {
		return
	}
	if own, digest := m.cfg.LastCheck(); own == index && digest != majority {
		m.cfg.OnDiverged(index, digest, majority)
	}
}

// Contact returns a server's last response in the newest term that this node has led.
func (m *Monitor) Contact(server string) (Contact, bool) {
	m.contacts.enterTerm(m.cfg.Terms.Leading())
	return m.contacts.lastContact(server)
}

// IsSilent reports whether a server has missed more than that many pulses in a row.
func (m *Monitor) IsSilent(server string, pulses uint64) bool {
	m.contacts.enterTerm(m.cfg.Terms.Leading())
	return m.contacts.isSilent(server, pulses)
}

// ReachedByQuorum reports whether a majority of the voters can forward renewals to this leader.
// Raft's commits do not show that, because they use only connections that the leader opens.
func (m *Monitor) ReachedByQuorum() bool {
	const mayMiss = uint64(expiry.StallAfter/Every) - 1 // the next pulse leaves StallAfter after the last one with a response
	return m.quorumMissedAtMost(mayMiss)
}

func (m *Monitor) quorumMissedAtMost(pulses uint64) bool {
	voters, reaching := m.cfg.Voters(), 0
	for _, v := range voters {
		if v == m.cfg.ServerID || !m.IsSilent(v, pulses) {
			reaching++
		}
	}
	return reaching > len(voters)/2
}

// NoteOwnFreshness records on a leader what pulses record on its followers, so that it knows
// the age of its replica after it is deposed.
func (m *Monitor) NoteOwnFreshness() {
	if since, ok := m.quorumSince(); ok {
		m.freshness.noteCommit(since, m.cfg.Store.Committed())
	}
}

// Staleness returns how old this replica is at most: on the leader the time since a quorum
// responded to it, on a follower the age of the last pulse with which it has caught up.
func (m *Monitor) Staleness() (time.Duration, bool) {
	if since, ok := m.quorumSince(); ok {
		return max(0, time.Since(since)), true
	}
	return m.freshness.staleness(m.cfg.Store.Applied())
}

// maxBacklog is how long a node may lack an entry that its leader has announced. A follower may need five
// writes to catch up, and the slowest disks that rollcall supports take 1.5 s for each.
const maxBacklog = 10 * time.Second

// IsBehind reports whether this node reaches a leader, but has not applied what that committed maxBacklog ago.
func (m *Monitor) IsBehind() bool {
	return m.cfg.Terms.Leading() == 0 && m.freshness.backlog(m.cfg.Store.Applied()) > maxBacklog
}

// ClockLag returns by how much this replica's estimates of the time may be late. They count from when it
// applied its newest entry, which after a restart or a partition is long after the commit.
func (m *Monitor) ClockLag() time.Duration {
	if m.cfg.Terms.Serving() != 0 {
		return 0
	}
	return m.freshness.clockLag(m.cfg.Store.Applied(), m.cfg.LastEntry())
}

// quorumSince returns when a quorum last followed this node, if it serves.
func (m *Monitor) quorumSince() (time.Time, bool) {
	if m.cfg.Terms.Serving() == 0 {
		return time.Time{}, false
	}

	confirmed := m.cfg.Terms.Confirmed()
	if since, ok := m.contacts.quorumSince(m.cfg.Voters(), m.cfg.ServerID); ok && since.After(confirmed) {
		return since, true
	}
	return confirmed, true
}
