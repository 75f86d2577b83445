package mail_test

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// Constants of package mail. They are part of the rules, so the tests pin their values.
const (
	gapsPerIdle    = 10
	serviceMailbox = "/service/"
)

// mailModel is a simple implementation of mailboxes without regard for memory and speed:
// each has a list of messages, which is searched from end to end.
type mailModel struct {
	rules                uint32
	now, revision, floor uint64
	limits               mail.Limits
	ownerLimit, quota    uint64
	boxes                map[core.Identity]*modelBox
	gaps                 map[core.Identity]modelGap // of mailboxes that were forgotten
	notified             []core.Identity            // by the entry being applied
}

type modelBox struct {
	core.Identity
	made, last, revision uint64
	messages             []*modelMessage // of which something is known
	heldUpTo             uint64
	dropped              []uint64 // offsets that expired and are forgotten
}

type modelMessage struct {
	mail.Message
	ttl, until, due, ended uint64
	waiting                bool // nacked, and not delivered since
	copied, requeued       bool
	retained, blocks       bool
	sender                 string
	sent                   uint64 // revision
}

// mailResponse is the model's result of one command.
type mailResponse struct {
	code     core.Code
	revision uint64
	mail     mail.Effect
}

func (m *mailModel) apply(c Command) mailResponse {
	if m.rules < RulesOf(c) {
		return m.say(core.RulesTooOld, nil, mail.Effect{})
	}
	switch c := c.(type) {
	case *LimitOwnerMail:
		m.ownerLimit = c.Bytes
		return m.say(core.OK, nil, mail.Effect{})
	case *SetQuotas:
		m.quota = c.Quotas.MailBytes
		return m.say(core.OK, nil, mail.Effect{})
	case *Deliver:
		return m.deliver(c)
	case *DeleteMail:
		return m.deleteMail(c)
	case *Send:
		return m.send(c)
	case *Ack:
		return m.ack(c)
	case *Nack:
		return m.nack(c)
	case *Redeliver:
		return m.redeliver(c)
	case *Requeue:
		return m.requeue(c)
	case *Discard:
		return m.discard(c)
	}
	panic("not of mail")
}

// sentBy returns the pending messages and dead letters of a sender, and their mailboxes. Copies come
// before other messages, each oldest first.
func (m *mailModel) sentBy(ns, sender string) (list []*modelMessage, boxes map[*modelMessage]*modelBox) {
	boxes = make(map[*modelMessage]*modelBox)
	for _, b := range m.boxes {
		for _, v := range b.in(mail.MessagePending, mail.MessageDead) {
			if b.NS == ns && v.sender == sender {
				list, boxes[v] = append(list, v), b
			}
		}
	}
	slices.SortFunc(list, func(x, y *modelMessage) int {
		return cmp.Or(cmp.Compare(record.Bit(y.copied, 1), record.Bit(x.copied, 1)), cmp.Compare(x.sent, y.sent))
	})
	return list, boxes
}

func (m *mailModel) charged(ns, sender string) uint64 {
	list, _ := m.sentBy(ns, sender)
	return bodies(list) + uint64(len(list))*mail.ChargeOverhead
}

func (m *mailModel) deleteMail(c *DeleteMail) mailResponse {
	b := m.boxes[core.Identity{NS: c.NS, ID: c.Mailbox}]
	list, boxes := slices.Concat(b.in(mail.MessagePending), b.in(mail.MessageDead)), map[*modelMessage]*modelBox{}
	if c.Sender != "" {
		list, boxes = m.sentBy(c.NS, c.Sender)
	}
	for _, v := range list {
		m.expire(cmp.Or(b, boxes[v]), v)
	}
	return m.say(core.OK, nil, mail.Effect{Acked: len(list)})
}

// isReliable reports whether mail follows the rules for programs. The model has no people.
func (m *mailModel) isReliable() bool { return m.rules >= core.ReliableMailRules }

