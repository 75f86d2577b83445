package registry

import (
	"testing"

	"pgregory.net/rapid"
)

func drawStrict(t *rapid.T) bool { return rapid.IntRange(0, 3).Draw(t, "strict") == 3 }

func newStrictMail(t *testing.T, limits MailLimits) ownerMail {
	b := newOwnerMail(t)
	b.expect(RulesTooOld, strictly(toOwner("valve", 1)))
	b.entry(&SetRules{Level: StrictRules})
	b.entry(&Serve{Term: 1, Retention: Retention{Mail: limits}})
	return b
}

func strictly(c *Deliver) *Deliver {
	c.Strict = true
	return c
}

func TestStrictMessageHoldsBackEachDeviceSeparately(t *testing.T) {
	b := newStrictMail(t, MailLimits{})
	b.expect(OK, deviceGrant("a", "valve"))
	b.deliver(strictly(toOwner("valve", 1)), 1, 0)
	b.deliver(toOwner("valve", 2), 1, 0)
	b.expect(OK, deviceGrant("b", "valve"))
	b.shows("a", 1)
	b.acknowledge("a", 1)
	b.shows("a", 2)
	b.shows("b", 1)
}

func TestFailedStrictMessageDoesNotReachTheNextDevice(t *testing.T) {
	for name, fail := range map[string]Command{
		"dead":    &Nack{NS: "ns", ID: "a", Messages: messageIDs(1)},
		"deleted": &DeleteMail{NS: "ns", Mailbox: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newStrictMail(t, MailLimits{MaxAttempts: 1})
			b.expect(OK, deviceGrant("a", "valve"))
			b.deliver(strictly(toOwner("valve", 1)), 1, 0)
			b.expect(OK, fail)
			b.deliver(toOwner("valve", 2), 1, 0)
			b.acknowledge("a", 2)
			b.expect(OK, deviceGrant("b", "valve"))
			b.shows("b")
		})
	}
}

func TestNothingOvertakesAStrictMessageThatDidNotFit(t *testing.T) {
	small := func(n int) *Deliver {
		c := toOwner("valve", n)
		c.Body.Data = []byte("1")
		return c
	}
	for name, free := range map[string]Command{
		"ack":    &Ack{NS: "ns", ID: "m", Messages: messageIDs(9)},
		"delete": &DeleteMail{NS: "ns", Mailbox: "m"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newStrictMail(t, MailLimits{Bytes: 15})
			b.expect(OK, deviceGrant("m", "valve"))
			b.expect(OK, newSend(9))
			b.deliver(strictly(toOwner("valve", 1)), 0, 1)
			b.deliver(small(2), 0, 1)
			b.expect(OK, free)
			b.deliver(small(3), 1, 0)
			b.shows("m", 1)
			b.acknowledge("m", 1)
			b.shows("m", 2, 3)
		})
	}
}
