package membership

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
)

// This file models hashicorp/raft with the corrections of raftstore:
//
//   - A node goes by the last configuration in its log, committed or not, in elections and for commits.
//   - Only a voter of that configuration campaigns. Every node that can write votes for a candidate whose
//     log is not behind its own, whether or not it knows either of them as a voter (Gate.knownVoter).
//   - An election is one step, because a candidate without a majority of pre-votes changes nothing.
//   - A leader appends an empty entry first, and changes the configuration only when all is committed.
//   - A handover chooses a voter, and its request arrives at any later step of that leader. The successor campaigns
//     if it is a voter by its own log (Gate.takeOverLocked).
//   - A non-voter gets such entries only after their commit (election.Elector.HoldForNonvoter).
//
// Other entries are left out. They only decide which of several voters with the same term and
// configuration wins, and the model tries each.

// slot is the number of a server, from 1 on.
type slot uint8

const (
	nobody  slot = 0
	emptied slot = 8 // the lost node, when it has returned with an empty disk
	slots        = emptied + 1
)

type slotSet uint16

func setOf(i slot) slotSet        { return 1 << i }
func (s slotSet) has(i slot) bool { return s&setOf(i) != 0 }
func (s slotSet) len() int        { return bits.OnesCount16(uint16(s)) }

func (s slotSet) isMajorityOf(voters slotSet) bool { return (s & voters).len() > voters.len()/2 }

func (s slotSet) all(yield func(slot) bool) {
	for ; s != 0 && yield(slot(bits.TrailingZeros16(uint16(s)))); s &= s - 1 {
	}
}

func (s slotSet) String() string {
	var names []string
	for i := range s.all {
		names = append(names, fmt.Sprint("n", i))
	}
	return strings.Join(names, " ")
}

// configuration is a configuration of Raft.
type configuration struct {
	order           [slots]slot // the members, followed by nobody
	members, voters slotSet
}

func (c configuration) after(verb Verb, i slot) configuration {
	switch verb {
	case Add:
		c.order[c.members.len()] = i
		c.members |= setOf(i)
	case Promote:
		c.voters |= setOf(i)
	case Demote:
		c.voters &^= setOf(i)
	case Remove:
		at := slices.Index(c.order[:], i)
		copy(c.order[at:], c.order[at+1:])
		c.members &^= setOf(i)
		c.voters &^= setOf(i)
	default:
		panic("the model lacks the action " + verb)
	}
	return c
}

// entry is the last entry of a log.
type entry struct {
	position uint16 // orders entries as their terms and indexes do
	config   uint16 // index in model.configs
}

// health is the state of a process, or what the leader believes about it.
type health uint8

const (
	up       health = iota
	stopping        // has left gossip, and still takes part in Raft
	hung            // sends messages, but neither appends nor votes
	stopped
	crashed
	unheard // only a belief: live in gossip, and out of contact
	gone    // only a belief: absent for shrinkAfter
	overdue // only a belief: silent for DeadNodeAfter
)

// state is a state of the whole cluster. It is small and comparable, because the search keeps millions.
type state struct {
	logs      [slots]entry
	committed entry
	dropped   slotSet // servers that were removed from the configuration at some time
	health    [slots]health
	believed  [slots]health
	sizes     [slots]uint8 // View.Size
	seats     slotSet      // View.Seats, as of the last change
	leader    slot
	successor slot // the leader has chosen it for a handover, whose request has yet to arrive
	lost      slot // its disk was emptied, or the operator has removed it
	removed   bool // the latter
	growthDue bool
}

// writers returns the servers that can append entries and vote.
func (s *state) writers() (set slotSet) {
	for i := range slots {
		if s.health[i] <= stopping {
			set |= setOf(i)
		}
	}
	return set
}

func (s *state) isStable() bool { return s.leader != nobody && s.logs[s.leader] == s.committed }

// renumber closes the gaps between positions, so that equivalent states are equal.
func (s *state) renumber() {
	used := uint64(1) << s.committed.position
	for _, e := range s.logs {
		used |= 1 << e.position
	}
	dense := func(e *entry) { e.position = uint16(bits.OnesCount64(used & (1<<e.position - 1))) }
	dense(&s.committed)
	for i := range s.logs {
		dense(&s.logs[i])
	}
}

func (m *model) configOf(s *state, i slot) *configuration { return &m.configs[s.logs[i].config] }

func (m *model) store(s *state, i slot, e entry) {
	s.logs[i] = e
	if voters := m.configOf(s, i).voters.len(); voters%2 == 1 {
		s.sizes[i] = uint8(voters)
	}
}

// appendEntry appends an entry to the leader's log.
func (m *model) appendEntry(s *state, c configuration) {
	id := slices.Index(m.configs, c)
	if id < 0 {
		id, m.configs = len(m.configs), append(m.configs, c)
	}
	m.store(s, s.leader, entry{position: uint16(slots) + 1, config: uint16(id)})
	s.renumber()
}

// electable returns the servers that can win an election among those that run.
func (m *model) electable(s *state, running slotSet) (winners slotSet) {
	for candidate := range running.all {
		if m.configOf(s, candidate).voters.has(candidate) && m.wins(s, candidate, running) {
			winners |= setOf(candidate)
		}
	}
	return winners
}

// wins says whether a server would get a majority if it campaigned.
func (m *model) wins(s *state, candidate slot, running slotSet) bool {
	var votes slotSet
	for i := range running.all {
		if s.logs[i].position <= s.logs[candidate].position {
			votes |= setOf(i)
		}
	}
	return votes.isMajorityOf(m.configOf(s, candidate).voters)
}

// takeOver delivers the request of a handover.
func (m *model) takeOver(s *state, i slot) {
	obeys := s.writers().has(i) && (m.obeysBlindly || m.configOf(s, i).voters.has(i))
	if s.successor = nobody; obeys && m.wins(s, i, s.writers()) {
		m.elect(s, i)
	}
}

func (m *model) elect(s *state, i slot) {
	if s.logs[i].position < s.committed.position {
		panic("the model has elected a leader that lacks a committed entry")
	}
	s.leader, s.successor, s.believed[i] = i, nobody, s.health[i]
	m.appendEntry(s, *m.configOf(s, i))
}

// nextEntry returns the latest entry that the leader would send to a server.
func (m *model) nextEntry(s *state, i slot) entry {
	switch c := m.configOf(s, s.leader); {
	case c.voters.has(i) || c.members.has(i) && m.sendsEarly:
		return s.logs[s.leader]
	case c.members.has(i):
		return s.committed
	}
	return entry{}
}

// commit replicates the leader's last entry to all members that can write, if a majority then has it.
// A server misses a committed entry only by a fault, such as a disk that hangs for a while.
func (m *model) commit(s *state) bool {
	c, last := m.configOf(s, s.leader), s.logs[s.leader]
	holders := s.writers() & c.members
	for i := range c.members.all {
		if s.logs[i] == last {
			holders |= setOf(i)
		}
	}
	if !holders.isMajorityOf(c.voters) {
		return false
	}
	for i := range (holders & s.writers()).all {
		m.store(s, i, last)
	}
	s.committed = last
	s.renumber()
	return true
}
