package api_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// thinSession is the client of a session behind a slow link with an endless buffer. The link takes
// every frame from the node at once, and delivers it when its bytes have had their time.
type thinSession struct {
	*testSession
	frames chan object // joined from their parts
	epoch  uint64

	slowestBeat time.Duration
	longestGap  time.Duration // between two frames or parts
}

// linkFrame is a frame on the link.
type linkFrame struct {
	data []byte
	kind int // of WebSocket frame
	due  time.Time
}

const linkRoundTrip = 100 * time.Millisecond

func openThinSession(t *testing.T, c *client, protocol string, bytesPerSecond int) *thinSession {
	t.Helper()
	dialer := websocket.Dialer{Subprotocols: []string{protocol}, NetDialContext: c.http.Transport.(*http.Transport).DialContext}
	ws, res, err := dialer.Dial("ws://localhost/v1/session", nil)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	t.Cleanup(func() { ws.Close() })
	s := &thinSession{testSession: &testSession{t: t, ws: ws}, frames: make(chan object, 10_000)}

	link, free := make(chan linkFrame, 10_000), time.Now()
	carry := func(data []byte, kind int) {
		if now := time.Now(); free.Before(now) {
			free = now
		}
		free = free.Add(time.Duration(len(data)) * time.Second / time.Duration(bytesPerSecond))
		link <- linkFrame{data: data, kind: kind, due: free.Add(linkRoundTrip)}
	}
	ws.SetPingHandler(func(payload string) error { carry([]byte(payload), websocket.PingMessage); return nil })
	ws.SetPongHandler(func(payload string) error { carry([]byte(payload), websocket.PongMessage); return nil })
	go func() {
		defer close(link)
		for _, data, err := ws.ReadMessage(); err == nil; _, data, err = ws.ReadMessage() {
			carry(data, websocket.TextMessage)
		}
	}()
	go s.deliver(link)
	return s
}

func (s *thinSession) deliver(link <-chan linkFrame) {
	var joined []byte
	last := time.Now()
	for f := range link {
		select {
		case <-time.After(time.Until(f.due)):
		case <-s.t.Context().Done():
			return
		}
		if f.kind == websocket.PingMessage {
			_ = s.ws.WriteControl(websocket.PongMessage, f.data, time.Time{})
		}
		if f.kind != websocket.TextMessage {
			continue
		}

		gap := time.Since(last)
		last = time.Now()
		var part wire.Part
		if json.Unmarshal(f.data, &part) == nil && part.Op == wire.OpPart {
			if joined = append(joined, part.Text...); part.More {
				s.frames <- object{"op": wire.OpPart, "gap": gap}
				continue
			}
			f.data, joined = joined, nil
		}
		frame := object{"gap": gap}
		if err := json.Unmarshal(f.data, &frame); err != nil {
			s.t.Errorf("%.100s: %v", f.data, err)
		}
		s.frames <- frame
	}
}

// readUntil registers a lease, calls begin, and passes frames to handle until that is done. It renews
// the lease all the time, with one heartbeat in flight.
func (s *thinSession) readUntil(begin func(), handle func(object) (done bool)) {
	s.t.Helper()
	s.send(object{"op": "register", "rid": "register", "id": "valve", "ttl_ms": 3_600_000})

	var asked time.Time
	for seq, deadline := 1, time.Now().Add(10*time.Minute); time.Now().Before(deadline); {
		frame := <-s.frames
		s.longestGap = max(s.longestGap, frame["gap"].(time.Duration))
		switch frame["rid"] {
		case "register":
			s.epoch = frame.ok(s.t).number(s.t, "epoch")
			begin()
		case "beat":
			frame.ok(s.t)
			s.slowestBeat = max(s.slowestBeat, time.Since(asked))
		default:
			if frame["op"] != wire.OpPart && handle(frame) {
				s.slowestBeat = max(s.slowestBeat, time.Since(asked))
				return
			}
			continue
		}
		s.send(object{"op": "heartbeat", "rid": "beat", "id": "valve", "epoch": s.epoch, "seq": seq})
		asked, seq = time.Now(), seq+1
	}
	s.t.Fatal("the bulk did not arrive in 10 minutes")
}