func (m *mailModel) discard(c *Discard) mailResponse {
	b := m.boxes[core.Identity{NS: c.NS, ID: c.ID}]
	if len(c.Messages) == 0 || !m.known(b, c.Messages) {
		return m.say(core.NoMessage, nil, mail.Effect{})
	}
	var did mail.Effect
	for _, id := range c.Messages {
		if v := b.find(id); v != nil && v.State == mail.MessageDead {
			m.expire(b, v)
			did.Acked++
		}
	}
	return m.say(core.OK, b, did)
}

func (m *mailModel) redeliver(c *Redeliver) mailResponse {
	for _, v := range m.boxes[core.Identity{NS: c.NS, ID: c.ID}].in(mail.MessagePending) {
		if slices.Contains(c.Deliveries, mail.Delivery{Offset: v.Offset, Attempts: v.Attempts}) {
			v.waiting, v.due = false, 0
		}
	}
	return m.say(core.OK, nil, mail.Effect{})
}

func (m *mailModel) say(code core.Code, b *modelBox, did mail.Effect) mailResponse {
	if b != nil {
		did.Pending = len(b.in(mail.MessagePending))
	}
	return mailResponse{code, m.revision, did}
}

func (b *modelBox) in(states ...mail.MessageState) []*modelMessage {
	if b == nil {
		return nil
	}
	var list []*modelMessage
	for _, v := range b.messages {
		if slices.Contains(states, v.State) {
			list = append(list, v)
		}
	}
	slices.SortFunc(list, func(x, y *modelMessage) int { return cmp.Compare(x.Offset, y.Offset) })
	return list
}

func (b *modelBox) find(id mail.MessageID) *modelMessage {
	if b == nil {
		return nil
	}
	for _, v := range b.messages {
		if v.ID == id {
			return v
		}
	}
	return nil
}

func bodies(list []*modelMessage) (n uint64) {
	for _, v := range list {
		n += uint64(v.Size)
	}
	return n
}

func (m *mailModel) total() (n uint64) {
	for _, b := range m.boxes {
		live := b.in(mail.MessagePending, mail.MessageDead)
		n += bodies(live)
		switch {
		case m.rules == 0:
			n += testbed.MessageOverhead * uint64(len(b.messages))
		case len(live) > 0:
			n += testbed.MailboxOverhead + testbed.MessageOverhead*uint64(len(live))
		}
	}
	return n
}

// remembered returns how much tombstones count towards their share.
func (m *mailModel) remembered() (n uint64) {
	for _, b := range m.boxes {
		if n += testbed.MessageOverhead * uint64(len(b.tombstones())); len(b.messages) > 0 && len(b.in(mail.MessagePending, mail.MessageDead)) == 0 {
			n += testbed.MailboxOverhead
		}
	}
	return n
}

func (m *mailModel) full(b *modelBox, size uint64) bool {
	waiting := b.in(mail.MessagePending)
	if m.isReliable() {
		waiting = b.in(mail.MessagePending, mail.MessageDead)
	}
	return len(waiting) >= int(m.limits.Messages) || bodies(waiting)+size > m.limits.Bytes
}

func (m *mailModel) change(b *modelBox) {
	m.revision++
	b.revision = m.revision
}

func (m *mailModel) notify(b *modelBox) {
	if !slices.Contains(m.notified, b.Identity) {
		m.notified = append(m.notified, b.Identity)
	}
}

// notifyAfterBarrier returns a function that notifies readers if a barrier has ended since, and others are left.
func (m *mailModel) notifyAfterBarrier(b *modelBox) func() {
	before := slices.DeleteFunc(b.in(mail.MessagePending), func(v *modelMessage) bool { return !v.Strict && !v.blocks })
	return func() {
		if slices.ContainsFunc(before, func(v *modelMessage) bool { return v.State != mail.MessagePending }) && len(b.in(mail.MessagePending)) > 0 {
			m.notify(b)
		}
	}
}

