package sim

import (
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/mail"
)

// deliveryOracle knows the messages to owners and rooms, and which mailboxes must or may have a copy.
type deliveryOracle struct {
	w       *World
	sent    map[mail.MessageID]*delivery
	waiting []*delivery // for owners, and not acknowledged yet
	inboxes [ids][]messageCopy

	limited       bool // a LimitOwnerMail has taken effect
	sentUnlimited bool // limitedSender has sent before that
}

// delivery is one message to an owner or a room.
type delivery struct {
	*registry.Deliver
	number     int    // in the order of sending
	until      uint64 // cluster time
	recipients int
}

// messageCopy is a message in a mailbox. The copy for a new device is not certain: it may be made
// some entries later, if the message still waits then. Nor are those from limitedSender.
type messageCopy struct {
	*delivery
	certain bool
}

func (o *deliveryOracle) followCommand(c registry.Command, res *registry.Result) {
	switch c := c.(type) {
	case *registry.Deliver:
		o.checkDeliver(c, res)
	case *registry.DeleteMail:
		o.followDelete(c, res)
	case *registry.ForgetOwner:
		if o.w.oracle.owners.followForget(c, res) {
			o.waiting = slices.DeleteFunc(o.waiting, func(d *delivery) bool { return d.Owner == c.Owner })
		}
	case *registry.LimitOwnerMail:
		o.limited = res.Code == core.OK
	case *registry.Ack:
		o.checkAck(c, res.Mail != nil && res.Mail.Acked > 0)
	}
}

func (o *deliveryOracle) checkDeliver(c *registry.Deliver, res *registry.Result) {
	if o.w.oracle.rules < core.PresenceRules || o.isExcused(c, res.Code) {
		return
	}
	d, want := o.sent[c.Message], core.Duplicate
	if d == nil {
		d, want = o.add(c), core.OK
	}
	if res.Code != want || res.Fanout == nil || *res.Fanout != (mail.Fanout{Recipients: d.recipients}) {
		o.w.fail("promise 8: message %s has code %d and %+v, want %d and %d recipients", c.Body.Data, res.Code, res.Fanout, want, d.recipients)
	}
}

func (o *deliveryOracle) add(c *registry.Deliver) *delivery {
	g := &o.w.oracle
	receivers := g.selectLive(func(l *leaseModel) bool { return o.receives(l, c) })
	d := &delivery{Deliver: c, number: len(o.sent), until: o.w.mail.oracle.cluster + c.TTL, recipients: len(receivers)}
	if o.sent[c.Message] = d; c.Owner != "" {
		o.waiting = append(o.waiting, d)
	}
	for _, epoch := range receivers {
		inbox := &o.inboxes[g.leaseOf(epoch).client]
		*inbox = append(*inbox, messageCopy{d, c.Sender != limitedSender})
	}
	o.sentUnlimited = o.sentUnlimited || c.Sender == limitedSender && !o.limited
	o.w.report.Copies += len(receivers)
	return d
}

// receives reports whether a live lease gets a copy: for its owner, for itself, or for a membership.
func (o *deliveryOracle) receives(l *leaseModel, c *registry.Deliver) bool {
	g := &o.w.oracle
	if c.Owner != "" {
		return g.deviceOwner(l) == c.Owner
	}
	return slices.ContainsFunc(g.holders[:], func(i int) bool {
		if i == 0 || g.leases[i-1].spec.Service != c.Service {
			return false
		}
		member := &g.leases[i-1]
		if c.Sender == limitedSender && g.rules >= core.RoomRules && member.spec.Owner == "" { // a ticket reaches only the room
			return false
		}
		if member.spec.Owner != "" && g.deviceOwner(member) == "" {
			member = g.parentOf(member)
		}
		return member == l
	})
}