// bulk is something long that a node sends.
type bulk struct {
	needsParts bool
	// run reads the bulk, and returns about how many bytes it has.
	run func(t *testing.T, n *node, c *client, s *thinSession) (bytes int)
}

func mailBulk(count int, body string) func(*testing.T, *node, *client, *thinSession) int {
	return func(t *testing.T, _ *node, c *client, s *thinSession) int {
		t.Helper()
		for range count {
			c.mail("valve", `{"body":"`+body+`"}`)
		}

		got := 0
		s.readUntil(func() {}, func(frame object) bool {
			got++
			if m := object(frame["message"].(map[string]any)); m.number(t, "offset") != uint64(got) || m["body"] != body {
				t.Fatalf("message %d is %.200v", got, fmt.Sprint(m))
			}
			return got == count
		})
		return count * (len(body) + 220)
	}
}

const crowdSize = 600

func grantCrowd(n *node) (ids []string) {
	for i := range crowdSize {
		ids = append(ids, fmt.Sprintf("web-%04d", i))
		n.do(&registry.Grant{NS: wire.DefaultNS, ID: ids[i], TTL: 3_600_000, Spec: lease.Spec{Service: "web"}})
	}
	return ids
}

// crowdBulk sends a request, and expects the crowd in order. leasesIn may send further requests.
func crowdBulk(request object, leasesIn func(*thinSession, object) []any) func(*testing.T, *node, *client, *thinSession) int {
	return func(t *testing.T, n *node, _ *client, s *thinSession) (bytes int) {
		t.Helper()
		ids := grantCrowd(n)
		s.readUntil(func() { s.send(request) }, func(frame object) bool {
			for _, lease := range leasesIn(s, frame) {
				if id := lease.(map[string]any)["id"]; id != ids[0] {
					t.Fatalf("got %v, want %s", id, ids[0])
				}
				raw, _ := json.Marshal(lease)
				ids, bytes = ids[1:], bytes+len(raw)
			}
			return len(ids) == 0
		})
		return bytes
	}
}

func eventOf(frame object) object {
	event, _ := frame["event"].(map[string]any)
	return event
}

func crowdIDs() []string { return grantCrowd(newNode()) }

func bulks() map[string]bulk {
	list := func(members object) []any { leases, _ := members["leases"].([]any); return leases }
	return map[string]bulk{
		"mail":          {run: mailBulk(200, strings.Repeat("x", 1000))},
		"long messages": {run: mailBulk(3, strings.Repeat("é😀", 10_000)), needsParts: true},
		"snapshot": {run: crowdBulk(object{"op": "watch", "rid": 1, "service": "web"}, func(_ *thinSession, frame object) []any {
			return list(eventOf(frame))
		})},
		"events": {run: crowdBulk(object{"op": "watch", "rid": 1, "service": "web", "after": 0}, func(_ *thinSession, frame object) []any {
			if event := eventOf(frame); event != nil {
				return []any{map[string]any(event)}
			}
			return nil
		})},
		"list": {run: crowdBulk(object{"op": "list", "rid": 1, "service": "web", "limit": 1000}, func(s *thinSession, frame object) []any {
			if cursor := frame["next_cursor"]; cursor != nil {
				s.send(object{"op": "list", "rid": 1, "service": "web", "limit": 1000, "cursor": cursor})
			}
			return frame["alive"].([]any)
		})},
		"lookup": {needsParts: true, run: crowdBulk(object{"op": "lookup", "rid": 1, "ids": crowdIDs()}, func(_ *thinSession, frame object) []any {
			return list(frame)
		})},
	}
}

