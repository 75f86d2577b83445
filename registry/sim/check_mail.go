package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// mailOracle knows all messages that were ever sent, in committed order, and their
// right states. It follows the log by the rules of the API, with simple lists that it
// searches from end to end.
type mailOracle struct {
	w         *World
	term      uint64 // term of the last entry
	cluster   uint64 // cluster time in milliseconds
	floor     uint64
	mailboxes [mailboxCount]mailbox
	texts     map[string]mail.MessageID
	touched   bool // the present entry has changed a mailbox
}

// mailbox holds all messages that were ever in a mailbox.
type mailbox struct {
	open                bool // the registry knows the mailbox
	made, last, changed uint64
	heldUpTo            uint64         // messages up to this offset have failed, or have waited behind a failure
	all                 []*mailMessage // sorted by offset
	tombstones          []*mailMessage // ended messages that the registry remembers, the oldest first
}

// mailMessage is a message at one offset.
type mailMessage struct {
	id              mail.MessageID
	offset          uint64
	state           mail.MessageState // 0: it was queued again at another offset
	kept            bool              // the registry remembers the message
	strict          bool
	retained        bool   // it has failed under the rules for programs
	blockedAt       uint64 // index of the entry from which it has held back later messages, or 0
	deadline        uint64 // until, while it was pending
	left            uint64 // index of the entry after which it was no longer pending, or 0
	attempts        uint32
	redelivered     uint32        // attempts at the last recorded redelivery
	ttl, until, due uint64        // in cluster time
	sent, over      uint64        // indexes of the entries that sent and ended it; over is 0 while it waits
	stamped         time.Duration // when the entry that sent it was proposed
	text            string
	sender          string
	added           uint64 // revision of the send
}

func (g *mailOracle) reset(w *World) {
	texts := g.texts
	clear(texts)
	if texts == nil {
		texts = make(map[string]mail.MessageID)
	}
	*g = mailOracle{w: w, texts: texts}
}

// mailboxOf returns the mailbox of an id. Only the first clients have one.
func (g *mailOracle) mailboxOf(id string) *mailbox { return &g.mailboxes[g.w.clientIndex(id)] }

func (b *mailbox) inState(state mail.MessageState) []*mailMessage {
	var list []*mailMessage
	for _, l := range b.all {
		if l.kept && l.state == state {
			list = append(list, l)
		}
	}
	return list
}

// countPending returns the number of pending messages.
func (b *mailbox) countPending() (n int) {
	for _, l := range b.all {
		if l.kept && l.state == mail.MessagePending {
			n++
		}
	}
	return n
}

// isFull reports whether a mailbox refuses another message.
func (b *mailbox) isFull() bool {
	retained := slices.DeleteFunc(b.inState(mail.MessageDead), func(l *mailMessage) bool { return !l.retained })
	return b.countPending()+len(retained) >= int(mailLimits.Messages)
}

// diesAtExpiry reports whether a pending message has failed, or has waited behind a failure.
func (g *mailOracle) diesAtExpiry(b *mailbox, l *mailMessage) bool {
	if !g.isReliable() || l.state != mail.MessagePending {
		return false
	}
	if l.attempts > 0 || l.retained || l.offset <= b.heldUpTo {
		return true
	}

	pending := b.inState(mail.MessagePending)
	first := slices.IndexFunc(pending, func(m *mailMessage) bool { return m.strict || m.blockedAt != 0 })
	return first >= 0 && pending[first].blockedAt != 0 && pending[first].offset < l.offset
}

// isReliable reports whether mail follows the rules for programs. The mail clients are no people.
func (g *mailOracle) isReliable() bool { return g.w.oracle.rules >= core.ReliableMailRules }

// unblock is called for a message that is about to end or die.
func (b *mailbox) unblock(l *mailMessage) {
	if l.state == mail.MessagePending && l.blockedAt != 0 {
		b.heldUpTo = b.last
	}
}

func (g *mailOracle) makeDeadLetter(e *entry, b *mailbox, l *mailMessage) {
	b.unblock(l)
	l.state = mail.MessageDead
	l.retained = g.isReliable()
	l.until = g.cluster + mailLimits.DeadMS
	l.left, l.over = e.index, e.index
}

func (b *mailbox) findMessage(id mail.MessageID) *mailMessage {
	for _, l := range slices.Backward(b.all) {
		if l.kept && l.id == id {
			return l
		}
	}
	return nil
}

// mailAnswer is the right answer to a command.
type mailAnswer struct {
	code     core.Code
	revision uint64
	did      mail.Effect
}

func (g *mailOracle) nextRevision(b *mailbox) uint64 {
	g.w.oracle.revision++
	b.changed, g.touched = g.w.oracle.revision, true
	return b.changed
}

