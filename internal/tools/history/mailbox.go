package history

import (
	"fmt"
	"hash/maphash"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/rollcall/rollcall/api/wire"
)

// MaxAttempts is the number of nacks after which a message is dead. If clients nack, the nodes need it
// as their setting max-attempts, and the nacks must be unordered.
const MaxAttempts = 5

// mailboxModel holds what is the same in every state of a mailbox: its messages. States
// know a message by its index here.
type mailboxModel struct {
	number  map[string]int
	offsets []uint64        // 0: no answer names it
	sent    []time.Duration // when the first attempt to send the message began
	expires []time.Duration // the message cannot expire before this time
	unseen  []time.Duration // when messages were sent whose offset no answer names; sorted
}

// mailboxState is the model of one mailbox.
type mailboxState struct {
	last     uint64 // the highest known offset of a message that was sent
	messages string // one messageState for each message, as a string so that states can be compared
}

// messageState is the state of a message: absent, pending after some nacks, or one of
// those below. A pending message with n nacks has the value pending+n.
type messageState byte

const (
	absent  messageState = 0
	pending messageState = 1
	acked   messageState = 'a'
	dead    messageState = 'd'
	dropped messageState = 'x'

	// maybeAcked is added to the state of a nacked message that an ack up to an offset has covered.
	// The ack ended it if its redelivery was recorded before, which no response shows.
	maybeAcked messageState = 0x80
)

func (f messageState) isPending() bool { return f >= pending && f < pending+MaxAttempts }

func (f messageState) attempts() uint32 { return uint32(f - pending) }

func (f messageState) String() string {
	switch {
	case f.isPending():
		return "pending"
	case f == acked:
		return "acked"
	case f == dead:
		return "dead"
	case f == dropped:
		return "expired"
	}
	return "none"
}

var seed = maphash.MakeSeed()

func (b *mailboxModel) model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return mailboxState{messages: string(make([]byte, len(b.offsets)))} },
		Step: func(state, input, _ any) (bool, any) {
			m, ok := b.step(state.(mailboxState), input.(*Op))
			return ok, m
		},
		Hash:              func(state any) uint64 { return maphash.Comparable(seed, state.(mailboxState)) },
		DescribeOperation: func(input, _ any) string { return input.(*Op).String() },
		DescribeState:     func(state any) string { return b.describe(state.(mailboxState)) },
	}
}

func (b *mailboxModel) describe(m mailboxState) (text string) {
	for i, o := range b.offsets {
		if f := m.messageState(i); f.isPending() {
			text += fmt.Sprintf(" %d(%d)", o, f.attempts())
		}
	}
	return fmt.Sprintf("last %d, pending%s", m.last, text)
}

// newMailboxModel numbers the messages of a mailbox in the order in which they were
// first sent, and writes the numbers into the operations.
func newMailboxModel(ops []*Op) *mailboxModel {
	b := &mailboxModel{number: make(map[string]int)}
	for _, o := range ops {
		if o.kind == send {
			b.addMessage(o)
		}
	}
	for _, o := range ops {
		for _, m := range o.shownMessages() {
			if i, known := b.number[m.id]; known {
				b.offsets[i] = m.offset
			}
		}
	}
	for i, offset := range b.offsets {
		if offset == 0 {
			b.unseen = append(b.unseen, b.sent[i])
		}
	}
	slices.Sort(b.unseen)
	for _, o := range ops {
		o.mail.slots = make([]int, len(o.mail.ids))
		for i, id := range o.mail.ids {
			o.mail.slots[i] = b.slot(id)
		}
		for i := range o.answer.mail.messages {
			o.answer.mail.messages[i].slot = b.slot(o.answer.mail.messages[i].id)
		}
	}
	return b
}

// addMessage adds the message of a send.
func (b *mailboxModel) addMessage(o *Op) {
	id := o.mail.ids[0]
	i, known := b.number[id]
	if !known {
		i = len(b.offsets)
		b.number[id] = i
		b.offsets, b.sent, b.expires = append(b.offsets, 0), append(b.sent, o.from), append(b.expires, forever)
	}
	b.expires[i] = min(b.expires[i], o.from+o.mail.ttl)
}

// slot returns the index of a message, or -1 if nobody sent it.
func (b *mailboxModel) slot(id string) int {
	if i, known := b.number[id]; known {
		return i
	}
	return -1
}

// step applies one operation. It returns false if the answer is impossible in this
// state.
func (b *mailboxModel) step(m mailboxState, o *Op) (mailboxState, bool) {
	if o.answer.code == wire.CodeMessageNotFound {
		return m, m.knowsNone(o.mail.slots)
	}
	switch o.kind {
	case send:
		return b.applySend(m, o)
	case read:
		return b.applyRead(m, o)
	case status:
		return b.applyStatus(m, o)
	case ack:
		return b.applyAck(m, o)
	default:
		return b.applyNack(m, o)
	}
}

// The methods below apply one kind of operation each.

func (m mailboxState) messageState(slot int) messageState {
	if slot < 0 {
		return absent
	}
	return messageState(m.messages[slot]) &^ maybeAcked
}

// ackDoubt returns maybeAcked if the message has that mark, or else 0.
func (m mailboxState) ackDoubt(slot int) messageState {
	if slot < 0 {
		return 0
	}
	return messageState(m.messages[slot]) & maybeAcked
}

// knowsNone says that the mailbox holds none of these messages.
func (m mailboxState) knowsNone(slots []int) bool {
	return !slices.ContainsFunc(slots, func(i int) bool { return m.messageState(i) != absent })
}

