package sim

import (
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// checkAnswer compares a mail client's answer with the committed state.
func (g *mailOracle) checkAnswer(p *mailClient, req *request) {
	if req.code != core.OK && req.code != core.Duplicate {
		return
	}
	switch c := p.pending.(type) {
	case *registry.Send:
		if _, ok := g.texts[string(c.Body.Data)]; !ok {
			g.w.fail("promise 1: %q was acknowledged, but is not committed", c.Body.Data)
		}
	case *registry.Ack:
		for _, l := range g.mailboxOf(c.ID).inState(mail.MessagePending) {
			// A redelivery may have been recorded after the ack; applyAck has checked those before it.
			if g.endedUpTo(l, c.UpTo) && l.redelivered == 0 {
				g.w.fail("promise 1: the ack up to %d was acknowledged, but message %d is still pending", c.UpTo, l.offset)
			}
		}
	}
}

// checkPage compares a page from a replica with the entries that the replica has
// applied.
func (g *mailOracle) checkPage(n *node, p *mailClient, page *mail.Page, now uint64) {
	b, after := g.mailboxOf(p.id()), p.after
	last, reached := uint64(0), n.replica.Index()
	for i := range page.Messages {
		m := &page.Messages[i]
		l := b.atOffset(m.Offset)
		switch {
		case m.Offset <= last:
			g.w.fail("promise 8: message %d was read after %d", m.Offset, last)
		case l == nil && b.open && m.Offset > b.firstOffset():
			g.w.fail("promise 8: message %d was read, but was never sent", m.Offset)
		case l != nil:
			g.checkRead(n, m, l, now, reached)
		}
		last = m.Offset
	}
	upTo := b.last
	if len(page.Messages) == pageMax {
		upTo = page.Next
	}
	for _, l := range b.all {
		if l.offset > after && l.offset <= upTo && l.sent <= reached {
			g.checkUnread(n, b, page, l, now, reached)
		}
		isBarrier := l.strict || l.blockedAt != 0 && l.blockedAt <= reached
		if isBarrier && l.sent <= reached && (l.left == 0 || l.left > reached) {
			if last > l.offset {
				g.w.fail("promise 8: message %d was read while the strict or failed message %d was pending", last, l.offset)
			}
			return
		}
	}
}

// atOffset returns the message at an offset, or nil.
func (b *mailbox) atOffset(offset uint64) *mailMessage {
	for _, l := range b.all {
		if l.offset == offset {
			return l
		}
	}
	return nil
}

// firstOffset returns the lowest known offset.
func (b *mailbox) firstOffset() uint64 {
	if len(b.all) == 0 {
		return b.last
	}
	return b.all[0].offset
}

// checkRead checks one message on a page.
func (g *mailOracle) checkRead(n *node, m *mail.Message, l *mailMessage, now, reached uint64) {
	switch {
	case l.id != m.ID || l.sent > reached:
		g.w.fail("promise 8: message %d has the id %x and was sent by entry %d, but was read after entry %d with the id %x", l.offset, l.id, l.sent, reached, m.ID)
	case l.over != 0 && l.over <= reached:
		g.w.fail("promise 8: message %d ended with entry %d, but was read on %s after entry %d", l.offset, l.over, n.name, reached)
	case l.deadline <= now || m.ExpiresInMS != l.deadline-now:
		g.w.fail("promise 8: message %d expires at %d, but was read at %d with %d ms left", l.offset, l.deadline, now, m.ExpiresInMS)
	case m.Attempts > l.attempts:
		g.w.fail("promise 8: message %d was read with %d attempts, want at most %d", l.offset, m.Attempts, l.attempts)
	case m.Attempts == l.attempts && l.due > now:
		g.w.fail("promise 8: message %d was read %d ms before it is due", l.offset, l.due-now)
	}
	if body, err := mail.DecodeBody(n.readBody(m.Key)); err != nil || string(body.Data) != l.text {
		g.w.fail("promise 8: the body of message %d on %s is %q (%v), want %q", l.offset, n.name, body.Data, err, l.text)
	}
}

// readBody returns the body of a message, from the replica or from the image.
func (n *node) readBody(key mail.BodyKey) []byte {
	if record, known := n.replica.Mail().Unflushed(record.KindBody, key[:]); known {
		return record
	}
	return n.disk.records[string(append([]byte{byte(record.KindBody)}, key[:]...))]
}

// checkUnread checks a message that the page could hold. If it is not there, there must
// be a reason.
func (g *mailOracle) checkUnread(n *node, b *mailbox, page *mail.Page, l *mailMessage, now, reached uint64) {
	if l.deadline <= now && g.diesAtExpiry(b, l) {
		return
	}

	expired := l.state == mail.MessageExpired && l.over <= reached || l.over == 0 && l.deadline <= now
	read := slices.ContainsFunc(page.Messages, func(m mail.Message) bool { return m.Offset == l.offset })
	switch gap := page.Gap; {
	case expired && (gap == nil || l.offset < gap.From || l.offset > gap.To):
		g.w.fail("promise 8: message %d expired, and %s showed no gap (%v)", l.offset, n.name, gap)
	case l.over == 0 && l.attempts == 0 && !read && !expired:
		g.w.fail("promise 8: message %d is pending, but is missing in a page from %s after entry %d", l.offset, n.name, reached)
	}
}