// notifyAfterLoss notifies the readers of a pending copy that is about to be dead or expired.
func (m *mailModel) notifyAfterLoss(b *modelBox, v *modelMessage) {
	if v.copied && v.State == mail.MessagePending && m.rules >= core.MissRules {
		m.notify(b)
	}
}

func (m *mailModel) enqueue(b *modelBox, v *modelMessage) {
	b.last++
	v.Offset, v.State, v.Attempts, v.until, v.due = b.last, mail.MessagePending, 0, m.now+v.ttl, 0
	v.waiting = false
	m.notify(b)
}

func (m *mailModel) send(c *Send) mailResponse {
	who, size := core.Identity{NS: c.NS, ID: c.ID}, uint64(len(c.Body.Data))
	b := m.boxes[who]
	if v := b.find(c.Message); v != nil {
		return m.say(core.Duplicate, b, mail.Effect{Message: v.Message})
	}
	if m.full(b, size) {
		return m.say(core.MailboxFull, nil, mail.Effect{})
	}
	if code := m.admit(c.NS, c.Sender, size, []core.Identity{who}, false); code != core.OK {
		return m.say(code, nil, mail.Effect{})
	}
	b, v := m.add(who, c)
	return m.say(core.OK, b, mail.Effect{Message: v.Message})
}

// modelRoom has the members of the one service. They have no owner, so tickets do not reach them from RoomRules on.
var modelRoom = []core.Identity{{NS: "a", ID: "x"}, {NS: "a", ID: "y"}}

func (m *mailModel) deliver(c *Deliver) mailResponse {
	home, size := core.Identity{NS: c.NS, ID: serviceMailbox + c.Service}, uint64(len(c.Body.Data))
	members := modelRoom
	if m.rules >= core.RoomRules && strings.HasPrefix(c.Sender, mail.SenderOwner) {
		members = nil
	}
	to := slices.DeleteFunc(slices.Clone(members), func(who core.Identity) bool {
		return m.boxes[who].find(c.Message) != nil || m.full(m.boxes[who], size)
	})
	if code := m.admit(c.NS, c.Sender, size, to, true); code != core.OK {
		return m.say(code, nil, mail.Effect{})
	}
	send := &Send{Message: c.Message, TTL: c.TTL, Body: c.Body, Sender: c.Sender, Strict: c.Strict}
	b, first := m.add(home, send)
	for _, who := range to {
		_, v := m.add(who, send)
		v.copied, v.Key, v.CopyKey = true, first.Key, v.Key
	}
	for _, who := range members {
		if b := m.boxes[who]; b != nil && !slices.Contains(to, who) && m.rules >= core.MissRules {
			m.notify(b)
		}
	}
	done := m.say(core.OK, nil, mail.Effect{})
	m.change(b)
	m.end(b, first, mail.MessageAcked)
	return done
}

// capacity checks the limit of all mail and the quota for a message to each of some mailboxes, as if
// the messages in gone had ended.
func (m *mailModel) capacity(ns string, size uint64, to []core.Identity, gone []*modelMessage) core.Code {
	weigh := func(list []*modelMessage) uint64 { return bodies(list) + testbed.MessageOverhead*uint64(len(list)) }
	used := uint64(len(to)) * (size + testbed.MessageOverhead)
	total := m.total() + used
	for _, who := range to {
		if m.rules > 0 && len(m.boxes[who].in(mail.MessagePending, mail.MessageDead)) == 0 {
			total += testbed.MailboxOverhead
		}
	}
	for _, b := range m.boxes {
		if b.NS == ns {
			used += weigh(b.in(mail.MessagePending, mail.MessageDead))
		}
	}
	switch {
	case total-weigh(gone) > m.limits.TotalBytes:
		return core.MailboxFull
	case m.quota != 0 && used-weigh(gone) > m.quota:
		return core.OverQuota
	}
	return core.OK
}