func (g *mailOracle) makeAnswer(code core.Code, revision uint64, b *mailbox, did mail.Effect) mailAnswer {
	did.Pending = b.countPending()
	return mailAnswer{code, revision, did}
}

func (g *mailOracle) refuse(code core.Code) mailAnswer {
	return mailAnswer{code: code, revision: g.w.oracle.revision}
}

// appendMessage appends a message to a mailbox.
func (g *mailOracle) appendMessage(e *entry, b *mailbox, l *mailMessage) {
	b.last++
	l.offset, l.state, l.kept, l.sent, l.stamped = b.last, mail.MessagePending, true, e.index, e.proposed
	l.until = g.cluster + l.ttl
	l.deadline = l.until
	b.all = append(b.all, l)
}

func (l *mailMessage) message() mail.Message {
	return mail.Message{ID: l.id, Offset: l.offset, State: l.state, Attempts: l.attempts, Strict: l.strict}
}

func (g *mailOracle) applySend(e *entry, c *registry.Send) mailAnswer {
	if c.Sender != "" && g.w.oracle.rules < core.SenderRules || c.Strict && g.w.oracle.rules < core.StrictRules {
		return g.refuse(core.RulesTooOld)
	}
	b := g.mailboxOf(c.ID)
	if l := b.findMessage(c.Message); l != nil {
		return g.makeAnswer(core.Duplicate, g.w.oracle.revision, b, mail.Effect{Message: l.message()})
	}
	if b.isFull() {
		return g.refuse(core.MailboxFull)
	}
	if g.overMailQuota(len(c.Body.Data)) {
		return g.refuse(core.OverQuota)
	}
	revision := g.nextRevision(b)
	if !b.open {
		b.open, b.made, b.last = true, revision, g.floor
	}
	l := &mailMessage{id: c.Message, ttl: c.TTL, text: string(c.Body.Data), sender: c.Sender, added: revision, strict: c.Strict}
	g.appendMessage(e, b, l)
	g.w.report.Messages++
	if id, known := g.texts[l.text]; known && id != l.id {
		g.w.fail("promise 2: %q was sent once and is in the mailbox twice", l.text)
	}
	g.texts[l.text] = l.id
	return g.makeAnswer(core.OK, revision, b, mail.Effect{Message: l.message()})
}

// knowsAny says whether the mailbox remembers one of these messages. It is true if
// there are none.
func (b *mailbox) knowsAny(ids []mail.MessageID) bool {
	return len(ids) == 0 || slices.ContainsFunc(ids, func(id mail.MessageID) bool { return b.findMessage(id) != nil })
}

// endedUpTo says whether an ack up to an offset ends a pending message. From rules
// level 1 on, it does not end nacked messages before their redelivery.
func (g *mailOracle) endedUpTo(l *mailMessage, offset uint64) bool {
	return l.offset <= offset && (l.attempts == l.redelivered || g.w.oracle.rules == 0)
}

func (g *mailOracle) applyAck(e *entry, c *registry.Ack) mailAnswer {
	b, last := g.mailboxOf(c.ID), g.floor
	if b.open {
		last = b.last
	}
	if c.UpTo > last {
		return g.refuse(core.BeyondEnd)
	}
	if !b.knowsAny(c.Messages) {
		return g.refuse(core.NoMessage)
	}
	revision, did := g.w.oracle.revision, mail.Effect{}
	for _, l := range b.inState(mail.MessagePending) {
		if !g.endedUpTo(l, c.UpTo) && !slices.Contains(c.Messages, l.id) {
			continue
		}
		if did.Acked++; did.Acked == 1 {
			revision = g.nextRevision(b)
		}
		g.endMessage(e, b, l, mail.MessageAcked)
	}
	return g.makeAnswer(core.OK, revision, b, did)
}

func (g *mailOracle) applyNack(e *entry, c *registry.Nack) mailAnswer {
	b := g.mailboxOf(c.ID)
	if !b.knowsAny(c.Messages) {
		return g.refuse(core.NoMessage)
	}
	revision, did := g.w.oracle.revision, mail.Effect{}
	for _, l := range b.inState(mail.MessagePending) {
		if !slices.Contains(c.Messages, l.id) || c.Attempt != l.attempts+1 {
			continue
		}
		if did.Nacked++; did.Nacked == 1 {
			revision = g.nextRevision(b)
		}
		if l.attempts++; l.attempts >= mailLimits.MaxAttempts {
			did.Dead++
			g.makeDeadLetter(e, b, l)
			continue
		}
		l.due = g.cluster + 200<<(l.attempts-1)
		if g.isReliable() {
			l.retained = true
			l.blockedAt = cmp.Or(l.blockedAt, e.index)
			b.heldUpTo = max(b.heldUpTo, l.offset)
		}
	}
	g.trimDead(e, b)
	return g.makeAnswer(core.OK, revision, b, did)
}

