package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// backlog is a mailbox "a" whose messages a session has been pushed once.
type backlog struct {
	*testSession
	node   *node
	client *client
	epoch  uint64
	ids    []string // of the messages, by offset - 1
}

func testBacklog(t *testing.T, count int, test func(*testing.T, *backlog)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		_, c := servePipes(t, api.Config{Node: n})
		b := &backlog{testSession: c.openJSONSession(), node: n, client: c}
		for range count {
			b.ids = append(b.ids, c.mail("a", `{"body":1}`).ID)
		}

		b.epoch = b.register("a")
		b.pushedOffsets("a", count)
		test(t, b)
	})
}

func (b *backlog) rewind() {
	b.t.Helper()
	b.request(wire.OpRewind, object{"id": "a"}).ok(b.t)
}

// expectPushes checks that the messages from first to last are pushed, and no others.
func (b *backlog) expectPushes(first, last int) {
	b.t.Helper()
	var want []string
	for offset := first; offset <= last; offset++ {
		want = append(want, fmt.Sprint(offset))
	}

	if got := b.pushedOffsets("a", len(want)); got != strings.Join(want, " ") {
		b.t.Fatalf("got the offsets %s, want %d to %d", got, first, last)
	}
	synctest.Wait()
	b.expectNothingPushed()
}

func TestRewindPushesTheMessagesBehindAFailureAgain(t *testing.T) {
	testBacklog(t, 5, func(t *testing.T, b *backlog) {
		b.request(wire.OpAck, object{"id": "a", "up_to": 1}).ok(t)
		b.request(wire.OpNack, object{"id": "a", "ids": b.ids[1:2]}).ok(t)
		b.rewind()
		b.expectNothingPushed()

		b.node.pass(time.Second)
		b.expectPushes(2, 2)

		// The client may have ignored that push, because it came before this response.
		b.rewind()
		b.expectPushes(2, 2)

		b.request(wire.OpAck, object{"id": "a", "ids": b.ids[1:2]}).ok(t)
		b.expectPushes(3, 5)
	})
}

func TestPushesAfterARewindGrowWithTheAcks(t *testing.T) {
	testBacklog(t, 300, func(t *testing.T, b *backlog) {
		began := time.Now()
		b.rewind()
		b.expectPushes(1, 32)

		b.request(wire.OpAck, object{"id": "a", "up_to": 32}).ok(t)
		b.expectPushes(33, 96)
		b.request(wire.OpAck, object{"id": "a", "up_to": 96}).ok(t)
		b.expectPushes(97, 224)

		b.rewind()
		b.expectPushes(97, 128)
		if waited := time.Since(began); waited != 0 {
			t.Errorf("got a wait of %v, want none", waited)
		}
	})
}

func TestPushesAfterARewindContinueWithoutAcks(t *testing.T) {
	testBacklog(t, 70, func(t *testing.T, b *backlog) {
		began := time.Now()
		b.rewind()
		b.expectPushes(1, 32)

		time.Sleep(900 * time.Millisecond)
		b.client.mail("a", `{"body":"does not postpone the refill"}`)
		b.expectPushes(33, 64)
		b.expectPushes(65, 71)
		if waited := time.Since(began).Round(100 * time.Millisecond); waited != 2*time.Second {
			t.Errorf("got a wait of %v, want 2s", waited)
		}
	})
}

func TestRewindAppliesToALeaseThatComesBack(t *testing.T) {
	testBacklog(t, 3, func(t *testing.T, b *backlog) {
		other := b.client.openJSONSession()
		other.request(wire.OpHeartbeat, object{"id": "a", "epoch": b.epoch, "seq": 1}).ok(t)
		other.pushedOffsets("a", 3)
		synctest.Wait()

		b.rewind()
		b.expectNothingPushed()
		other.expectNothingPushed()

		b.request(wire.OpHeartbeat, object{"id": "a", "epoch": b.epoch, "seq": 2}).ok(t)
		b.expectPushes(1, 3)
	})
}

func TestRewindOpensNoMailbox(t *testing.T) {
	testBacklog(t, 1, func(t *testing.T, b *backlog) {
		other := b.client.openJSONSession()
		other.request(wire.OpRewind, object{"id": "a"}).ok(t)
		other.request(wire.OpRewind, nil).refused(t, wire.CodeInvalidRequest, "id")
		other.request(wire.OpRewind, object{"id": "a", "after": 1}).refused(t, wire.CodeInvalidRequest, "after")

		other.expectNothingPushed()
		b.expectNothingPushed()
	})
}

func TestRewindResponsePassesNoMessageInParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := servePipes(t, api.Config{Node: newNode()})
		s := openThinSession(t, c, wire.SessionParts, 8000)
		for range 2 {
			c.mail("valve", `{"body":"`+strings.Repeat("x", 60_000)+`"}`)
		}

		var got []any
		want := []any{1.0, "rewound", 1.0, 2.0}
		s.readUntil(func() { s.send(object{"op": wire.OpRewind, "rid": "rewound", "id": "valve"}) }, func(frame object) bool {
			if message, ok := frame["message"].(map[string]any); ok {
				got = append(got, message["offset"])
			} else {
				got = append(got, frame.ok(t)["rid"])
			}
			return len(got) == len(want) || got[0] != want[0]
		})

		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		if s.slowestBeat > 3*time.Second {
			t.Errorf("got a heartbeat of %v, want at most 3s", s.slowestBeat)
		}
	})
}
