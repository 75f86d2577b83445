package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestAckUpToEndsAMessageThatWasPushedAgain(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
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
		token := showing(g.first)
		s := g.dialSession(token)
		id := s.request(wire.OpSend, object{"to": "a", "body": 1}).ok(t)["id"].(string)
		s.request(wire.OpNack, object{"id": "a", "ids": []any{id}}).ok(t)
		ack := func() uint64 { return s.request(wire.OpAck, object{"id": "a", "up_to": 1}).ok(t).number(t, "acked") }
		g.node.pass(time.Second)
		for _, path := range []string{"/v1/mailboxes", box, box + "/waiting", box + "/dead", box + "/messages/" + id} {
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

func TestPushThatTheSDKDiscardsIsNoRedelivery(t *testing.T) {
	n, c := newServer(t)
	sdk, err := clientsdk.New(clientsdk.Config{Endpoints: []string{c.base}, Session: true})
	if err != nil {
		t.Fatal(err)
	}
	defer sdk.Close()
	ctx := t.Context()
	if _, err := sdk.Register(ctx, clientsdk.Registration{ID: "a", TTL: time.Minute}); err != nil {
		t.Fatal(err)
	}
	sent := into[wire.Sent](c.do("POST", "/v1/mailboxes/a/messages", `{"body":1}`).is(201))
	awaitPush := func(after int) (count int) { // a session that reconnects gets more pushes
		testenv.Eventually(t, time.Minute, fmt.Sprint("a push after the first ", after), func() bool {
			_, metric, _ := strings.Cut(string(c.do("GET", "/metrics", "").body), "\nrollcall_session_messages_total ")
			_, _ = fmt.Sscan(metric, &count)
			return count > after
		})
		return count
	}
	ack := func() int {
		done, err := admin.New(sdk).Ack(ctx, "a", wire.Ack{UpTo: sent.Offset})
		if err != nil {
			t.Fatal(err)
		}
		return done.Acked
	}
	pushes := awaitPush(0)
	if _, err := admin.New(sdk).Nack(ctx, "a", wire.Nack{IDs: []string{sent.ID}}); err != nil {
		t.Fatal(err)
	}
	n.pass(time.Second)
	awaitPush(pushes)
	if ack()+ack() != 0 { // the first may overtake the push, the second cannot
		t.Fatal("the message ended although the program has not seen it again")
	}
	if _, err := admin.New(sdk).Messages(ctx, "a", admin.MessagesQuery{}); err != nil {
		t.Fatal(err)
	}
	if ack() != 1 {
		t.Error("the message was spared after its redelivery")
	}
}