// trimDead expires the oldest dead letters beyond the limit, except for retained ones.
func (g *mailOracle) trimDead(e *entry, b *mailbox) {
	dead := slices.DeleteFunc(b.inState(mail.MessageDead), func(l *mailMessage) bool { return l.retained })
	slices.SortStableFunc(dead, func(x, y *mailMessage) int { return cmp.Compare(x.until, y.until) })
	for _, l := range dead[:max(0, len(dead)-int(mailLimits.Dead))] {
		g.expireMessage(e, b, l)
	}
}

func (g *mailOracle) applyRedeliver(c *registry.Redeliver) {
	for _, l := range g.mailboxOf(c.ID).inState(mail.MessagePending) {
		if slices.Contains(c.Deliveries, mail.Delivery{Offset: l.offset, Attempts: l.attempts}) {
			l.redelivered, l.due = l.attempts, 0
		}
	}
}

func (g *mailOracle) applyRequeue(e *entry, c *registry.Requeue) mailAnswer {
	b := g.mailboxOf(c.ID)
	l := b.findMessage(c.Message)
	if l == nil || l.state != mail.MessageDead {
		return g.refuse(core.NoMessage)
	}
	if !l.retained && b.isFull() {
		return g.refuse(core.MailboxFull)
	}
	revision := g.nextRevision(b)
	again := &mailMessage{id: l.id, ttl: l.ttl, text: l.text, sender: l.sender, added: l.added, strict: l.strict, retained: l.retained}
	l.state, l.kept = 0, false
	g.appendMessage(e, b, again)
	return g.makeAnswer(core.OK, revision, b, mail.Effect{Message: again.message()})
}

// beginEntry advances cluster time by that of an entry. The first entry of a term does
// not count.
func (g *mailOracle) beginEntry(e *entry) {
	if e.term == g.term {
		g.cluster += uint64(e.content.Advance)
	}
	g.term, g.touched = e.term, false
}

// followCommand checks the answer to a mail command (promises 2 and 8).
func (g *mailOracle) followCommand(e *entry, c registry.Command, res *registry.Result) {
	var want mailAnswer
	switch c := c.(type) {
	case *registry.Send:
		want = g.applySend(e, c)
	case *registry.Ack:
		if g.isFenced(c.ID, c.Epoch, res.Code) {
			return
		}
		want = g.applyAck(e, c)
	case *registry.Nack:
		if g.isFenced(c.ID, c.Epoch, res.Code) {
			return
		}
		want = g.applyNack(e, c)
	case *registry.Redeliver:
		g.applyRedeliver(c)
		return
	case *registry.Requeue:
		want = g.applyRequeue(e, c)
	case *registry.DeleteMail:
		want = g.applyDelete(e, c)
	default:
		g.w.fail("the oracle has no model of %T: add a case to followCommand in check_entries.go", c)
		return
	}
	got := mailAnswer{code: res.Code, revision: res.Revision}
	if res.Mail != nil {
		got.did = *res.Mail
		got.did.Message.Size, got.did.Message.Key = 0, mail.BodyKey{}
	}
	if got != want {
		g.w.fail("promise 8: entry %d: %T answered %+v, want %+v", e.index, c, got, want)
	}
}

// isFenced says whether a command's epoch does not hold the id. Such a command must
// change nothing.
func (g *mailOracle) isFenced(id string, epoch uint64, code core.Code) bool {
	var live uint64
	if l := g.w.oracle.holderOf(id); l != nil {
		live = l.epoch
	}
	if epoch == 0 || epoch == live {
		return false
	}
	want := code == core.Ended || code == core.NotFound
	if live != 0 {
		want = code == core.Superseded
	}
	if !want {
		g.w.fail("promise 5: a command with epoch %d of %s, whose living epoch is %d, was answered with code %d", epoch, id, live, code)
	}
	return true
}

// endEntry lets messages expire after an entry, and checks that the replica holds the
// same messages.
func (g *mailOracle) endEntry(n *node, e *entry) {
	g.ageMessages(e)
	if !g.touched {
		return
	}
	for i := range g.mailboxes {
		g.checkMailbox(n, g.w.clients[i].name, &g.mailboxes[i])
	}
	g.checkCharges(n)
}

