package sim

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// raft is a node's part of the replicated log. The term, the vote and the log are
// durable. It works like Raft with its messages, except that an election takes no time.
type raft struct {
	term uint64
	log  []*entry

	leading    bool
	leader     int           // -1: unknown
	heard      time.Duration // when a leader was last heard
	refused    time.Duration // when the leader's port refused a connection; void if before heard
	electionAt time.Duration // when the election timer fires; earlier evElections are ignored
	commit     uint64
	applied    uint64
	applying   bool // an evApply is on its way

	match      [replicas]uint64
	acked      [replicas]time.Duration
	beating    bool          // an evHeartbeat is on its way
	notifying  bool          // an evNotify is on its way
	toldCommit uint64        // commit index in the last broadcast
	asked      time.Duration // when the last broadcast was sent that asks for answers
}

// The timing of elections with default settings, as in package raftstore.
const (
	defaultElection = time.Second            // a follower gives up on a silent leader
	earlyElection   = 200 * time.Millisecond // a follower gives up on a leader whose port refuses connections
	campaignJitter  = 30 * time.Millisecond
	campaignRetry   = 200 * time.Millisecond // longest pause after a failed campaign
)

// tellAfter is how long a leader may wait before it tells the followers of a commit.
const tellAfter = 8 * time.Millisecond

// raftMessage is an AppendEntries or the answer to one. The log in it is shared. Its
// entries never change.
type raftMessage struct {
	from   int
	term   uint64
	log    []*entry
	commit uint64
	match  uint64 // in an answer: how much of the log is the same
	quiet  bool   // asks for no answer
}

// links says which connections are cut.
type links struct {
	nodes   [replicas][replicas]bool // by sender and receiver
	clients [leases][replicas]bool   // in both directions
	// closed says since when a node's peer port has taken no connections, or is 0. The
	// connections that the node opens still work, so a leader keeps committing.
	closed [replicas]time.Duration
}

func (r *raft) reset(n *node) {
	r.leading, r.leader = false, -1
	r.heard, r.refused = n.w.now-1, n.w.now // a start counts as a message and a refused connection
	r.commit, r.applied = n.replica.Index(), n.replica.ReplayFrom()
	r.applying, r.beating, r.notifying = false, false, false
}

func (w *World) networkDelay() time.Duration { return w.random.between(w.p.netMin, w.p.netMax) }

func (w *World) sendMessage(m raftMessage, k kind, to int) {
	var i uint32
	if last := len(w.freeMsgs) - 1; last >= 0 {
		i = w.freeMsgs[last]
		w.freeMsgs = w.freeMsgs[:last]
		w.messages[i] = m
	} else {
		i = uint32(len(w.messages))
		w.messages = append(w.messages, m)
	}
	w.queue.push(w.now+w.networkDelay(), k, to, i)
}

// receiveMessage returns a message that arrived. It returns false if the connection is
// cut.
func (n *node) receiveMessage(i uint32) (raftMessage, bool) {
	m := n.w.messages[i]
	n.w.messages[i].log = nil
	n.w.freeMsgs = append(n.w.freeMsgs, i)
	return m, !n.w.links.nodes[m.from][n.id]
}

// sendAppend sends the complete log of the leader to a follower.
func (n *node) sendAppend(to int, quiet bool) {
	n.w.sendMessage(raftMessage{from: n.id, term: n.term, log: n.log[:len(n.log):len(n.log)], commit: n.commit, quiet: quiet}, evAppend, to)
}

func (n *node) broadcast(quiet bool) {
	n.toldCommit = n.commit
	if !quiet {
		n.asked = n.w.now
	}
	for i := range n.w.nodes {
		if i != n.id {
			n.sendAppend(i, quiet)
		}
	}
}

func (n *node) handleAppend(i uint32) {
	if n.diskUntil > n.w.now {
		n.w.queue.push(n.diskUntil, evAppend, n.id, i)
		return
	}
	m, ok := n.receiveMessage(i)
	if !ok {
		return
	}
	if m.term < n.term {
		n.w.sendMessage(raftMessage{from: n.id, term: n.term}, evAck, m.from)
		return
	}
	n.followLeader(m.term, m.from)
	n.mergeLog(m.log)
	n.setCommitted(min(m.commit, uint64(len(m.log))))
	if !m.quiet {
		n.w.sendMessage(raftMessage{from: n.id, term: n.term, match: uint64(len(m.log))}, evAck, m.from)
	}
}

// followLeader accepts a leader and its term.
func (n *node) followLeader(term uint64, leader int) {
	n.heard = n.w.now
	changed := term != n.term || n.leader != leader
	if term > n.term || n.leading {
		n.stepDown(term)
	}
	if changed {
		n.leader = leader
		n.redirectRequests()
	}
}

