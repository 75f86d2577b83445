package sim

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
)

// inFlight is how many batches may be proposed and not applied yet.
const inFlight = 2

// requestLife is how long a node keeps a request while there is no leader.
const requestLife = 2 * time.Second

type requestState uint8

const (
	waiting requestState = iota // at the node that received it
	sent                        // sent to a leader
	done
)

// request is one attempt of a client at one node.
type request struct {
	client  int    // index of the client; -1: no client waits for the answer
	post    int    // 1 + index of the mail client that waits for the answer, or 0
	attempt uint32 // the client's number of this attempt
	about   int    // index of the client whose lease or mailbox the request is about
	node    int    // index of the node that gets it
	process uint32 // generation of the process that received it
	state   requestState
	died    time.Duration
	queued  time.Duration // when it last reached a leader
	effects int           // how often it changed something

	command    registry.Command // nil: a heartbeat
	epoch, seq uint64

	code    core.Code
	unknown bool // it is unknown whether the command took effect
	current uint64
	granted uint64
}

// collector holds the requests that this node has received from clients, and the queues
// of a leader.
type collector struct {
	unanswered []uint32 // received from clients and not answered yet
	beats      []uint32
	commands   []uint32
	expiration *registry.Expire
	holds      []registry.Command // they follow burial
	judged     time.Duration      // when the judge decided burial
	proposed   []*entry
	held       []*entry // those of the proposed entries that wait for the disk
	batching   bool     // an evBatch is on its way
}

func (c *collector) reset() { *c = collector{unanswered: c.unanswered[:0], beats: c.beats[:0]} }

// takeRequest receives a request from a client, or gets one back from a node that does
// not lead.
func (n *node) takeRequest(r uint32) {
	req := &n.w.requests[r]
	if req.state == done || req.process != 0 && req.process != n.generation {
		return
	}
	if req.process == 0 {
		if n.w.links.clients[req.source()][n.id] {
			return
		}
		req.process = n.generation
		req.died = n.w.now + requestLife
		n.unanswered = append(n.unanswered, r)
	}
	if req.state == waiting {
		n.dispatch(r)
	}
}

func (r *request) source() int {
	if r.client >= 0 {
		return r.client
	}
	return r.about
}

// dispatch sends a request to the leader if the node knows one.
func (n *node) dispatch(r uint32) {
	req := &n.w.requests[r]
	switch {
	case n.leadTerm != 0:
		req.state = sent
		n.enqueue(r)
	case n.leader >= 0 && n.leader != n.id:
		req.state = sent
		n.w.queue.push(n.w.now+n.w.networkDelay(), evForward, n.leader, r)
	}
}

// takeForwarded receives a request from a follower.
func (n *node) takeForwarded(r uint32) {
	req := &n.w.requests[r]
	switch {
	case n.w.links.nodes[req.node][n.id] || n.w.links.closed[n.id] != 0:
	case n.leadTerm != 0:
		n.enqueue(r)
	default: // this node does not lead: the request goes back
		req.state = waiting
		n.w.queue.push(n.w.now+50*time.Millisecond, evArrive, req.node, r)
	}
}

func (n *node) enqueue(r uint32) {
	req := &n.w.requests[r]
	req.queued = n.w.now
	if req.command != nil {
		n.commands = append(n.commands, r)
		n.proposeBatch()
		return
	}
	if n.isRefusing() {
		n.replyUnknown(r)
		return
	}
	n.w.oracle.noteBeatTaken(n, req.epoch, req.seq)
	n.beats = append(n.beats, r)
	if !n.batching {
		n.batching = true
		n.startTimer(n.w.p.batchWait, evBatch)
	}
}

// isRefusing says whether the queue of renewals is full. Under overload it is, for a tenth
// of every half second.
func (n *node) isRefusing() bool {
	left := n.overloadUntil - n.w.now
	return left > 0 && left%(500*time.Millisecond) < 50*time.Millisecond
}