func TestBulkDelaysNoHeartbeat(t *testing.T) {
	for name, b := range bulks() {
		for _, protocol := range []string{wire.SessionJSON, wire.SessionParts} {
			if b.needsParts && protocol != wire.SessionParts {
				continue
			}
			t.Run(name+"/"+protocol, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					const bytesPerSecond = 8000
					n := newNode()
					_, c := servePipes(t, api.Config{Node: n})
					s, began := openThinSession(t, c, protocol, bytesPerSecond), time.Now()

					needed := time.Duration(b.run(t, n, c, s)) * time.Second / bytesPerSecond
					if s.slowestBeat > 3*time.Second {
						t.Errorf("a heartbeat took %v", s.slowestBeat)
					}
					if took := time.Since(began); took > needed*3/2 {
						t.Errorf("it took %v, and its bytes need %v", took, needed)
					}
					if protocol == wire.SessionParts && s.longestGap > time.Second {
						t.Errorf("no frame arrived for %v", s.longestGap)
					}
				})
			})
		}
	}
}

// firstPage requests the crowd, and returns how many leases the first frame has.
func (s *thinSession) firstPage(op string) int {
	s.t.Helper()
	request := object{"op": op, "rid": op, "service": "web"}
	if op == "list" {
		request["limit"] = 1000
	}
	s.send(request)

	for {
		frame := <-s.frames
		if leases, found := frame["alive"].([]any); found {
			return len(leases)
		}
		if leases, found := eventOf(frame)["leases"].([]any); found {
			return len(leases)
		}
	}
}

func TestListsAndSnapshotsAreShortenedOnlyOnASlowLink(t *testing.T) {
	for _, protocol := range []string{wire.SessionJSON, wire.SessionParts} {
		for _, op := range []string{"list", "watch"} {
			for bytesPerSecond, wantWhole := range map[int]bool{100 << 20: true, 125_000: true, 8000: false, 2000: false} {
				t.Run(fmt.Sprint(op, " in ", protocol, " at ", bytesPerSecond), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						n := newNode()
						_, c := servePipes(t, api.Config{Node: n})
						s, ids := openThinSession(t, c, protocol, bytesPerSecond), grantCrowd(n)
						s.send(object{"op": "register", "rid": "register", "ttl_ms": 3_600_000})

						if got := s.firstPage(op); (got == len(ids)) != wantWhole {
							t.Errorf("the first frame has %d of %d leases", got, len(ids))
						}
					})
				})
			}
		}
	}
}

func TestSlowSnapshotHoldsBackNoMailAndLittleBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		server, c := servePipes(t, api.Config{Node: n})
		s := openThinSession(t, c, wire.SessionParts, 8000)
		grantCrowd(n)
		s.send(object{"op": "register", "rid": "register", "id": "valve", "ttl_ms": 3_600_000})
		s.send(object{"op": "watch", "rid": 1, "service": "web"})
		time.Sleep(5 * time.Second)

		if held := server.Budgets().Replies.Bytes(); held > 16<<10 {
			t.Errorf("the session holds %d bytes of the budget that the caller's sessions share", held)
		}

		sent := time.Now()
		c.mail("valve", `{"body":"open"}`)
		for frame := range s.frames {
			if frame["op"] == wire.OpMessage {
				break
			}
		}
		if took := time.Since(sent); took > 3*time.Second {
			t.Errorf("the message took %v", took)
		}
	})
}

// A synchronous client responds to pings only while it waits for a response, or never.
func TestListsAreWholeForAClientThatIsLateWithItsPongs(t *testing.T) {
	for _, ignoresPings := range []bool{false, true} {
		withVirtualTime(t, func(t *testing.T, n *node, _ *api.Server, l *testSession) {
			if ignoresPings {
				l.ws.SetPingHandler(func(string) error { return nil })
			}
			ids := grantCrowd(n)
			l.register("valve")

			for range 3 {
				page := l.request("list", object{"service": "web", "limit": 1000}).ok(t)
				if got := page.number(t, "count"); got != uint64(len(ids)) {
					t.Errorf("the page has %d of %d leases", got, len(ids))
				}
				time.Sleep(2 * time.Second)
			}
		})
	}
}

func TestWindowGrowsOnAFastLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		_, c := servePipes(t, api.Config{Node: n})
		s, began := openThinSession(t, c, wire.SessionParts, 100<<20), time.Now()

		mailBulk(50, strings.Repeat("x", 40_000))(t, n, c, s)
		if trips := time.Since(began) / linkRoundTrip; trips > 12 {
			t.Errorf("2 MB took %d round trips", trips)
		}
	})
}

