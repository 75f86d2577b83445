package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

const nackFirst = `{"ids":["` + firstUUID + `"],"reason":"jammed"}`

func (c *client) mailOpenAndClose() {
	c.mail("a", `{"id":"`+firstUUID+`","body":"open","ttl_ms":600000}`)
	c.mail("a", `{"id":"`+secondUUID+`","body":"close","ttl_ms":600000}`)
}

func TestANackHoldsBackTheLaterMessages(t *testing.T) {
	n, c := newServer(t)
	c.mailOpenAndClose()
	if page := c.read(boxOfA + "/messages"); offsets(page) != "1 2" || !page.Messages[0].Ordered || page.Messages[0].Blocking {
		t.Fatalf("got %+v, want both messages, ordered and not blocking", page)
	}

	for attempt := range 8 {
		nacked := into[wire.Nacked](c.do("POST", boxOfA+"/nack", nackFirst).is(200))
		again := fmt.Sprintf("%s/messages?after=0&min_revision=%d", boxOfA, nacked.Revision)
		if page := c.read(again); offsets(page) != "" {
			t.Fatalf("in the pause after nack %d: got %+v, want no message", attempt+1, page)
		}

		n.pass(30 * time.Second)
		if page := c.read(again); offsets(page) != "1" || !page.Messages[0].Blocking {
			t.Fatalf("after nack %d: got %+v, want only the failed message, blocking", attempt+1, page)
		}
	}

	c.do("POST", boxOfA+"/ack", `{"up_to":1}`).is(200)
	if page := c.read(boxOfA + "/messages?after=1"); offsets(page) != "2" {
		t.Errorf("after the ack: got %+v, want the second message", page)
	}
}

func TestMailThatExpiresBehindAFailureIsADeadLetter(t *testing.T) {
	n, c := newServer(t)
	c.mailOpenAndClose()
	c.do("POST", boxOfA+"/nack", nackFirst).is(200)
	n.pass(6 * time.Minute)
	n.pass(6 * time.Minute)

	dead := into[wire.DeadPage](c.do("GET", boxOfA+"/dead", "").is(200)).Messages
	if len(dead) != 2 || dead[0].Reason != "jammed" || dead[1].Reason != "expired behind a failed message" {
		t.Errorf("got the dead letters %+v, want both messages with their reasons", dead)
	}
	if page := c.read(boxOfA + "/messages"); page.Gap != nil {
		t.Errorf("got the gap %+v, want none", page.Gap)
	}
}

func TestALaggingNodeDoesNotRepeatAFailedMessageAfterItsSuccessor(t *testing.T) {
	n, c := newServer(t)
	c.mailOpenAndClose()
	c.do("POST", boxOfA+"/nack", nackFirst).is(200)
	n.pass(time.Second)

	n.Mu.Lock()
	n.unapplied = []registry.Command{&registry.Redeliver{NS: "default", ID: "a", Deliveries: []mail.Delivery{{Offset: 1, Attempts: 1}}}}
	n.unapplied = append(n.unapplied, &registry.Ack{NS: "default", ID: "a", UpTo: 2})
	n.Mu.Unlock()

	if page := c.read(boxOfA + "/messages"); offsets(page) != "" {
		t.Errorf("got %+v, want no message: another node has stored both acks", page)
	}
}

func newServerBelowReliableMail(t *testing.T) *client {
	n, c := newServer(t)
	n.Mu.Lock()
	n.Replica = registry.NewReplica("n1")
	n.Replica.Expiry().Lead(1)
	n.apply(&registry.SetRules{Level: core.ReliableMailRules - 1}, &registry.Serve{Term: 1, ClusterID: "c1"})
	n.Mu.Unlock()

	return c
}

func TestANackBelowItsRulesLevelIsAPlainOne(t *testing.T) {
	c := newServerBelowReliableMail(t)
	c.mailOpenAndClose()
	for attempt := 1; attempt <= 5; attempt++ {
		got := into[wire.Nacked](c.do("POST", boxOfA+"/nack", `{"ids":["`+firstUUID+`"],"give_up":true,"unordered":true}`).is(200))
		if got.Nacked != 1 || got.Dead != attempt/5 {
			t.Fatalf("nack %d: got %+v, want a dead letter only at the fifth", attempt, got)
		}
		if page := c.read(boxOfA + "/messages"); offsets(page) != "2" || page.Messages[0].Ordered {
			t.Fatalf("after nack %d: got %+v, want the second message, not ordered", attempt, page)
		}
	}
}