// isUnreachable says whether a leader has noticed that its followers cannot forward to it.
func (n *node) isUnreachable() bool {
	since := n.w.links.closed[n.id]
	return since != 0 && n.w.now-since > expiry.StallAfter
}

// queueExpirations queues burials behind all waiting requests. If some are queued already,
// it adds to them.
func (n *node) queueExpirations(x *registry.Expire) {
	if b := n.expiration; b != nil && b.Term == x.Term {
		b.Expirations = append(b.Expirations, x.Expirations...)
		b.StallMS = max(b.StallMS, x.StallMS)
		x = b
	}
	n.expiration, n.judged = x, n.w.now
	n.proposeBatch()
}

// proposeBatch proposes all queued requests as one entry, unless too many batches are
// in flight.
func (n *node) proposeBatch() {
	if n.leadTerm == 0 || len(n.proposed) >= inFlight || len(n.beats)+len(n.commands)+len(n.holds) == 0 && n.expiration == nil {
		return
	}
	e := n.w.newEntry(n, nil)
	for _, r := range n.beats {
		n.packBeat(e, r)
	}
	if len(e.beats) > 0 {
		e.content.Commands = append(e.content.Commands, &e.renew)
	}
	n.packCommands(e)
	if !n.propose(e) {
		return // certainly not proposed; the requests wait until the process notices that it does not lead
	}
	n.beats, n.commands, n.expiration, n.holds = n.beats[:0], n.commands[:0], nil, nil
}

// packBeat adds a heartbeat to a batch. If this replica knows the epoch, only the epoch
// and the seq are stored.
func (n *node) packBeat(e *entry, r uint32) {
	req := &n.w.requests[r]
	if _, id, ok := n.replica.Leases().Holder(req.epoch); ok && id == n.w.clients[req.about].id {
		e.beats = append(e.beats, r)
		e.renew.Beats = e.renew.Beats.Append(req.epoch, req.seq)
		return
	}
	e.requests = append(e.requests, r)
}

func (n *node) packCommands(e *entry) {
	for _, r := range e.requests { // heartbeats whose epoch this replica does not know
		req := &n.w.requests[r]
		e.content.Commands = append(e.content.Commands, &registry.RenewNamed{NS: ns, ID: n.w.clients[req.about].id, Epoch: req.epoch, Seq: req.seq})
	}
	for _, r := range n.commands {
		e.requests = append(e.requests, r)
		e.content.Commands = append(e.content.Commands, n.w.requests[r].command)
	}
	if n.expiration != nil {
		e.content.Commands = append(e.content.Commands, n.expiration)
		e.decided = n.judged
	}
	e.content.Commands = append(e.content.Commands, n.holds...)
}

// hasWaitingRenewal says whether the node has received a renewal with a higher seq that
// is not committed yet.
func (n *node) hasWaitingRenewal(epoch, seq uint64) bool {
	for _, r := range n.beats {
		if req := &n.w.requests[r]; req.epoch == epoch && req.seq > seq {
			n.w.oracle.noteWaiting(epoch)
			return true
		}
	}
	for _, e := range n.proposed {
		if n.carriesRenewal(e, epoch, seq) {
			n.w.oracle.noteWaiting(epoch)
			return true
		}
	}
	return false
}

func (n *node) carriesRenewal(e *entry, epoch, seq uint64) bool {
	for _, list := range [...][]uint32{e.beats, e.requests} {
		for _, r := range list {
			if req := &n.w.requests[r]; req.command == nil && req.epoch == epoch && req.seq > seq {
				return true
			}
		}
	}
	return false
}

// oldestProposalAge returns how long ago the oldest batch in flight was proposed.
func (n *node) oldestProposalAge() time.Duration {
	if len(n.proposed) == 0 {
		return 0
	}
	return n.w.now - n.proposed[0].proposed
}

