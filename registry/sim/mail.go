package sim

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

const (
	mailboxCount = 2
	pageMax      = 3 // messages on a page
)

// mailLimits are so low that a run reaches them.
var mailLimits = mail.Limits{
	Messages: 6, MaxAttempts: 3, Tombstones: 4, TombstoneMS: 12_000, Dead: 1, DeadMS: 10_000, Idle: 1,
}

// mailClients holds the mail clients of a run: for each of the first ids one that sends
// messages and one that reads them. It has a random generator of its own, so that mail
// does not change the rest of a seed.
type mailClients struct {
	random  random
	on      bool
	clients [2 * mailboxCount]mailClient
	oracle  mailOracle
}

// mailClient sends messages to a mailbox, or reads them. It repeats a command until it
// has a definite answer. A repeated message has the same id, and a repeated nack the
// same number.
type mailClient struct {
	w        *World
	index    int
	box      int // index of the client whose id names the mailbox
	endpoint int
	attempt  uint32 // number of the last attempt or timer; answers and timers with other numbers are ignored
	pending  registry.Command
	written  int // number of messages that it has written
	after    uint64
}

func (w *World) startMail() {
	m := &w.mail
	m.random = random(w.seed*0x9e3779b97f4a7c15 + 77)
	m.oracle.reset(w)
	m.on = m.random.p(0.5) && !w.hasOwners() // the oracle knows no mailboxes of devices
	if !m.on {
		return
	}
	for i := range m.clients {
		p := &m.clients[i]
		*p = mailClient{w: w, index: i, box: i % mailboxCount, endpoint: m.random.n(replicas)}
		p.startTimer(m.random.between(0, 5*time.Second))
	}
}

func (p *mailClient) id() string { return p.w.clients[p.box].name }

func (p *mailClient) sender() string { return mail.SenderToken + p.id() }

func (p *mailClient) isReader() bool { return p.index >= mailboxCount }

// startTimer sets the timer. The mail client ignores earlier timers and answers from
// then on.
func (p *mailClient) startTimer(d time.Duration) {
	p.attempt++
	p.w.queue.push(p.w.now+d, evPost, p.index, p.attempt)
}

// handleMailTimer is called when the timer of a mail client fires.
func (w *World) handleMailTimer(e event) {
	p := &w.mail.clients[e.to]
	switch {
	case e.arg != p.attempt:
	case e.kind == evPostTimeout:
		p.switchNode()
		p.sendAttempt()
	case p.isReader():
		p.readMessages()
	default:
		p.sendMessage()
	}
}

// switchNode switches to the next node.
func (p *mailClient) switchNode() { p.endpoint = (p.endpoint + 1) % replicas }

func (p *mailClient) sendCommand(c registry.Command) {
	p.pending = c
	p.sendAttempt()
}

// sendAttempt sends the pending command. Sometimes a copy of it arrives much later.
func (p *mailClient) sendAttempt() {
	p.attempt++
	w, r := p.w, &p.w.mail.random
	req := request{client: -1, post: p.index + 1, attempt: p.attempt, about: p.box, node: p.endpoint, command: p.pending}
	w.post(r, req, 0)
	if r.p(w.p.duplicates) {
		req.post = 0
		w.post(r, req, r.between(0, 5*time.Second))
	}
	w.queue.push(w.now+r.between(400*time.Millisecond, time.Second), evPostTimeout, p.index, p.attempt)
}

// post is sendRequest for a client with its own random generator.
func (w *World) post(r *random, req request, late time.Duration) {
	if r.p(w.p.loss) {
		return
	}
	w.requests = append(w.requests, req)
	w.queue.push(w.now+late+r.between(0, w.p.edgeMax), evArrive, req.node, uint32(len(w.requests)-1))
}

// handleAnswer handles an answer, unless the mail client no longer waits for it or the
// connection is cut.
func (p *mailClient) handleAnswer(i uint32, req *request) {
	n := p.w.nodes[req.node]
	switch {
	case req.attempt != p.attempt || !n.up || n.generation != req.process || p.w.links.clients[p.box][n.id]:
	case n.isPaused():
		p.w.queue.push(n.resumeAt, evReply, 0, i)
	case req.unknown:
		p.switchNode()
		p.sendAttempt()
	default:
		p.w.report.Mail++
		p.w.mail.oracle.checkAnswer(p, req)
		p.planNext(req.code)
	}
}

// planNext sets the time of the next command after a definite answer.
func (p *mailClient) planNext(code core.Code) {
	r := &p.w.mail.random
	switch {
	case p.isReader():
		p.startTimer(r.between(50*time.Millisecond, time.Second))
	case code == core.MailboxFull:
		p.startTimer(r.between(time.Second, 3*time.Second))
	case r.p(0.1):
		p.startTimer(r.between(10*time.Second, 40*time.Second)) // long enough for the registry to forget the mailbox
	default:
		p.startTimer(r.between(200*time.Millisecond, 4*time.Second))
	}
}

