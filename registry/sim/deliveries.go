package sim

import (
	"encoding/binary"
	"math"
	"strconv"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

// deliveryLimits have capacity for every copy, and make the registry forget empty mailboxes.
var deliveryLimits = mail.Limits{Idle: 1}

// sendDelivery sends a message to an owner or a room, and sometimes the last one again. Now and then
// it deletes mail instead.
func (a *app) sendDelivery() {
	r := &a.random
	if r.p(0.05) {
		a.deleteDeliveries()
		return
	}
	if a.lastSent == nil || r.p(0.9) {
		a.keys++
		c := &registry.Deliver{NS: ns, TTL: uint64(1000 + r.n(30_000)), Body: mail.Body{Data: []byte(strconv.Itoa(a.keys))}}
		binary.BigEndian.PutUint32(c.Message[:], uint32(a.keys))
		if r.p(0.7) {
			c.Owner = owners[r.n(len(owners))]
		} else {
			c.Service = rooms[r.n(len(rooms))]
		}
		a.pickSender(c)
		a.lastSent = c
	}
	a.submit(a.lastSent)
}

// readDeliveries reads the mailbox of an id, and acknowledges or nacks one message. The lease may
// have ended when that arrives.
func (a *app) readDeliveries(n *node) {
	r := &a.random
	id := a.w.idOf(r.n(devices))
	if r.p(0.3) {
		id = a.spareID()
	}
	if n.replica.Index() == a.w.oracle.newest {
		a.w.oracle.deliveries.checkMailbox(n, id)
	}
	if list := n.pendingMessages(id); len(list) > 0 {
		one := []mail.MessageID{list[r.n(len(list))].ID}
		if r.p(0.8) {
			a.submit(&registry.Ack{NS: ns, ID: id, Messages: one})
		} else {
			a.submit(&registry.Nack{NS: ns, ID: id, Messages: one, Attempt: 1, Reason: "busy"})
		}
	}
}

// pendingMessages includes the messages that were nacked.
func (n *node) pendingMessages(id string) []mail.Message {
	return n.replica.Mail().Messages(ns, id, 0, 100, math.MaxInt64).Messages
}
