package api_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

// withVirtualTime calls f with a server and one session of it, in a synctest bubble.
func withVirtualTime(t *testing.T, f func(t *testing.T, n *node, s *api.Server, l *testSession)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		s, c := servePipes(t, api.Config{Node: n})
		dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}, NetDialContext: c.http.Transport.(*http.Transport).DialContext}
		ws, _, err := dialer.Dial("ws://localhost/v1/session", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer ws.Close()
		f(t, n, s, &testSession{t: t, ws: ws})
	})
}

// TestPingsKeepSessionOpen checks that the server sends a ping every 15 s, and keeps a
// session whose client only answers them.
func TestPingsKeepSessionOpen(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		pings := 0
		l.ws.SetPingHandler(func(data string) error {
			pings++
			return l.ws.WriteControl(websocket.PongMessage, []byte(data), time.Now().Add(time.Second))
		})
		l.ws.SetReadDeadline(time.Now().Add(10*time.Minute + time.Second))
		if _, _, err := l.ws.ReadMessage(); !isTimeout(err) || pings != 40 {
			t.Errorf("%d pings, then %v", pings, err)
		}
	})
}

// TestIdleSessionOnlyAwaitsInput checks that neither a request nor a pong leaves a goroutine with
// a deep stack behind.
func TestIdleSessionOnlyAwaitsInput(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, _ *node, _ *api.Server, l *testSession) {
		l.request("watch", nil).ok(t)
		l.ws.SetReadDeadline(time.Now().Add(20 * time.Second))
		for err := error(nil); err == nil; { // responds to the ping
			_, _, err = l.ws.ReadMessage()
		}
		synctest.Wait()
		dump := make([]byte, 4<<20)
		own, _, _ := strings.Cut(string(dump[:runtime.Stack(dump, false)]), "]")
		_, bubble, _ := strings.Cut(own, ", ")
		var found []string
		for g := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
			if strings.Contains(g, bubble+"]") && (strings.Contains(g, "session.(*session)") || strings.Contains(g, "session.(*writer)")) {
				found = append(found, g)
			}
		}
		if len(found) != 1 || !strings.Contains(found[0], "awaitInput(") {
			t.Errorf("the session has these goroutines:\n%s", strings.Join(found, "\n\n"))
		}
	})
}

func isTimeout(err error) bool {
	late, ok := err.(net.Error)
	return ok && late.Timeout()
}

// TestSessionBookmarks checks that a watch without events sends bookmarks with its
// revision.
func TestSessionBookmarks(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		l.register("a")
		l.send(object{"op": "watch", "rid": "w", "after": 1, "service": "web"})
		l.awaitAnswer("w").ok(t)
		for range 3 {
			frame := l.nextPushed(wire.OpEvent)
			event := frame["event"].(map[string]any)
			if frame["rid"] != "w" || event["type"] != "bookmark" || event["revision"] != 1.0 {
				t.Errorf("pushed %v", frame)
			}
		}
	})
}

// TestSessionWatchEndsWhenStale checks that the watches of a session end when the node
// has no leader, like those over HTTP, and that the session goes on.
func TestSessionWatchEndsWhenStale(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		l.send(object{"op": "watch", "rid": "w", "after": 0})
		l.awaitAnswer("w").ok(t)
		n.becomes(api.Status{Leader: "n2", Staleness: 6 * time.Second, StalenessKnown: true})
		l.awaitAnswer("w").refused(t, wire.CodeTooStale, "")
		l.request("watch", object{"after": 0}).ok(t)
		l.register("a")
	})
}

// TestSilentClientIsDisconnected checks that a session closes after 45 s without a
// frame of the client, and that its lease stays.
func TestSilentClientIsDisconnected(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		l.register("a")
		l.ws.SetPingHandler(func(string) error { return nil })
		start := time.Now()
		l.ws.SetReadDeadline(start.Add(time.Hour))
		_, _, err := l.ws.ReadMessage()
		if took := time.Since(start); !websocket.IsCloseError(err, websocket.ClosePolicyViolation) || took < 44*time.Second || took > 46*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
		n.View(func(r *registry.Replica, _ time.Duration) {
			if _, lives := r.Leases().Get("default", "a"); !lives {
				t.Error("closing ended the lease")
			}
		})
	})
}

// TestSessionDisconnectsClientThatNeverReads checks that the node reads only a few
// messages for a client that does not read, disconnects the client, and keeps its
// messages.
func TestSessionDisconnectsClientThatNeverReads(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		l.register("a")
		for range 1000 {
			n.do(&registry.Send{
				NS: "default", ID: "a", Message: mail.MessageID{byte(n.Revision()), byte(n.Revision() >> 8)}, TTL: 1e9,
				Body: mail.Body{Binary: true, Data: make([]byte, 10<<10)},
			})
		}
		synctest.Wait()
		held := n.records.Load()
		if held > 20 {
			t.Errorf("%d messages were read for a client that does not read", held)
		}
		time.Sleep(11 * time.Second) // virtual time
		synctest.Wait()
		if n.records.Load() != held {
			t.Error("the node reads more messages for the client")
		}
		l.ws.SetReadDeadline(time.Now().Add(time.Second))
		for err := error(nil); err == nil; {
			if _, _, err = l.ws.ReadMessage(); isTimeout(err) {
				t.Error("the client is still connected")
			}
		}
		n.View(func(r *registry.Replica, _ time.Duration) {
			if got := r.Mail().Mailbox("default", "a", 0).Pending; got != 1000 {
				t.Errorf("%d messages are pending, want 1000", got)
			}
		})
	})
}