// Their weight must not stop the reader, which has to read the pongs that let them out.
func TestManyLongResponsesDoNotBlockEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		_, c := servePipes(t, api.Config{Node: n})
		s, ids := openThinSession(t, c, wire.SessionParts, 100<<20), grantCrowd(n)

		left := 40
		s.readUntil(func() {
			for rid := range left {
				s.send(object{"op": "lookup", "rid": rid, "ids": ids[:100]})
			}
		}, func(frame object) bool {
			frame.ok(t)
			left--
			return left == 0
		})
	})
}

// A response that finds the window full causes no write, and has to release its weight all the same.
func TestResponsesThatWaitForTheWindowLeakNoWeight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		_, c := servePipes(t, api.Config{Node: n})
		s, ids := openThinSession(t, c, wire.SessionParts, 8000), grantCrowd(n)

		for round := range 10 {
			const lookups = 5
			for rid := range lookups {
				s.send(object{"op": "lookup", "rid": rid, "ids": ids[:100]})
				time.Sleep(time.Millisecond)
			}

			for left := lookups; left > 0; {
				select {
				case frame := <-s.frames:
					if frame["op"] != wire.OpPart {
						frame.ok(t)
						left--
					}
				case <-time.After(time.Minute):
					t.Fatalf("round %d: %d responses are missing", round, left)
				}
			}
		}
	})
}

func TestListOfAPersonInARoomIsNotShortened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 80
		n := newNode()
		for i := range count {
			n.do(&registry.Grant{NS: wire.DefaultNS, ID: fmt.Sprint("tab-", i), TTL: 60_000, Spec: lease.Spec{Service: "design", Owner: "ann"}})
		}
		_, c := servePipes(t, api.Config{Node: n})
		s := openThinSession(t, c, wire.SessionJSON, 8000)
		grantCrowd(n)
		s.send(object{"op": "register", "rid": "register", "ttl_ms": 3_600_000})
		s.firstPage("list") // which proves the link slow

		s.send(object{"op": "list", "rid": 1, "service": "design", "owner": "ann", "limit": 1000})
		if got := (<-s.frames).ok(t).number(t, "count"); got != count {
			t.Errorf("the page has %d of %d leases", got, count)
		}
	})
}

func TestClientThatIgnoresPingsGetsAllItsMail(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, _ *node, _ *api.Server, l *testSession) {
		l.ws.SetPingHandler(func(string) error { return nil })
		const count = 100
		for range count {
			l.request("send", object{"to": "valve", "body": strings.Repeat("x", 1000)}).ok(t)
		}
		epoch, began := l.register("valve"), time.Now()

		l.pushedOffsets("valve", count)
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("the mail took %v, want one wait of 5 s", took)
		}
		for seq := range 10 {
			time.Sleep(9 * time.Second)
			l.request("heartbeat", object{"id": "valve", "epoch": epoch, "seq": seq + 1}).ok(t)
		}
	})
}

func TestSessionWithPartsEndsWithoutPongs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := servePipes(t, api.Config{Node: newNode()})
		l := c.openSession(wire.SessionParts)
		l.ws.SetPingHandler(func(string) error { return nil })
		for range 100 {
			c.mail("valve", `{"body":"`+strings.Repeat("x", 1000)+`"}`)
		}
		epoch := l.register("valve")

		for seq := range 5 { // the client is not silent, but owes a pong
			time.Sleep(8 * time.Second)
			l.request("heartbeat", object{"id": "valve", "epoch": epoch, "seq": seq + 1}).ok(t)
		}
		if n := len(l.pushed); n == 0 || n > 16 {
			t.Errorf("%d messages arrived, want one window of 16 KiB", n)
		}

		l.ws.SetReadDeadline(time.Now().Add(30 * time.Second))
		_, _, err := l.ws.ReadMessage()
		if !websocket.IsCloseError(err, websocket.ClosePolicyViolation) || !strings.Contains(err.Error(), "pings") {
			t.Errorf("the session ended with %v", err)
		}
	})
}
