package clientsdk

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

func TestSendArrivesOnceWhateverAnswerIsLost(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.lose = 1 })
		b.node("n3", func(n *modelNode) { n.lose = 0 })
		sent, err := b.client.Send(t.Context(), "web-1", Message{From: "billing", Body: map[string]int{"n": 7}})
		if err != nil || !sent.Duplicate || sent.Offset != 1 || sent.State != "pending" {
			t.Errorf("%+v, %v", sent, err)
		}
		if n := len(b.record("POST")); n != 3 || len(b.states("web-1")) != 1 {
			t.Errorf("%d tries, messages %v", n, b.states("web-1"))
		}
		b.all(func(n *modelNode) { n.lose = 9 })
		m := Message{ID: call.NewUUID(), Body: "again"}
		if _, err := b.client.Send(t.Context(), "web-1", m); !transport.IsUnreachable(err) {
			t.Errorf("got %v", err)
		}
		b.all(func(n *modelNode) { n.lose = 0 })
		if sent, err := b.client.Send(t.Context(), "web-1", m); err != nil || !sent.Duplicate || sent.Offset != 2 || sent.ID != m.ID {
			t.Errorf("%+v, %v", sent, err)
		}
	})
}

// Only a message with the default TTL raises a warning when it expires unread.
func TestEveryTryOfASendKeepsTheDefaultTTL(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.node("n1", func(n *modelNode) { n.silent = true })
		b.post(t, 1)

		var got []int64
		for _, m := range posted[wire.NewMessage](t, b, "/messages") {
			got = append(got, m.TTLMS)
		}
		if want := []int64{0, 0}; !slices.Equal(got, want) {
			t.Errorf("got tries with the TTLs %v, want %v", got, want)
		}
	})
}

// TestTriesOfASendShareTheTTL: a message has a TTL of 20 s, and one node leaves it
// unanswered for 6 s. It gets a TTL of 14 s at the next node, and is not sent after its
// time is over.
func TestTriesOfASendShareTheTTL(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		c, err := New(Config{Endpoints: endpoints[:1], Transport: b.cluster})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		b.node("n1", func(n *modelNode) { n.silent = true })
		if _, err := c.Send(t.Context(), "web-1", Message{Body: 1, TTL: 20 * time.Second}); !transport.IsUnreachable(err) {
			t.Errorf("got %v", err)
		}
		last := 20_001
		sent := posted[wire.NewMessage](t, b, "/messages")
		for i, m := range sent {
			if at := 20_000 - 6000*i; int(m.TTLMS) > at || int(m.TTLMS) < at-1000 || int(m.TTLMS) >= last {
				t.Errorf("try %d has a TTL of %d ms", i, m.TTLMS)
			}
			last = int(m.TTLMS)
		}
		if _, err := c.Send(t.Context(), "web-1", Message{Body: 1, TTL: 2 * time.Second}); !errors.Is(err, ErrMessageExpired) || !transport.IsUnreachable(err) {
			t.Errorf("got %v", err)
		}
		if n := len(posted[wire.NewMessage](t, b, "/messages")) - len(sent); n != 1 || len(sent) != 3 {
			t.Errorf("%d and %d tries", len(sent), n)
		}
	})
}

func TestMessagesAreSpelledAsInTheContract(t *testing.T) {
	for _, e := range []struct {
		message Message
		want    string
	}{
		{Message{ID: "x"}, `{"id":"x","body":null}`},
		{Message{ID: "x", From: "a", Body: []int{1}, TTL: time.Second}, `{"id":"x","from":"a","body":[1],"ttl_ms":1000}`},
		{Message{ID: "x", Binary: []byte{0, 255}, TTL: time.Microsecond}, `{"id":"x","body_b64":"AP8=","ttl_ms":1}`},
		{Message{ID: "x", Binary: []byte{}}, `{"id":"x","body_b64":""}`},
	} {
		bubble(t, func(t *testing.T, b *bench) {
			if _, err := b.client.Send(t.Context(), "web-1", e.message); err != nil {
				t.Fatal(err)
			}
			if got := b.record("POST")[0]; got.body != e.want || got.path != "/v1/mailboxes/web-1/messages" {
				t.Errorf("sent %s to %s", got.body, got.path)
			}
		})
	}
}