// sendMessage sends the next message, or sometimes an earlier one again, or deletes mail.
func (p *mailClient) sendMessage() {
	r := &p.w.mail.random
	switch r.n(40) {
	case 0:
		p.sendCommand(&registry.DeleteMail{NS: ns, Mailbox: p.id()})
		return
	case 1:
		p.sendCommand(&registry.DeleteMail{NS: ns, Sender: p.sender()})
		return
	}
	n := p.written + 1
	if p.written > 0 && r.p(0.15) {
		n -= 1 + r.n(min(p.written, 5))
	}
	p.written = max(p.written, n)
	p.sendCommand(p.makeMessage(n))
}

// makeMessage returns the nth message of this client. It is always the same.
func (p *mailClient) makeMessage(n int) *registry.Send {
	s := &registry.Send{NS: ns, ID: p.id(), TTL: [...]uint64{1500, 8000, 30_000, 60_000}[n%4], Strict: n%5 == 0}
	binary.BigEndian.PutUint32(s.Message[8:], uint32(p.index))
	binary.BigEndian.PutUint32(s.Message[12:], uint32(n))
	if n%3 == 0 {
		s.Sender = p.sender()
	}
	s.Body.Data = fmt.Appendf(nil, "letter %d of %d", n, p.index)
	return s
}

// readMessages reads a page of messages from one node and handles them.
func (p *mailClient) readMessages() {
	w, r := p.w, &p.w.mail.random
	n := w.nodes[p.endpoint]
	if !n.up || n.isPaused() || w.links.clients[p.box][n.id] {
		p.switchNode()
		p.startTimer(r.between(100*time.Millisecond, time.Second))
		return
	}
	if r.p(0.1) {
		p.after = 0 // as a client does after a restart
	}
	if r.p(0.2) {
		p.switchNode()
	}
	now := n.replica.ClusterNow(n.monotonic())
	page := n.replica.Mail().TimelyMessages(ns, p.id(), p.after, pageMax, now)
	w.mail.oracle.checkPage(n, p, &page, now)
	p.after = page.Next
	if len(page.Messages) == 0 {
		p.handleEmptyPage(n)
		return
	}
	if c := n.replica.Redelivery(ns, p.id(), page.Messages); c != nil && w.mail.random.p(0.5) {
		p.sendCommand(c)
		return
	}
	p.acknowledgeOrNack(page.Messages)
}

// handleEmptyPage sometimes queues a dead message again.
func (p *mailClient) handleEmptyPage(n *node) {
	r := &p.w.mail.random
	if dead := n.replica.Mail().DeadLetters(ns, p.id(), 0, 1); len(dead) > 0 && r.p(0.3) {
		p.sendCommand(&registry.Requeue{NS: ns, ID: p.id(), Message: dead[0].ID})
		return
	}
	p.startTimer(r.between(200*time.Millisecond, 3*time.Second))
}

// acknowledgeOrNack acknowledges the messages of a page, gives one back, or does
// nothing for a while.
func (p *mailClient) acknowledgeOrNack(list []mail.Message) {
	r := &p.w.mail.random
	last := list[len(list)-1]
	switch r.n(10) {
	case 0, 1, 2:
		p.sendCommand(&registry.Ack{NS: ns, ID: p.id(), Epoch: p.epoch(), UpTo: last.Offset})
	case 3, 4:
		p.sendCommand(&registry.Ack{NS: ns, ID: p.id(), Epoch: p.epoch(), Messages: messageIDs(list)})
	case 5:
		p.startTimer(r.between(time.Second, 20*time.Second))
	default:
		p.sendCommand(&registry.Nack{
			NS: ns, ID: p.id(), Epoch: p.epoch(), Messages: messageIDs(list[len(list)-1:]), Attempt: last.Attempts + 1, Reason: "busy",
		})
	}
}

func messageIDs(list []mail.Message) []mail.MessageID {
	ids := make([]mail.MessageID, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	return ids
}

// epoch returns the epoch of the client that holds the id, or 0 for a command without
// an epoch.
func (p *mailClient) epoch() uint64 {
	c := &p.w.clients[p.box]
	if c.id != p.id() || p.w.mail.random.p(0.5) {
		return 0
	}
	return c.epoch
}

// mailEvery is the least time between two entries that only let messages expire.
const mailEvery = 200 * time.Millisecond

// proposeForOverdue proposes an entry if a message is due to expire. Cluster time
// advances only with entries.
func (n *node) proposeForOverdue(mono time.Duration) {
	if n.served == n.leadTerm && n.leadTerm != 0 && n.w.now >= n.nextAging && n.replica.NeedsEntry(mono) {
		n.nextAging = n.w.now + mailEvery
		n.propose(n.w.newEntry(n, checkCommand))
	}
}