// admit drops an owner's copies until a message, or a copy, fits into each of some mailboxes.
func (m *mailModel) admit(ns, sender string, size uint64, to []core.Identity, copied bool) core.Code {
	if sender != "owner:ann" {
		return m.capacity(ns, size, to, nil)
	}
	all, boxes := m.sentBy(ns, sender)
	copies := slices.DeleteFunc(all, func(v *modelMessage) bool { return !v.copied })
	limit, need := cmp.Or(m.ownerLimit, policy.DefaultOwnerMail), uint64(len(to))*(size+mail.ChargeOverhead)
	kept := m.charged(ns, sender) - bodies(copies) - uint64(len(copies))*mail.ChargeOverhead
	switch code := m.capacity(ns, size, to, copies); {
	case code != core.OK:
		return code
	case !copied && kept+need > limit/2:
		return core.OwnerWaitingFull
	case kept+need > limit:
		return core.OwnerMailTooLarge
	}
	for ; ; copies = copies[1:] {
		code := m.capacity(ns, size, to, nil)
		if m.charged(ns, sender)+need > limit {
			code = core.OwnerMailFull
		}
		if code == core.OK {
			return core.OK
		}
		v := copies[0]
		if v.State == mail.MessagePending && !v.requeued && v.until-v.ttl+mail.CopyGraceMS > m.now {
			return code
		}
		m.expire(boxes[v], v)
	}
}

func (m *mailModel) add(who core.Identity, c *Send) (*modelBox, *modelMessage) {
	b, size := m.boxes[who], len(c.Body.Data)
	if b == nil {
		b = &modelBox{Identity: who, made: m.revision + 1, last: m.floor}
		if g, known := m.gaps[who]; known {
			b.dropped = []uint64{g.From, g.To}
			delete(m.gaps, who)
		}
		m.boxes[who] = b
	}
	m.change(b)
	v := &modelMessage{Message: mail.Message{ID: c.Message, Size: uint32(size), Strict: c.Strict}, ttl: c.TTL, sender: c.Sender, sent: m.revision}
	m.enqueue(b, v)
	v.Key = newBodyKey(b.made, v.Offset)
	b.messages = append(b.messages, v)
	return b, v
}

func (m *mailModel) known(b *modelBox, ids []mail.MessageID) bool {
	return len(ids) == 0 || slices.ContainsFunc(ids, func(id mail.MessageID) bool { return b.find(id) != nil })
}

func (m *mailModel) ack(c *Ack) mailResponse {
	b := m.boxes[core.Identity{NS: c.NS, ID: c.ID}]
	last := m.floor
	if b != nil {
		last = b.last
	}
	if c.UpTo > last {
		return m.say(core.BeyondEnd, nil, mail.Effect{})
	}
	if !m.known(b, c.Messages) {
		return m.say(core.NoMessage, nil, mail.Effect{})
	}
	acked := 0
	defer m.notifyAfterBarrier(b)()
	for _, v := range b.in(mail.MessagePending) {
		if v.Offset <= c.UpTo && (m.rules == 0 || !v.waiting) || slices.Contains(c.Messages, v.ID) {
			if acked++; acked == 1 {
				m.change(b)
			}
			m.end(b, v, mail.MessageAcked)
		}
	}
	return m.say(core.OK, b, mail.Effect{Acked: acked})
}

func (m *mailModel) end(b *modelBox, v *modelMessage, state mail.MessageState) {
	b.setBlocks(v, false)
	v.State, v.ended, v.until = state, m.revision, m.now
	if v.copied { // a tombstone shares no body
		v.Key, v.CopyKey = v.CopyKey, mail.BodyKey{}
	}
	if old := b.tombstones(); len(old) > int(m.limits.Tombstones) {
		m.forget(b, old[0])
	}
}

func (b *modelBox) setBlocks(v *modelMessage, blocks bool) {
	if v.blocks && !blocks {
		b.heldUpTo = b.last
	}
	v.blocks = blocks
}