// TestDrainingIsBounded checks that a request without an answer does not keep the
// server from closing.
func TestDrainingIsBounded(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		epoch := l.register("a")
		n.gate = make(chan struct{})
		l.send(object{"op": "heartbeat", "rid": "x", "id": "a", "epoch": epoch, "seq": 1})
		synctest.Wait()
		start := time.Now()
		go func() {
			l.nextPushed(wire.OpDraining)
			l.expectClose(websocket.CloseGoingAway)
		}()
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took < 5*time.Second || took > 7*time.Second {
			t.Errorf("closing took %v", took)
		}
		close(n.gate)
	})
}

// TestCloseIsBoundedWhenClientDoesNotRead checks that a client which does not read
// cannot keep the server from closing.
func TestCloseIsBoundedWhenClientDoesNotRead(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		l.register("a")
		n.do(&registry.Send{NS: "default", ID: "a", TTL: 1e9, Body: mail.Body{Data: []byte("1")}})
		synctest.Wait()
		start := time.Now()
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took > 7*time.Second {
			t.Errorf("closing took %v", took)
		}
	})
}

// TestMailIsNotDelayedByEvents checks that a client with more events than it can read
// still gets its mail.
func TestMailIsNotDelayedByEvents(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, n *node, s *api.Server, l *testSession) {
		const events, watches = 400, 50
		l.register("a")
		for i := range events {
			n.do(&registry.Grant{NS: wire.DefaultNS, ID: fmt.Sprint("web-", i), TTL: 3_600_000})
		}
		for i := range watches {
			l.send(object{"op": "watch", "rid": fmt.Sprint("w", i), "after": 1})
			l.awaitAnswer(fmt.Sprint("w", i)).ok(t)
		}
		n.do(&registry.Send{NS: wire.DefaultNS, ID: "a", TTL: 3_600_000, Body: mail.Body{Data: []byte(`1`)}})
		before := 0
		for l.nextFrame()["op"] != wire.OpMessage {
			before++
		}
		if left := events*watches - len(l.pushed); before > left/2 {
			t.Errorf("the message came after %d of %d events that were left", before, left)
		}
	})
}

func TestHubLimitsGrowWithTheSessions(t *testing.T) {
	few, usual, many := api.HubLimits(1, 10), api.HubLimits(1, api.DefaultSessions), api.HubLimits(1, 5*api.DefaultSessions)
	if few.Names != usual.Names || many.Names != 5*usual.Names || many.Topics != 5*usual.Topics || many.Bells != 5*usual.Bells {
		t.Errorf("for few sessions %+v, by default %+v, for five times as many %+v", few, usual, many)
	}
}

// TestIdleSessionsAreSmall checks the memory of an idle session with one lease. That is
// about 8 KiB, 2 to 4 KiB of them the stack of its reader. The measurement includes
// the lease and the client's end, a bare connection.
func TestIdleSessionsAreSmall(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector takes memory of its own")
	}
	const sessions, most = 400, 12 << 10
	_, c := newServer(t)
	open := func(i int) net.Conn {
		conn := c.dial(time.Minute)
		if _, err := io.WriteString(conn, handshake); err != nil {
			t.Fatal(err)
		}
		answers := make([]byte, 1024)
		head := 0
		for !strings.Contains(string(answers[:head]), "\r\n\r\n") {
			head += readSome(t, conn, answers[head:])
		}
		if _, err := conn.Write(maskedFrame(fmt.Sprintf(`{"op":"register","rid":1,"id":"id-%d"}`, i))); err != nil {
			t.Fatal(err)
		}
		readSome(t, conn, answers)
		return conn
	}
	conns := []net.Conn{open(0)}
	before := memoryInUse()
	for i := range sessions {
		conns = append(conns, open(i+1))
	}
	each := (memoryInUse() - before) / sessions
	t.Logf("%d bytes each", each)
	if each > most {
		t.Errorf("a session takes %d bytes, want at most %d", each, most)
	}
	runtime.KeepAlive(conns)
}

const handshake = "GET /v1/session HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n" +
	"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: " + wire.SessionJSON + "\r\n\r\n"

// maskedFrame returns a short text frame with a mask of 0.
func maskedFrame(text string) []byte {
	return append([]byte{0x81, 0x80 | byte(len(text)), 0, 0, 0, 0}, text...)
}

func readSome(t testing.TB, conn net.Conn, b []byte) int {
	t.Helper()
	n, err := conn.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
