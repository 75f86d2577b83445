package transport

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
)

// deafNode returns the node of a client that ignores all pushes.
func deafNode() *Node {
	c := &Client{Config: Config{MaxAnswer: 1 << 20}, session: &session{listener: deafListener{}}}
	return &Node{URL: &url.URL{Host: "node"}, client: c}
}

type deafListener struct{ Listener }

func (deafListener) Pushed(*Link, string, []byte) {}

// FuzzLink sends a session whatever a node could send. An answer must reach at most one
// caller, the one that has asked, and only once.
func FuzzLink(f *testing.F) {
	f.Add([]byte(`{"op":"ok","rid":7,"revision":1}`))
	f.Add([]byte(`{"op":"error","rid":null,"code":"invalid"}`))
	f.Add([]byte(`{"op":"message","ns":"default","to":"a","message":{"id":"x","offset":1,"body":{}}}`))
	f.Add([]byte(`{"op":"lost","id":"a","epoch":1,"certificate":{}}`))
	f.Fuzz(func(t *testing.T, frame []byte) {
		l := newLink(deafNode(), nil, nil)
		answers := make(chan linkAnswer, 2)
		l.waits.Store(uint64(7), answers)
		for range 2 {
			if l.dispatchFrame(frame) != nil {
				break
			}
		}
		if len(answers) > 1 {
			t.Error("answered twice")
		}
	})
}

func TestOnlyAPlainSuccessSkipsTheDecoder(t *testing.T) {
	for frame, want := range map[string]uint64{
		`{"op":"ok","rid":42,"epoch":7}`:     42,
		`{"op":"ok","rid":42}`:               0,
		`{"op":"ok","rid":null,"epoch":7}`:   0,
		`{"op":"ok","rid":-1,"epoch":7}`:     0,
		`{"op":"error","rid":42,"status":1}`: 0,
		`42,`:                                0,
	} {
		if rid, ok := successRID([]byte(frame)); rid != want || ok != (want > 0) {
			t.Errorf("%s: rid %d, %v", frame, rid, ok)
		}
	}
}

func TestFramesAreGathered(t *testing.T) {
	near := new(counted)
	g := &batchedConn{Conn: near}
	ws := newClientConn(t, g, near)
	l := newLink(deafNode(), ws, g)
	for range linkQueue {
		l.out <- []byte(`{"op":"heartbeat"}`)
	}
	near.writes = 0
	if err := l.writeBatch(<-l.out); err != nil || near.writes != 1 || len(l.out) != 0 {
		t.Errorf("%d writes for %d frames, %v", near.writes, linkQueue, err)
	}
	for range 3 {
		l.out <- []byte(strings.Repeat("x", 40<<10))
	}
	near.writes = 0
	if err := l.writeBatch(<-l.out); err != nil || near.writes != 1 || len(l.out) != 1 || cap(g.buf) != 0 {
		t.Errorf("%d writes, %d frames left, %d bytes kept, %v", near.writes, len(l.out), cap(g.buf), err)
	}
	_ = ws.WriteControl(websocket.PongMessage, nil, time.Time{}) // not held, it leaves at once
	if near.writes != 2 {
		t.Errorf("%d writes", near.writes)
	}
}

func TestJoinedPartsAreBounded(t *testing.T) {
	l, part := newLink(deafNode(), nil, nil), []byte(`{"op":"part","text":"abc","more":true}`)
	l.client.MaxAnswer = 5
	if first, second := l.dispatchFrame(part), l.dispatchFrame(part); first != nil || !errors.Is(second, ErrTooLarge) {
		t.Errorf("got %v, then %v", first, second)
	}
}

func TestACancelledRequestLeavesNoWaiter(t *testing.T) {
	l := newLink(deafNode(), nil, nil)
	ctx, cancel := context.WithCancel(t.Context())
	_, err := l.sendRequest(ctx, bootclock.Instant{}, func(uint64) []byte { cancel(); return nil })
	if _, waits := l.waits.Load(uint64(1)); !errors.Is(err, context.Canceled) || waits {
		t.Errorf("got %v, and the waiter is left: %t", err, waits)
	}
}

// BenchmarkSessionFrame measures how a heartbeat is encoded as a frame of a session.
func BenchmarkSessionFrame(b *testing.B) {
	c := new(Client)
	k := Call{Op: wire.OpHeartbeat, About: "web-1"}
	k.Body = []byte(`{"epoch":4711,"seq":17}`)
	b.ReportAllocs()
	for rid := uint64(1); b.Loop(); rid++ {
		if frame := c.frameOf(k, rid); len(frame) < 50 {
			b.Fatalf("%s", frame)
		}
	}
}

// counted is a connection that counts its writes.
type counted struct {
	net.Conn
	writes int
}

func (c *counted) Write(b []byte) (int, error) {
	c.writes++
	return c.Conn.Write(b)
}

// newClientConn makes a WebSocket over g, to a server that reads and ignores all frames.
func newClientConn(t *testing.T, g *batchedConn, near *counted) *websocket.Conn {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ws, err := new(websocket.Upgrader).Upgrade(w, r, nil); err == nil {
			for err == nil {
				_, _, err = ws.NextReader()
			}
			_ = ws.Close()
		}
	}))
	t.Cleanup(server.Close)

	dialer := websocket.Dialer{NetDial: func(network, address string) (_ net.Conn, err error) {
		near.Conn, err = net.Dial(network, address)
		return g, err
	}}
	ws, _, err := dialer.Dial("ws://"+server.Listener.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ws.Close() })
	return ws
}