// diesAtExpiry reports whether a message is pending, and has failed or waited behind a failure.
func (m *mailModel) diesAtExpiry(b *modelBox, v *modelMessage) bool {
	pending := b.in(mail.MessagePending)
	first := slices.IndexFunc(pending, func(w *modelMessage) bool { return w.Strict || w.blocks })
	isBehind := first >= 0 && pending[first].blocks && pending[first].Offset < v.Offset
	return m.isReliable() && v.State == mail.MessagePending && (v.retained || isBehind || v.Offset <= b.heldUpTo)
}

func (m *mailModel) kill(b *modelBox, v *modelMessage) {
	m.notifyAfterLoss(b, v)
	b.setBlocks(v, false)
	v.State, v.until, v.due = mail.MessageDead, m.now+m.limits.DeadMS, 0
	v.retained = m.isReliable()
}

func (m *mailModel) isOrdered(v *modelMessage) bool {
	return m.isReliable() && !v.copied && !strings.HasPrefix(v.sender, mail.SenderOwner)
}

// tombstones lists them from the oldest on.
func (b *modelBox) tombstones() []*modelMessage {
	list := b.in(mail.MessageAcked, mail.MessageExpired)
	slices.SortStableFunc(list, func(x, y *modelMessage) int { return cmp.Compare(x.ended, y.ended) })
	return list
}

func (m *mailModel) forget(b *modelBox, v *modelMessage) {
	if v.State == mail.MessageExpired {
		b.dropped = append(b.dropped, v.Offset)
	}
	b.messages = slices.DeleteFunc(b.messages, func(x *modelMessage) bool { return x == v })
}

func (m *mailModel) nack(c *Nack) mailResponse {
	b := m.boxes[core.Identity{NS: c.NS, ID: c.ID}]
	if !m.known(b, c.Messages) {
		return m.say(core.NoMessage, nil, mail.Effect{})
	}
	defer m.notifyAfterBarrier(b)()
	var did mail.Effect
	revision, limit := m.revision, m.limits.MaxAttempts
	if !m.isReliable() {
		limit = cmp.Or(limit, 5)
	}
	for _, v := range b.in(mail.MessagePending) {
		if !slices.Contains(c.Messages, v.ID) || c.Attempt != 0 && c.Attempt != v.Attempts+1 {
			continue
		}
		if did.Nacked++; did.Nacked == 1 {
			m.change(b)
			revision = m.revision
		}
		v.Attempts++
		if c.GiveUp || limit != 0 && v.Attempts >= limit {
			did.Dead++
			m.kill(b, v)
			continue
		}
		v.due = m.now + min(30_000, uint64(100)<<min(v.Attempts, 20))
		v.waiting = true
		m.notify(b)
		if m.isReliable() {
			v.retained = true
			b.setBlocks(v, v.Strict || m.isOrdered(v) && !c.Unordered)
		}
		if m.isReliable() && !v.copied {
			b.heldUpTo = max(b.heldUpTo, v.Offset)
		}
	}
	for dead := b.in(mail.MessageDead); !m.isReliable() && len(dead) > int(m.limits.Dead); dead = b.in(mail.MessageDead) {
		m.expire(b, slices.MinFunc(dead, func(x, y *modelMessage) int { return cmp.Compare(x.until, y.until) }))
	}
	a := m.say(core.OK, b, did)
	a.revision = revision
	return a
}

func (m *mailModel) requeue(c *Requeue) mailResponse {
	b := m.boxes[core.Identity{NS: c.NS, ID: c.ID}]
	v := b.find(c.Message)
	if v == nil || v.State != mail.MessageDead {
		return m.say(core.NoMessage, nil, mail.Effect{})
	}
	if !v.retained && m.full(b, uint64(v.Size)) {
		return m.say(core.MailboxFull, nil, mail.Effect{})
	}
	m.change(b)
	m.enqueue(b, v)
	v.requeued = true
	return m.say(core.OK, b, mail.Effect{Message: v.Message})
}