// mergeLog makes the log equal to the leader's. If two logs have the same entry at one
// index, they are the same before it.
func (n *node) mergeLog(log []*entry) {
	same := min(len(n.log), len(log))
	for same > 0 && n.log[same-1] != log[same-1] {
		same--
	}
	if same == len(log) {
		return
	}
	if same < len(n.log) {
		if uint64(same) < n.commit {
			n.w.fail("promise 1: %s must drop entry %d, which is committed", n.name, same+1)
			return
		}
		n.w.report.Lost += len(n.log) - same
		n.log = slices.Clone(n.log[:same])
	}
	n.log = append(n.log, log[same:]...)
}

func (n *node) handleAck(i uint32) {
	m, ok := n.receiveMessage(i)
	switch {
	case !ok:
	case m.term > n.term:
		n.stepDown(m.term)
	case n.leading && m.term == n.term:
		n.acked[m.from] = n.w.now
		n.match[m.from] = max(n.match[m.from], m.match)
		n.advanceCommit()
	}
}

// advanceCommit commits the entries that a majority holds, if the last of them is of
// the present term.
func (n *node) advanceCommit() {
	n.match[n.id] = uint64(len(n.log))
	m := n.match
	slices.Sort(m[:])
	held := m[replicas/2]
	if held > n.commit && n.log[held-1].term == n.term {
		n.setCommitted(held)
		if !n.notifying {
			n.notifying = true
			n.startTimer(tellAfter, evNotify)
		}
	}
}

// notifyFollowers tells the followers of a commit, unless a later broadcast has done
// so.
func (n *node) notifyFollowers() {
	n.notifying = false
	if n.leading && n.toldCommit < n.commit {
		n.broadcast(true)
	}
}

// setCommitted raises the commit index and applies the entries, immediately or after a
// delay.
func (n *node) setCommitted(commit uint64) {
	if commit <= n.commit {
		return
	}
	for _, e := range n.log[n.commit:commit] {
		n.w.oracle.checkCommitted(n, e)
	}
	n.commit = commit
	lag := n.w.random.between(0, n.w.p.applyWithin)
	if n.slowUntil > n.w.now {
		lag += n.applySlow
	}
	switch {
	case n.applying:
	case lag == 0:
		n.applyCommitted()
	default:
		n.applying = true
		n.startTimer(lag, evApply)
	}
}

// sendHeartbeat sends heartbeats to the followers. If none of them has answered for 1.8
// election timeouts, the leader steps down.
func (n *node) sendHeartbeat() {
	n.beating = false
	if !n.leading {
		return
	}
	last := time.Duration(0)
	for i, at := range n.acked {
		if i != n.id {
			last = max(last, at)
		}
	}
	if n.w.now-last > n.w.p.election*9/5 {
		n.w.logf("%s has lost its quorum", n.name)
		n.stepDown(n.term)
		return
	}
	if n.w.now-n.asked >= n.w.p.election/8 {
		n.broadcast(false)
	}
	n.startHeartbeatTimer()
}

func (n *node) startHeartbeatTimer() {
	if !n.beating {
		n.beating = true
		n.startTimer(n.w.p.election/4, evHeartbeat)
	}
}

// stepDown ends the leadership. It is unknown whether the entries that were proposed
// will be committed.
func (n *node) stepDown(term uint64) {
	n.term = max(n.term, term)
	n.leader = -1
	if n.leading {
		n.w.logf("%s steps down, term %d", n.name, n.term)
		n.leading = false
		n.heard = n.w.now
		n.failProposed()
		n.startTimer(n.w.random.between(0, n.w.p.noticeWithin), evNotice)
	}
}

// appendEntry appends an entry to the leader's log and sends it to the followers.
func (n *node) appendEntry(e *entry) {
	e.term, e.index = n.term, uint64(len(n.log))+1
	n.log = append(n.log, e)
	n.broadcast(false)
}

// checkElectionTimeout starts an election if no leader was heard for too long.
func (n *node) checkElectionTimeout() {
	if n.w.now < n.electionAt {
		return
	}
	if n.lostLeader() {
		n.campaign(false)
	}
	n.startElectionTimer()
}

// startElectionTimer replaces the election timer.
func (n *node) startElectionTimer() {
	wait := n.leaderDeadline() - n.w.now
	if n.leading {
		wait = n.w.p.election
	} else if wait <= 0 {
		wait = n.w.random.between(campaignJitter, campaignRetry)
	}
	wait += n.w.random.between(0, campaignJitter)
	n.electionAt = n.w.now + wait
	n.startTimer(wait, evElection)
}

// leaderDeadline returns when this node gives up on its leader.
func (n *node) leaderDeadline() time.Duration {
	if n.refused > n.heard {
		return min(n.heard+n.w.p.election, n.refused+earlyElection)
	}
	return n.heard + n.w.p.election
}

func (n *node) lostLeader() bool { return !n.leading && n.w.now >= n.leaderDeadline() }