// oldestRequestAge returns the age of the oldest request that is queued or in flight.
func (n *node) oldestRequestAge() (age time.Duration) {
	include := func(lists ...[]uint32) {
		for _, list := range lists {
			for _, r := range list {
				age = max(age, n.w.now-n.w.requests[r].queued)
			}
		}
	}
	include(n.beats, n.commands)
	for _, e := range n.proposed {
		include(e.beats, e.requests)
	}
	return age
}

// answerApplied answers the requests in an applied entry, if this process proposed it.
func (n *node) answerApplied(e *entry, out *registry.Outcome) {
	if i := slices.Index(n.proposed, e); i >= 0 {
		n.proposed = slices.Delete(n.proposed, i, i+1)
		n.answerRequests(e, out)
		n.proposeBatch()
	}
}

func (n *node) answerRequests(e *entry, out *registry.Outcome) {
	results := out.Results
	if len(e.beats) > 0 {
		for i, r := range e.beats {
			b := &results[0].Beats[i]
			req := &n.w.requests[r]
			req.code, req.current = b.Code, b.Current
			n.sendReply(r)
		}
		results = results[1:]
	}
	for i, r := range e.requests {
		res := &results[i]
		req := &n.w.requests[r]
		req.code, req.current = res.Code, max(res.CurrentSeq, res.CurrentEpoch)
		if res.Lease != nil {
			req.granted = res.Lease.Epoch
		}
		n.sendReply(r)
	}
}

// sendReply sends the answer to the client, through the node that received the request.
func (n *node) sendReply(r uint32) {
	req := &n.w.requests[r]
	if req.state == done {
		return
	}
	req.state = done
	if req.client < 0 && req.post == 0 {
		return
	}
	d := n.w.random.between(0, n.w.p.edgeMax)
	if req.node != n.id {
		d += n.w.networkDelay()
	}
	n.w.queue.push(n.w.now+d, evReply, 0, r)
}

// replyUnknown answers that it is unknown whether a command took effect.
func (n *node) replyUnknown(r uint32) {
	req := &n.w.requests[r]
	if req.state != done {
		req.unknown = true
		n.sendReply(r)
	}
}

// The functions below handle requests when the leadership changes. A renewal is sent
// again to the new leader, which is safe because of its seq. A command that may have
// been proposed is not sent again, because it may have taken effect.

// startLeading proposes the requests that this node has received from clients.
func (n *node) startLeading() {
	n.redirectRequests()
	n.proposeBatch()
}

// stopLeading empties the leader's queues. Followers send their requests to the next
// leader, and so does this node when it knows one.
func (n *node) stopLeading() {
	n.expiration, n.holds = nil, nil
	for _, list := range [...][]uint32{n.beats, n.commands} {
		for _, r := range list {
			if req := &n.w.requests[r]; req.state == sent {
				req.state = waiting
			}
		}
	}
	n.beats, n.commands = n.beats[:0], n.commands[:0]
	if n.leader >= 0 {
		n.redirectRequests()
	}
}

// failProposed is called when the entries that this node has proposed may be lost.
func (n *node) failProposed() {
	for _, e := range n.proposed {
		for _, r := range e.beats {
			n.retryOrFail(r)
		}
		for _, r := range e.requests {
			n.retryOrFail(r)
		}
	}
	n.proposed, n.held = nil, nil
}

func (n *node) retryOrFail(r uint32) {
	req := &n.w.requests[r]
	switch {
	case req.state != sent:
	case req.command == nil:
		req.state = waiting
	default:
		n.replyUnknown(r)
	}
}

// redirectRequests sends the unanswered requests to the leader that this node knows
// now.
func (n *node) redirectRequests() {
	n.unanswered = slices.DeleteFunc(n.unanswered, func(r uint32) bool {
		req := &n.w.requests[r]
		return req.state == done || req.died < n.w.now
	})
	for _, r := range n.unanswered {
		req := &n.w.requests[r]
		if req.state == sent {
			n.retryOrFail(r)
		}
		if req.state == waiting {
			n.dispatch(r)
		}
	}
}