func (m *mailModel) expire(b *modelBox, v *modelMessage) {
	defer m.notifyAfterBarrier(b)()
	m.change(b)
	m.notifyAfterLoss(b, v)
	m.end(b, v, mail.MessageExpired)
}

// age expires and forgets messages by the cluster time, after the commands of an entry.
func (m *mailModel) age() {
	for {
		b, v := m.overdue()
		if v == nil {
			break
		}
		if !m.diesAtExpiry(b, v) {
			m.expire(b, v)
			continue
		}
		notify := m.notifyAfterBarrier(b)
		m.change(b)
		m.kill(b, v)
		notify()
	}
	for who, b := range m.boxes {
		for _, v := range b.tombstones() {
			if m.now-v.until > m.limits.TombstoneMS {
				m.forget(b, v)
			}
		}
		m.boxes[who] = b
	}
	for m.rules > 0 && m.remembered() > m.limits.TotalBytes/testbed.TombstoneShare {
		var of *modelBox
		var oldest *modelMessage
		for _, b := range m.boxes {
			if all := b.tombstones(); len(all) > 0 && (oldest == nil || all[0].ended < oldest.ended) {
				of, oldest = b, all[0]
			}
		}
		m.forget(of, oldest)
	}
	idle := slices.DeleteFunc(slices.Collect(maps.Values(m.boxes)), func(b *modelBox) bool { return len(b.messages) > 0 })
	slices.SortFunc(idle, func(x, y *modelBox) int { return cmp.Compare(x.revision, y.revision) })
	for len(idle) > int(m.limits.Idle) {
		m.floor = max(m.floor, idle[0].last)
		m.keepGap(idle[0])
		delete(m.boxes, idle[0].Identity)
		idle = idle[1:]
	}
}

type modelGap struct {
	mail.Gap
	revision uint64
}

// keepGap remembers the gap of a mailbox that is forgotten.
func (m *mailModel) keepGap(b *modelBox) {
	if m.rules == 0 || len(b.dropped) == 0 {
		return
	}
	m.gaps[b.Identity] = modelGap{Gap: mail.Gap{From: slices.Min(b.dropped), To: slices.Max(b.dropped)}, revision: b.revision}
	if len(m.gaps) > gapsPerIdle*int(m.limits.Idle) {
		who := slices.MinFunc(slices.Collect(maps.Keys(m.gaps)), func(a, b core.Identity) int {
			return cmp.Compare(m.gaps[a].revision, m.gaps[b].revision)
		})
		delete(m.gaps, who)
	}
}

// overdue returns the message that expires next, if its time has come.
func (m *mailModel) overdue() (of *modelBox, first *modelMessage) {
	for _, b := range m.boxes {
		for _, v := range b.in(mail.MessagePending, mail.MessageDead) {
			if v.until <= m.now && (first == nil || sooner(b, v, of, first)) {
				of, first = b, v
			}
		}
	}
	return of, first
}

func sooner(b *modelBox, v *modelMessage, c *modelBox, w *modelMessage) bool {
	return cmp.Or(cmp.Compare(v.until, w.until), cmp.Compare(b.made, c.made), cmp.Compare(v.Offset, w.Offset)) < 0
}