// checkAck checks that a message stops waiting only by the ack of a mailbox that has it.
func (o *deliveryOracle) checkAck(c *registry.Ack, acked bool) {
	inbox, d := &o.inboxes[o.w.clientIndex(c.ID)], o.sent[c.Messages[0]]
	switch i := indexOfCopy(*inbox, d); {
	case acked && i < 0, !acked && i >= 0 && (*inbox)[i].certain:
		o.w.fail("promise 8: the ack of message %s by %s took effect: %v", d.Body.Data, c.ID, acked)
	case acked:
		*inbox = slices.Delete(*inbox, i, i+1)
		o.waiting = slices.DeleteFunc(o.waiting, func(w *delivery) bool { return w == d })
	}
}

func indexOfCopy(inbox []messageCopy, d *delivery) int {
	return slices.IndexFunc(inbox, func(c messageCopy) bool { return c.delivery == d })
}

// followEvent ends the copies of a lease with it, and gives a new device what waits for its owner.
func (o *deliveryOracle) followEvent(ev *history.Event) {
	g := &o.w.oracle
	l := g.leaseOf(ev.Epoch)
	inbox := &o.inboxes[l.client]
	if c := ev.EndRecord; c != nil && (ev.Lease == nil || g.leaseOf(c.Epoch).spec.Owner != l.spec.Owner) {
		*inbox = nil
	}
	if ev.Type != history.EventRegistered && ev.Type != history.EventReplaced {
		return
	}
	for _, d := range o.waiting {
		if d.Owner == g.deviceOwner(l) && indexOfCopy(*inbox, d) < 0 {
			o.w.report.Waited++
			*inbox = append(*inbox, messageCopy{delivery: d})
		}
	}
}

// expire runs after the commands of an entry.
func (o *deliveryOracle) expire() {
	now := o.w.mail.oracle.cluster
	o.waiting = slices.DeleteFunc(o.waiting, func(d *delivery) bool { return d.until <= now })
	for i, inbox := range &o.inboxes {
		if len(inbox) > 0 {
			o.inboxes[i] = slices.DeleteFunc(inbox, func(c messageCopy) bool { return c.until <= now })
		}
	}
}

// checkMailbox checks a mailbox on a node that has applied all entries. Until it expires, a message
// to an owner has been acknowledged by some device, or it still waits and every device has it.
func (o *deliveryOracle) checkMailbox(n *node, id string) {
	index := o.w.clientIndex(id)
	inbox, owner := o.inboxes[index], o.w.oracle.owners.devices[index]
	read := o.checkMessages(n, id, inbox)
	for _, c := range inbox {
		due := c.certain || c.Sender != limitedSender && c.Owner == owner && slices.Contains(o.waiting, c.delivery) && !n.replica.Cascading()
		if due && !slices.Contains(read, c.delivery) {
			o.w.fail("promise 8: message %s is missing in the mailbox of %s on %s", c.Body.Data, id, n.name)
		}
	}
	o.checkLimit(n)
	for _, owner := range owners {
		want := len(slices.DeleteFunc(slices.Clone(o.waiting), func(d *delivery) bool { return d.Owner != owner }))
		if got := n.replica.Mail().Waiting(ns, owner); got != want {
			o.w.fail("promise 8: %d messages wait for %s on %s, want %d", got, owner, n.name, want)
		}
	}
}

// checkMessages checks that a mailbox has only its own messages, each once and with its body, and
// those to its owner in order. It returns them.
func (o *deliveryOracle) checkMessages(n *node, id string, inbox []messageCopy) (read []*delivery) {
	last := -1
	for _, m := range n.pendingMessages(id) {
		d := o.sent[m.ID]
		body, err := mail.DecodeBody(n.readBody(m.Key))
		switch {
		case indexOfCopy(inbox, d) < 0 || slices.Contains(read, d):
			o.w.fail("promise 8: %s reads message %x on %s, which is not for it, or twice", id, m.ID, n.name)
		case err != nil || string(body.Data) != string(d.Body.Data) || body.Owner != d.Owner || body.Service != d.Service:
			o.w.fail("promise 8: the body of message %s on %s is %+v (%v)", d.Body.Data, n.name, body, err)
		case d.Owner != "" && d.number < last:
			o.w.fail("promise 8: %s reads message %s after a later one", id, d.Body.Data)
		case d.Owner != "":
			last = d.number
		}
		read = append(read, d)
	}
	return read
}