func TestMessagesThatCannotBeSent(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		if _, err := b.client.Send(t.Context(), "a", Message{Body: 1, Binary: []byte{1}}); !errors.Is(err, wire.CodeInvalidRequest) {
			t.Errorf("a body and bytes: %v", err)
		}
		if _, err := b.client.Send(t.Context(), "a", Message{Body: func() {}}); err == nil {
			t.Error("a function was sent")
		}
		for name, err := range map[string]error{
			"send": second(b.client.Send(t.Context(), "", Message{})), "messages": second(b.client.messages(t.Context(), "", call.MessagesQuery{})),
			"ack": second((caller{b.client}).Ack(t.Context(), "", wire.Ack{})), "nack": second((caller{b.client}).Nack(t.Context(), "", wire.Nack{})),
			"mailbox": second(b.client.mailbox(t.Context(), "")), "state": second(b.client.messageState(t.Context(), "a", "")),
		} {
			if !errors.Is(err, wire.CodeInvalidRequest) {
				t.Errorf("%s of nobody: %v", name, err)
			}
		}
		if len(b.record("POST")) != 0 {
			t.Error("something was sent")
		}
	})
}

func TestMailIsAskedForAsInTheContract(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var asked *url.URL
		b.seen = func(r *http.Request) { asked = r.URL }
		_, _ = b.client.messages(t.Context(), "a:b", call.MessagesQuery{After: 7, Limit: 5, Wait: 1500 * time.Millisecond}, AtLeast(9))
		if asked.Path != "/v1/mailboxes/a:b/messages" || asked.RawQuery != "after=7&limit=5&min_revision=9&wait_ms=1500" {
			t.Errorf("asked %s", asked)
		}
	})
}

func TestAPollIsNoRoundTrip(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		if _, err := b.client.messages(t.Context(), "a", call.MessagesQuery{Wait: time.Minute}); err != nil {
			t.Fatal(err)
		}
		if q := b.client.meter.quality(); q.Samples != 0 {
			t.Errorf("%+v", q)
		}
	})
}

func TestWhichNacksAreTriedAgain(t *testing.T) {
	for attempt, tries := range map[uint32]int{0: 1, 1: 3} {
		bubble(t, func(t *testing.T, b *bench) {
			b.all(func(n *modelNode) { n.lose = 9 })
			_, _ = (caller{b.client}).Nack(t.Context(), "a", wire.Nack{IDs: []string{"x"}, Attempt: attempt})
			if n := len(b.record("POST")); n != tries {
				t.Errorf("attempt %d: %d tries, want %d", attempt, n, tries)
			}
		})
	}
}

func TestReceivedMessagesAreDecoded(t *testing.T) {
	m, err := newReceived("a", &wire.Message{ID: "x", Offset: 7, Body: []byte(`{"n":7}`), Attempts: 2, Reason: "no", EnqueuedAt: 1000})
	var body struct{ N int }
	if err != nil || m.Decode(&body) != nil || body.N != 7 || m.To != "a" || m.Attempts != 2 || m.EnqueuedAt.Unix() != 1 {
		t.Errorf("%+v, %v, %v", m, body, err)
	}
	if err := m.Decode(new(string)); err == nil {
		t.Error("an object became a string")
	}
	m, err = newReceived("a", &wire.Message{BodyB64: new("AP8=")})
	if err != nil || !slices.Equal(m.Binary, []byte{0, 255}) || m.Decode(&body) == nil {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err = newReceived("a", &wire.Message{BodyB64: new("?")}); err == nil {
		t.Error("no base64 was decoded")
	}
}