// read responds as TimelyMessages does.
func (m *mailModel) read(who core.Identity, after uint64, limit int, now uint64) mail.Page {
	b := m.boxes[who]
	p := mail.Page{Next: after}
	cut, last := false, ^uint64(0)
	var overdue []uint64
	for _, v := range b.in(mail.MessagePending) {
		switch {
		case v.Offset <= after && v.Attempts == 0 || cut:
		case v.until <= now && m.diesAtExpiry(b, v):
		case v.until <= now:
			overdue = append(overdue, v.Offset)
		case v.due > now:
			p.DueMS = min(v.due-now, cmp.Or(p.DueMS, v.due-now))
		case len(p.Messages) >= limit:
			cut = true
		default:
			shown := v.Message
			shown.ExpiresInMS, shown.Blocking, shown.Ordered = v.until-now, v.blocks, m.isOrdered(v)
			p.Messages = append(p.Messages, shown)
			p.Next = max(p.Next, v.Offset)
		}
		if v.Strict || v.blocks {
			last = v.Offset
			break
		}
	}
	if cut {
		last = p.Next
	}
	if b != nil {
		p.Gap = b.gap(after, last, overdue)
	} else if g := m.gaps[who]; g.To > after {
		p.Gap = &mail.Gap{From: max(g.From, after+1), To: g.To}
	}
	return p
}

func (b *modelBox) gap(after, last uint64, lost []uint64) *mail.Gap {
	for _, v := range b.in(mail.MessageExpired) {
		lost = append(lost, v.Offset)
	}
	if len(b.dropped) > 0 { // of what is forgotten only the bounds are kept
		for at := slices.Min(b.dropped); at <= slices.Max(b.dropped); at++ {
			lost = append(lost, at)
		}
	}
	lost = slices.DeleteFunc(lost, func(at uint64) bool { return at <= after || at > last })
	if len(lost) == 0 {
		return nil
	}
	return &mail.Gap{From: slices.Min(lost), To: slices.Max(lost)}
}