// noticeCrash lets a follower find the port of its crashed leader closed, unless the network
// hides that. The leader's last messages arrive before.
func (n *node) noticeCrash(of *node) {
	if w := n.w; n.up && n.leader == of.id && !w.links.nodes[n.id][of.id] && !w.links.nodes[of.id][n.id] {
		n.refused = max(w.now, n.resumeAt) + 2*w.p.netMax
		n.startElectionTimer()
	}
}

// campaign runs an election in one step. Unless it is forced, nodes that hear a leader
// refuse their vote, as in Raft's pre-vote.
func (n *node) campaign(forced bool) {
	if n.diskUntil > n.w.now {
		return
	}
	var voters []*node
	term := n.term
	for _, v := range n.w.nodes {
		if v == n || v.grantsVote(n, forced) {
			voters = append(voters, v)
			term = max(term, v.term)
		}
	}
	if len(voters) <= replicas/2 {
		return
	}
	term++
	for _, v := range voters {
		if v.leading {
			v.stepDown(term)
		}
		v.term, v.heard = term, n.w.now
	}
	n.becomeLeader(term)
}

func (n *node) grantsVote(c *node, forced bool) bool {
	w := n.w
	if !n.up || n.isPaused() || n.diskUntil > w.now || w.links.nodes[n.id][c.id] || w.links.nodes[c.id][n.id] {
		return false
	}
	if w.links.closed[n.id] != 0 || !forced && !n.lostLeader() {
		return false
	}
	return !n.hasNewerLog(c)
}

// hasNewerLog says whether n's log is ahead of c's.
func (n *node) hasNewerLog(c *node) bool {
	if a, b := n.lastTerm(), c.lastTerm(); a != b {
		return a > b
	}
	return len(n.log) > len(c.log)
}

func (r *raft) lastTerm() uint64 {
	if len(r.log) == 0 {
		return 0
	}
	return r.log[len(r.log)-1].term
}

func (n *node) becomeLeader(term uint64) {
	n.w.report.Leaders++
	n.w.logf("%s is elected, term %d", n.name, term)
	n.leading, n.leader = true, n.id
	n.match = [replicas]uint64{}
	for i := range n.acked {
		n.acked[i] = n.w.now
	}
	noop := n.w.newEntry(n, nil)
	noop.noop = true
	n.appendEntry(noop)
	n.startHeartbeatTimer()
	n.startTimer(n.w.random.between(0, n.w.p.noticeWithin), evNotice)
}

// entry is one entry of the log, with notes for its proposer and for the checkers.
type entry struct {
	index, term uint64
	noop        bool // Raft's own entry at the start of a term
	content     registry.Entry
	data        []byte // the encoded content, in runs that encode entries

	by         int // index of the node that proposed it
	generation uint32
	renew      registry.Renew
	beats      []uint32 // the request of each heartbeat in renew
	requests   []uint32 // the request of each command after renew
	proposed   time.Duration

	committed time.Duration // when a node first knew that it was committed; 0: not yet
	decided   time.Duration // when the judge decided its burials
	held      bool          // waits for the leader's disk
}

// newEntry returns an entry of node n. c is its command, or nil.
func (w *World) newEntry(n *node, c registry.Command) *entry {
	if w.used == len(w.entries) {
		w.entries = append(w.entries, new(entry))
	}
	e := w.entries[w.used]
	w.used++
	commands, beats, requests, packed := e.content.Commands[:0], e.beats[:0], e.requests[:0], e.renew.Beats[:0]
	*e = entry{by: n.id, generation: n.generation, beats: beats, requests: requests, proposed: w.now}
	e.renew.Beats = packed
	if c != nil {
		commands = append(commands, c)
	}
	e.content.Commands = commands
	return e
}

// stampEntry sets the times in an entry by the clocks of the proposer.
func (n *node) stampEntry(e *entry) {
	clock := n.replica.Expiry().Clock(n.monotonic())
	e.content.Wall = n.w.wallClock() + n.wallSkew
	e.content.Advance = uint32(max(0, clock-n.advanced))
	e.content.Proposer = n.name
	n.advanced = clock
	if n.w.p.encoded {
		e.data = e.content.Append(nil)
	}
}

// propose proposes an entry. It returns false if this node's Raft node does not lead,
// so that the entry was certainly not proposed. It ignores whether the process believes
// that it leads.
func (n *node) propose(e *entry) bool {
	if !n.leading {
		return false
	}
	n.stampEntry(e)
	e.proposed = n.w.now
	n.proposed = append(n.proposed, e)
	if n.diskUntil > n.w.now || len(n.held) > 0 { // no entry overtakes those that wait
		e.held = true
		n.held = append(n.held, e)
		return true
	}
	n.appendEntry(e)
	return true
}

// releaseHeld appends the entries that waited for the leader's disk.
func (n *node) releaseHeld() {
	held := n.held
	n.held = nil
	for _, e := range held {
		if n.leading {
			e.held = false
			n.appendEntry(e)
		}
	}
}
