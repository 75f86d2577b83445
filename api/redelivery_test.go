package api_test

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func TestAckUpToEndsAMessageThatWasPushedAgain(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		g.node.do(&registry.SetRules{Level: registry.RedeliveryRules})
		s := g.dialSession(showing(g.first))
		s.register("a")
		sent := s.request(wire.OpSend, object{"to": "a", "body": 1}).ok(t)
		s.nextPushed(wire.OpMessage)
		s.request(wire.OpNack, object{"id": "a", "ids": []any{sent["id"]}}).ok(t)
		ack := func() uint64 { return s.request(wire.OpAck, object{"id": "a", "up_to": 1}).ok(t).number(t, "acked") }
		if ack() != 0 {
			t.Error("the message ended before its redelivery")
		}
		g.node.pass(time.Second)
		s.nextPushed(wire.OpMessage)
		if ack() != 1 {
			t.Error("the message was spared after its redelivery")
		}
	})
}

func TestInspectingAMailboxIsNoRedelivery(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		const box = "/v1/mailboxes/a"
		g.node.do(&registry.SetRules{Level: registry.RedeliveryRules})
		token := showing(g.first)
		s := g.dialSession(token)
		id := s.request(wire.OpSend, object{"to": "a", "body": 1}).ok(t)["id"].(string)
		s.request(wire.OpNack, object{"id": "a", "ids": []any{id}}).ok(t)
		ack := func() uint64 { return s.request(wire.OpAck, object{"id": "a", "up_to": 1}).ok(t).number(t, "acked") }
		g.node.pass(time.Second)
		for _, path := range []string{"/v1/mailboxes", box, box + "/dead", box + "/messages/" + id} {
			g.do("GET", path, "", token).is(200)
		}
		g.do("HEAD", box+"/messages", "", token).is(200)
		if ack() != 0 {
			t.Error("the message ended before its redelivery")
		}
		g.do("GET", box+"/messages", "", token).is(200)
		if ack() != 1 {
			t.Error("the message was spared after its redelivery")
		}
	})
}