// with returns the state in which one message has changed.
func (m mailboxState) with(slot int, f messageState) mailboxState {
	m.messages = m.messages[:slot] + string([]byte{byte(f)}) + m.messages[slot+1:]
	return m
}

func (b *mailboxModel) applySend(m mailboxState, o *Op) (mailboxState, bool) {
	i := o.mail.slots[0]
	if o.answer.duplicate {
		return b.applyStatus(m, o)
	}
	fits := m.messageState(i) == absent && (b.offsets[i] == 0 || b.offsets[i] > m.last)
	if !fits {
		return m, o.verdict == open
	}
	m.last = max(m.last, b.offsets[i])
	return m.with(i, pending), true
}

// mayHaveExpired says whether a message can have expired before an operation ended.
func (b *mailboxModel) mayHaveExpired(slot int, o *Op) bool { return b.expires[slot] <= o.until }

// applyStatus checks the answer about one message.
func (b *mailboxModel) applyStatus(m mailboxState, o *Op) (mailboxState, bool) {
	i := o.mail.slots[0]
	f := m.messageState(i)
	if m.ackDoubt(i) != 0 && o.answer.mail.state == acked.String() {
		return m.with(i, acked), true
	}
	if f.isPending() && o.answer.mail.state == dropped.String() && b.mayHaveExpired(i, o) {
		return m.with(i, dropped), true
	}
	return m, f != absent && f.String() == o.answer.mail.state && (!f.isPending() || o.kind == send || f.attempts() == o.answer.mail.attempts)
}

// applyRead checks a page. The messages on it must be pending, and pending messages
// must be on it, unless they were nacked or have expired.
func (b *mailboxModel) applyRead(m mailboxState, o *Op) (mailboxState, bool) {
	page := &o.answer.mail
	shown, last := make([]bool, len(b.offsets)), uint64(0)
	for _, s := range page.messages {
		f := m.messageState(s.slot)
		if !f.isPending() || f.attempts() != s.attempts || s.offset <= last || s.offset <= o.mail.after && s.attempts == 0 {
			return m, false
		}
		shown[s.slot], last = true, s.offset
	}
	for i, offset := range b.offsets {
		if shown[i] || !m.messageState(i).isPending() || offset <= o.mail.after || offset > page.until || m.messageState(i).attempts() > 0 {
			continue
		}
		if !b.mayHaveExpired(i, o) || offset < page.gapFrom || offset > page.gapTo {
			return m, false
		}
		m = m.with(i, dropped)
	}
	return m, true
}

// applyAck ends the messages that the ack names, and those up to its offset that were
// never nacked. It may end the nacked ones, too.
func (b *mailboxModel) applyAck(m mailboxState, o *Op) (mailboxState, bool) {
	var count endCounts
	for _, i := range o.mail.slots {
		m = count.endMessage(b, m, i, o)
	}
	for i, offset := range b.offsets {
		switch f := m.messageState(i); {
		case offset == 0 || offset > o.mail.upTo || !f.isPending():
		case o.mail.givenBack || f.attempts() == 0:
			m = count.endMessage(b, m, i, o)
		case o.verdict == open || o.answer.mail.done > 0:
			count.addEnded(true)
			m = m.with(i, f|maybeAcked)
		}
	}
	return m, b.checkCounts(m, o, count)
}

// applyNack counts one more attempt for the messages that the nack names. After the
// last attempt they are dead.
func (b *mailboxModel) applyNack(m mailboxState, o *Op) (mailboxState, bool) {
	var count endCounts
	for _, i := range o.mail.slots {
		f := m.messageState(i)
		if !f.isPending() || o.mail.attempt > 0 && f.attempts()+1 != o.mail.attempt {
			continue
		}
		count.addEnded(b.mayHaveExpired(i, o) || m.ackDoubt(i) != 0)
		if f++; !f.isPending() {
			f = dead
			count.dead++
		}
		m = m.with(i, f|m.ackDoubt(i))
	}
	return m, b.checkCounts(m, o, count) && (o.verdict == open || count.uncertain > 0 || o.answer.mail.dead == count.dead)
}

// endCounts counts the messages that an operation changed. The uncertain ones may have
// expired or been acknowledged before.
type endCounts struct{ done, uncertain, dead int }

func (t *endCounts) addEnded(doubt bool) {
	t.done++
	if doubt {
		t.uncertain++
	}
}

func (t *endCounts) endMessage(b *mailboxModel, m mailboxState, slot int, o *Op) mailboxState {
	if !m.messageState(slot).isPending() {
		return m
	}
	t.addEnded(b.mayHaveExpired(slot, o) || m.ackDoubt(slot) != 0)
	return m.with(slot, acked)
}

// checkCounts compares the counts in an answer with those of the model. They may differ
// by messages that can have expired, and by messages whose offset no answer names.
func (b *mailboxModel) checkCounts(m mailboxState, o *Op, t endCounts) bool {
	if o.verdict == open {
		return true
	}
	said := &o.answer.mail
	var waits, doubt int
	for i := range m.messages {
		if m.messageState(i).isPending() && b.offsets[i] > 0 {
			waits++
			if b.mayHaveExpired(i, o) || m.ackDoubt(i) != 0 {
				doubt++
			}
		}
	}

	// Messages whose offset no answer names may be in the mailbox if they were sent in time.
	unseen := sort.Search(len(b.unseen), func(i int) bool { return b.unseen[i] > o.until })
	hidden := unseen
	if o.mail.upTo == 0 {
		hidden = 0
	}
	return isBetween(said.done, t.done-t.uncertain, t.done+hidden) && isBetween(said.pending, waits-doubt, waits+unseen)
}

func isBetween(n, low, high int) bool { return n >= low && n <= high }