// The state machine and the model have the same results for every command.
func TestMailIsTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := NewReplica("n1")
		limits := testbed.DrawMailLimits(t)
		rules := min(rapid.Uint32Range(0, core.LatestRules+2).Draw(t, "rules"), core.LatestRules)
		s.Apply(Position{Index: 1, Term: 1}, &Entry{Commands: []Command{&SetRules{Level: rules}, &Serve{Term: 1, Retention: Retention{Mail: limits}}}}, 0)
		m := &mailModel{rules: rules, limits: limits.WithDefaults(), boxes: make(map[core.Identity]*modelBox), gaps: make(map[core.Identity]modelGap)}
		for _, who := range modelRoom {
			s.Apply(Position{Index: s.Index() + 1, Term: 1}, &Entry{Commands: []Command{&Grant{NS: who.NS, ID: who.ID, TTL: 10_000, Spec: lease.Spec{Service: "room"}}}}, 0)
			m.revision++
		}
		for range rapid.IntRange(1, 40).Draw(t, "entries") {
			e := Entry{Advance: rapid.Uint32Range(0, 1500).Draw(t, "advance")}
			for range rapid.IntRange(0, 4).Draw(t, "commands") {
				e.Commands = append(e.Commands, testbed.DrawMailCommand(t, 0))
			}
			if rules >= core.PresenceRules {
				drawRoomMail(t, &e, s.Index())
			}
			compareMail(t, s.Apply(Position{Index: s.Index() + 1, Term: 1}, &e, 0), m, &e)
			compareBoxes(t, s, m)
			comparePage(t, s, m)
			if err := testbed.Audit(s); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// drawRoomMail adds messages to modelRoom and quotas to an entry, and at times lets a grace period pass.
func drawRoomMail(t *rapid.T, e *Entry, index uint64) {
	switch rapid.IntRange(0, 9).Draw(t, "room") {
	case 0, 1:
		e.Commands = append(e.Commands, &SetQuotas{Quotas: policy.Quotas{MailBytes: rapid.SampledFrom([]uint64{3, 5, 0}).Draw(t, "quota") * (testbed.MessageOverhead + 5)}})
	case 2, 3:
		e.Advance += mail.CopyGraceMS
		fallthrough
	case 4, 5, 6:
		e.Commands = append(e.Commands, &Deliver{
			NS: "a", Service: "room", Message: testbed.MessageID(100 + int(index)), TTL: 600_000, Strict: testbed.DrawStrict(t),
			Body:   mail.Body{Data: make([]byte, rapid.IntRange(0, 9).Draw(t, "size"))},
			Sender: rapid.SampledFrom([]string{"owner:ann", "owner:ann", "token:t", ""}).Draw(t, "sender"),
		})
	}
}

func compareMail(t *rapid.T, out Outcome, m *mailModel, e *Entry) {
	m.now += uint64(e.Advance)
	m.notified = nil
	for i, c := range e.Commands {
		r, want := out.Results[i], m.apply(c)
		got := mailResponse{code: r.Code, revision: r.Revision}
		if r.Mail != nil {
			got.mail = *r.Mail
		}
		if got != want {
			t.Fatalf("%+v:\ngot  %+v\nwant %+v", c, got, want)
		}
	}
	m.age()
	if out.Revision != m.revision || !slices.Equal(out.Mail, m.notified) {
		t.Fatalf("revision %d, mail in %v, want %d, %v", out.Revision, out.Mail, m.revision, m.notified)
	}
}

func compareBoxes(t *rapid.T, s *Replica, m *mailModel) {
	boxes, floor, weight := s.Mail().CountMailboxes(), s.Mail().LastOffset("", "unused"), s.Mail().Totals().Bytes
	if boxes != len(m.boxes) || floor != m.floor || weight != m.total() {
		t.Fatalf("%d mailboxes, floor %d, %d bytes, want %d, %d, %d", boxes, floor, weight, len(m.boxes), m.floor, m.total())
	}
	senders, _, _ := s.Mail().ScanSenders(0, nil)
	for _, u := range senders {
		if want := m.charged(u.NS, u.Name); u.Bytes != want {
			t.Fatalf("%+v, want %d bytes", u, want)
		}
	}
	for who, b := range m.boxes {
		pending, dead := b.in(mail.MessagePending), b.in(mail.MessageDead)
		want := mail.Mailbox{
			Pending: len(pending), Dead: len(dead), Tombstones: len(b.tombstones()), Bytes: bodies(pending), DeadBytes: bodies(dead),
			Last: b.last, Revision: b.revision,
		}
		if len(pending) > 0 {
			want.Oldest, want.OldestAgeMS = &pending[0].Message, m.now+pending[0].ttl-pending[0].until
		}
		if got := s.Mail().Mailbox(who.NS, who.ID, m.now); !reflect.DeepEqual(got, want) {
			t.Fatalf("mailbox %v is %+v, want %+v", who, got, want)
		}
		for n := range 10 {
			got, ok := s.Mail().Message(who.NS, who.ID, testbed.MessageID(n))
			if v := b.find(testbed.MessageID(n)); ok != (v != nil) || ok && got != v.Message {
				t.Fatalf("message %d of %v is %+v, want %+v", n, who, got, v)
			}
		}
	}
}

func comparePage(t *rapid.T, s *Replica, m *mailModel) {
	who := core.Identity{NS: testbed.SomeNS.Draw(t, "read ns"), ID: rapid.SampledFrom([]string{"x", "x", "y"}).Draw(t, "read id")}
	after, limit := rapid.Uint64Range(0, 9).Draw(t, "after"), rapid.IntRange(1, 4).Draw(t, "limit")
	now := m.now + rapid.Uint64Range(0, 500).Draw(t, "later")
	if got, want := s.Mail().TimelyMessages(who.NS, who.ID, after, limit, now), m.read(who, after, limit, now); !reflect.DeepEqual(got, want) {
		t.Fatalf("%d of %v after %d:\n%+v, gap %v, want\n%+v, gap %v", limit, who, after, got, got.Gap, want, want.Gap)
	}
	var want []mail.Message
	for _, v := range m.boxes[who].in(mail.MessageDead) {
		if v.Offset > after && len(want) < limit {
			want = append(want, v.Message)
		}
	}
	if got := s.Mail().DeadLetters(who.NS, who.ID, after, limit); !slices.Equal(got, want) {
		t.Fatalf("dead letters of %v: %+v, want %+v", who, got, want)
	}
}