func (g *mailOracle) checkMailbox(n *node, id string, b *mailbox) {
	pending, dead := b.inState(mail.MessagePending), b.inState(mail.MessageDead)
	got := n.replica.Mail().Mailbox(ns, id, 0)
	if got.Pending != len(pending) || got.Dead != len(dead) || got.Tombstones != len(b.tombstones) || got.Last != b.last || got.Revision != b.changed {
		g.w.fail("promise 8: the mailbox of %s is %+v, want %d pending, %d dead, %d tombstones, last %d, revision %d",
			id, got, len(pending), len(dead), len(b.tombstones), b.last, b.changed)
	}
	for _, l := range slices.Concat(pending, dead, b.tombstones) {
		m, ok := n.replica.Mail().Message(ns, id, l.id)
		if !ok || m.Offset != l.offset || m.State != l.state || m.Attempts != l.attempts {
			g.w.fail("promise 8: message %d of %s is %+v, want %+v", l.offset, id, m, *l)
		}
	}
}

// checkPendingCount checks the number of pending messages in the answer to a holder.
func (g *mailOracle) checkPendingCount(l *leaseModel, told int) {
	if g.w.app.delivers {
		return
	}
	if i := l.client; i < mailboxCount && told != g.mailboxes[i].countPending() || i >= mailboxCount && told != 0 {
		g.w.fail("promise 8: the answer to epoch %d of %s has the wrong number of pending messages, %d", l.epoch, l.id, told)
	}
}

// endMessage ends a message and remembers it as a tombstone.
func (g *mailOracle) endMessage(e *entry, b *mailbox, l *mailMessage, state mail.MessageState) {
	b.unblock(l)
	l.state, l.until, l.left = state, g.cluster, cmp.Or(l.left, e.index)
	if l.over == 0 || state == mail.MessageExpired {
		l.over = e.index
	}
	b.tombstones = append(b.tombstones, l)
	if len(b.tombstones) > int(mailLimits.Tombstones) {
		b.forgetTombstone()
	}
}

// forgetTombstone drops the oldest tombstone.
func (b *mailbox) forgetTombstone() {
	b.tombstones[0].kept = false
	b.tombstones = b.tombstones[1:]
}

func (g *mailOracle) expireMessage(e *entry, b *mailbox, l *mailMessage) {
	g.nextRevision(b)
	g.w.report.Expired++
	if lived := e.proposed - l.stamped; l.state == mail.MessagePending && lived < onFastestClock(time.Duration(l.ttl)*time.Millisecond) {
		g.w.fail("promise 8: message %d expired after %v, its TTL is %d ms", l.offset, lived, l.ttl)
	}
	g.endMessage(e, b, l, mail.MessageExpired)
}

// ageMessages lets messages, tombstones and mailboxes expire, after the commands of an
// entry.
func (g *mailOracle) ageMessages(e *entry) {
	for b, l := g.nextExpired(); l != nil; b, l = g.nextExpired() {
		if g.diesAtExpiry(b, l) {
			g.nextRevision(b)
			g.makeDeadLetter(e, b, l)
			continue
		}
		g.expireMessage(e, b, l)
	}
	idle := 0
	for i := range g.mailboxes {
		b := &g.mailboxes[i]
		for len(b.tombstones) > 0 && g.cluster-b.tombstones[0].until > mailLimits.TombstoneMS {
			b.forgetTombstone()
		}
		if b.isIdle() {
			idle++
		}
	}
	if idle > int(mailLimits.Idle) {
		g.forgetIdleMailbox()
	}
}

func (b *mailbox) isIdle() bool {
	return b.open && !slices.ContainsFunc(b.all, func(l *mailMessage) bool { return l.kept })
}

// forgetIdleMailbox forgets the mailbox that has been empty for the longest time.
func (g *mailOracle) forgetIdleMailbox() {
	b := slices.MinFunc(g.allMailboxes(), func(x, y *mailbox) int { return cmp.Compare(x.changed, y.changed) })
	g.floor = max(g.floor, b.last)
	*b = mailbox{}
	g.w.report.Forgotten++
}

func (g *mailOracle) allMailboxes() (list []*mailbox) {
	for i := range g.mailboxes {
		list = append(list, &g.mailboxes[i])
	}
	return list
}

// nextExpired returns the message that expires next, if it is due.
func (g *mailOracle) nextExpired() (of *mailbox, first *mailMessage) {
	for i := range g.mailboxes {
		b := &g.mailboxes[i]
		for _, l := range b.all {
			live := l.kept && (l.state == mail.MessagePending || l.state == mail.MessageDead)
			if live && l.until <= g.cluster && (first == nil || expiresSooner(b, l, of, first)) {
				of, first = b, l
			}
		}
	}
	return of, first
}

func expiresSooner(b *mailbox, l *mailMessage, c *mailbox, m *mailMessage) bool {
	return cmp.Or(cmp.Compare(l.until, m.until), cmp.Compare(b.made, c.made), cmp.Compare(l.offset, m.offset)) < 0
}
