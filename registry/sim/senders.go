package sim

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// The senders of messages to owners and rooms. The limit is so low that a run reaches it.
const (
	limitedSender = mail.SenderOwner + "eve"
	freeSender    = mail.SenderToken + "app"
	ownerLimit    = 8 * (mail.ChargeOverhead + 3)
)

// pickSender gives most messages a sender.
func (a *app) pickSender(c *registry.Deliver) {
	if c.Sender = [...]string{"", freeSender, limitedSender}[a.random.n(3)]; c.Sender == limitedSender {
		c.TTL += 2 * mail.CopyGraceMS
		a.submit(&registry.LimitOwnerMail{Bytes: ownerLimit})
	}
}

func (a *app) deleteDeliveries() {
	if r := &a.random; r.p(0.5) {
		owner := owners[r.n(len(owners))]
		a.submit(&registry.ForgetOwner{NS: ns, Owner: owner}) // it is refused while the owner is online
		a.submit(&registry.DeleteMail{NS: ns, Owner: owner})
	} else {
		a.submit(&registry.DeleteMail{NS: ns, Sender: [...]string{freeSender, limitedSender}[r.n(2)]})
	}
}

// isExcused reports whether the sender of a message is a reason for the code of a refusal.
func (o *deliveryOracle) isExcused(c *registry.Deliver, code core.Code) bool {
	switch code {
	case core.RulesTooOld:
		return c.Sender != "" && o.w.oracle.rules < core.SenderRules
	case core.OwnerMailFull, core.OwnerWaitingFull, core.OwnerMailTooLarge:
		return c.Sender == limitedSender && o.sent[c.Message] == nil
	}
	return false
}

func (o *deliveryOracle) followDelete(c *registry.DeleteMail, res *registry.Result) {
	if res.Code != core.OK {
		return
	}
	sent := func(d *delivery) bool { return c.Sender != "" && d.Sender == c.Sender }
	o.waiting = slices.DeleteFunc(o.waiting, func(d *delivery) bool { return sent(d) || d.Owner == c.Owner })
	for i, inbox := range &o.inboxes {
		owned := c.Owner != "" && o.w.oracle.owners.devices[i] == c.Owner
		o.inboxes[i] = slices.DeleteFunc(inbox, func(m messageCopy) bool { return owned || sent(m.delivery) })
	}
}

// checkLimit checks that neither sends nor new devices have taken a sender beyond the limit.
// It cannot tell if a message was accepted before the limit was set.
func (o *deliveryOracle) checkLimit(n *node) {
	charged := chargeOf(n, limitedSender)
	if charged > ownerLimit && !o.sentUnlimited {
		o.w.fail("%s is charged %d bytes on %s, beyond the limit of %d", limitedSender, charged, n.name, ownerLimit)
	}
}

func chargeOf(n *node, sender string) uint64 {
	found, _, _ := n.replica.Mail().ScanSenders(0, nil)
	if i := slices.IndexFunc(found, func(u mail.Usage) bool { return u.Name == sender }); i >= 0 {
		return found[i].Bytes
	}
	return 0
}

// unended returns the pending messages of a mailbox, and then its dead letters.
func (b *mailbox) unended() []*mailMessage {
	return slices.Concat(b.inState(mail.MessagePending), b.inState(mail.MessageDead))
}

// applyDelete relies on each sender having one mailbox.
func (g *mailOracle) applyDelete(e *entry, c *registry.DeleteMail) mailAnswer {
	if g.w.oracle.rules < core.SenderRules {
		return g.refuse(core.RulesTooOld)
	}
	b := g.mailboxOf(cmp.Or(c.Mailbox, strings.TrimPrefix(c.Sender, mail.SenderToken)))
	list := b.unended()
	if c.Sender != "" {
		list = slices.DeleteFunc(list, func(l *mailMessage) bool { return l.sender != c.Sender })
		slices.SortFunc(list, func(x, y *mailMessage) int { return cmp.Compare(x.added, y.added) })
	}
	for _, l := range list {
		g.nextRevision(b)
		g.endMessage(e, b, l, mail.MessageExpired)
	}
	return mailAnswer{core.OK, g.w.oracle.revision, mail.Effect{Acked: len(list)}}
}

// checkCharges checks that each sender is charged for exactly its pending messages and dead letters.
func (g *mailOracle) checkCharges(n *node) {
	for i := range g.mailboxes {
		sender, want := g.w.mail.clients[i].sender(), uint64(0)
		for _, l := range g.mailboxes[i].unended() {
			if l.sender == sender {
				want += uint64(len(l.text)) + mail.ChargeOverhead
			}
		}
		if got := chargeOf(n, sender); got != want {
			g.w.fail("%s is charged %d bytes on %s, want %d", sender, got, n.name, want)
		}
	}
}
