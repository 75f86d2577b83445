package clientsdk

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// sessions is the server side of the WebSockets of the model cluster. It behaves as
// docs/reference/websocket.md says.
type sessions struct {
	cluster *cluster
	ctx     context.Context // ends the servers

	mu     sync.Mutex
	ways   map[string]chan net.Conn // one for each node, for new connections
	dials  int
	lines  []*modelLine // all connections so far
	frames []frameHit
	mute   bool // sends neither pings nor pushes
	deaf   bool // receives frames and does not answer them
	closed bool // refuses connections
	noPush bool
	lag    time.Duration // delay of each answer
}

// frameHit is a frame that has reached a node.
type frameHit struct {
	node, op, text string
	at             time.Time
}

// modelLine is one connection.
type modelLine struct {
	s      *sessions
	node   string
	ws     *websocket.Conn
	out    chan any
	ended  chan struct{}
	err    error             // of the last read; set before ended is closed
	claims map[string]uint64 // epochs by id; guarded by the lock of the cluster
	seen   map[string]uint64 // the highest pushed offset, by id
	again  map[string]uint32 // the number of attempts that was last pushed, by message
}

// inSession runs f in virtual time with a cluster, and a client that has a session.
func inSession(t *testing.T, f func(t *testing.T, b *bench, s *sessions)) {
	t.Helper()
	bubble(t, func(t *testing.T, b *bench) {
		ctx, stop := context.WithCancel(context.Background())
		s := &sessions{cluster: b.cluster, ctx: ctx, ways: map[string]chan net.Conn{}}
		for _, node := range []string{"n1", "n2", "n3"} {
			s.serve(node)
		}
		b.with(func(c *cluster) { c.onEnd = s.tellLost })
		s.join(t, b.client)
		f(t, b, s)
		_ = b.client.Close()
		stop()
		synctest.Wait()
	})
}

// join gives a client a session.
func (s *sessions) join(t *testing.T, c *Client) {
	t.Helper()
	c.session = newSession(c)
	c.transport.Dial, c.transport.Proxy = s.dial, nil
	order := c.transport.NewRotation()
	order.Position.Store(0)
	c.transport.UseSession(c.session, order)
}

// frameHead has the fields of a request's frame that are not in its body.
type frameHead struct {
	Op, NS, ID, To string
	RID            uint64
	Key            string `json:"idempotency_key"`
	IfNone         string `json:"if_none_match"`
	Background     bool
}

// serve runs the server of one node.
func (s *sessions) serve(node string) {
	way := make(chan net.Conn)
	s.ways[node] = way
	server := &http.Server{
		Handler:  http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.accept(node, w, r) }),
		ErrorLog: log.New(io.Discard, "", 0),
	}
	go func() { _ = server.Serve(&listener{s.ctx, way}) }()
	context.AfterFunc(s.ctx, func() { _ = server.Close() })
}

type listener struct {
	ctx context.Context
	way <-chan net.Conn
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.way:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error   { return nil }
func (l *listener) Addr() net.Addr { return &net.UnixAddr{Name: "memory"} }

func (s *sessions) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	s.mu.Lock()
	s.dials++
	closed := s.closed
	s.mu.Unlock()
	host, _, _ := net.SplitHostPort(addr)
	down := false
	s.cluster.node(host, func(n *modelNode) { down = n.down })
	if closed || down {
		return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	}
	near, far := net.Pipe()
	select {
	case s.ways[host] <- far:
		return near, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *sessions) accept(node string, w http.ResponseWriter, r *http.Request) {
	up := websocket.Upgrader{Subprotocols: []string{wire.SessionJSON}}
	ws, err := up.Upgrade(w, r, nil)
	if err != nil {
		return
	}
	l := &modelLine{
		s: s, node: node, ws: ws, out: make(chan any, 10_000), ended: make(chan struct{}),
		claims: map[string]uint64{}, seen: map[string]uint64{}, again: map[string]uint32{},
	}
	s.with(func() { s.lines = append(s.lines, l) })
	go l.write()
	go l.push()
	l.read()
	close(l.ended)
	_ = ws.Close()
}

func (s *sessions) with(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// flag reads a field that the test can change.
func (s *sessions) flag(f *bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *f
}

// heard returns the frames with this op so far, or all frames if op is "".
func (s *sessions) heard(op string) (list []frameHit) {
	s.with(func() {
		for _, h := range s.frames {
			if op == "" || h.op == op {
				list = append(list, h)
			}
		}
	})
	return list
}

// last returns the newest connection.
func (s *sessions) last() (l *modelLine) {
	s.with(func() {
		if len(s.lines) > 0 {
			l = s.lines[len(s.lines)-1]
		}
	})
	return l
}

func (l *modelLine) write() {
	ping := time.NewTicker(15 * time.Second)
	defer ping.Stop()
	for {
		var err error
		select {
		case frame := <-l.out:
			if raw, ok := frame.([]byte); ok {
				err = l.ws.WriteMessage(websocket.TextMessage, raw)
			} else {
				err = l.ws.WriteJSON(frame)
			}
		case <-ping.C:
			if !l.s.flag(&l.s.mute) {
				err = l.ws.WriteControl(websocket.PingMessage, nil, time.Now().Add(10*time.Second))
			}
		case <-l.ended:
			return
		}
		if err != nil {
			_ = l.ws.Close()
		}
	}
}

func (l *modelLine) read() {
	for {
		_, text, err := l.ws.ReadMessage()
		if l.err = err; err != nil {
			return
		}
		var h frameHead
		_ = json.Unmarshal(text, &h)
		l.s.with(func() { l.s.frames = append(l.s.frames, frameHit{l.node, h.Op, string(text), time.Now()}) })
		switch wait := l.s.cluster.waitOf(h.Background); {
		case l.s.flag(&l.s.deaf):
		case wait > 0:
			time.AfterFunc(wait, func() { l.serve(&h, text) })
		default:
			l.serve(&h, text)
		}
	}
}

// serve answers a frame as the HTTP endpoint would.
func (l *modelLine) serve(h *frameHead, text []byte) {
	method, path := http.MethodPost, wire.PathLeases+"/"+h.ID
	switch h.Op {
	case wire.OpRegister:
		method = http.MethodPut
	case wire.OpHeartbeat:
		path += "/heartbeat"
	case wire.OpHeartbeats:
		var batch wire.Heartbeats
		_ = json.Unmarshal(text, &batch)
		path, text = wire.PathHeartbeats, nil
		for _, beat := range batch.Beats {
			text, _ = binary.Append(text, binary.BigEndian, beat)
		}
	case wire.OpUpdate:
		method = http.MethodPatch
	case wire.OpLeave:
		var leave struct{ Epoch json.Number }
		_ = json.Unmarshal(text, &leave)
		method, path = http.MethodDelete, path+"?epoch="+leave.Epoch.String()
		l.s.cluster.with(func(*cluster) { delete(l.claims, h.ID) })
	case wire.OpSend:
		path = wire.PathMailboxes + "/" + h.To + "/messages"
	default:
		path = wire.PathMailboxes + "/" + h.ID + "/" + h.Op
	}
	req, _ := http.NewRequest(method, "http://"+l.node+path, bytes.NewReader(text))
	for name, value := range map[string]string{transport.HeaderKey: h.Key, transport.HeaderIfNone: h.IfNone} {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
	a, _ := l.s.cluster.answer(l.node, req, text)
	a = l.s.cluster.afterWait(a, h.Background, l.s.cluster.waitOf(h.Background))
	var lag time.Duration
	l.s.with(func() { lag = l.s.lag })
	respond := func() { l.out <- frameBack(h.RID, a) }
	if lag == 0 {
		l.claim(a.body, respond)
		return
	}
	l.claim(a.body, func() { time.AfterFunc(lag, respond) })
}

// claim notes that a lease belongs to this session. It calls respond before anything is pushed for the lease.
func (l *modelLine) claim(body any, respond func()) {
	l.s.cluster.with(func(c *cluster) {
		respond()
		switch g := body.(type) {
		case wire.Grant:
			l.claims[g.ID] = g.Epoch
			l.seen[g.ID] = 0
		case wire.Renewed:
			if l.claims[g.ID] != g.Epoch {
				l.claims[g.ID], l.seen[g.ID] = g.Epoch, 0
			}
		}
		close(c.sent)
		c.sent = make(chan struct{})
	})
}

// frameBack returns an answer in the form of a frame.
func frameBack(rid uint64, a answer) map[string]any {
	response := a.response(nil, "")
	body, _ := io.ReadAll(response.Body)
	frame := map[string]any{}
	_ = json.Unmarshal(body, &frame)
	frame["op"], frame["rid"] = wire.OpOK, rid
	if a.status/100 != 2 {
		frame["op"] = wire.OpError
	}
	return frame
}

// push pushes messages until the connection ends.
func (l *modelLine) push() {
	for {
		changed, again := l.pushMail()
		timer := time.NewTimer(again)
		select {
		case <-changed:
		case <-timer.C:
		case <-l.ended:
			timer.Stop()
			return
		}
		timer.Stop()
	}
}

func (l *modelLine) pushMail() (changed chan struct{}, again time.Duration) {
	again = time.Hour
	silent := l.s.flag(&l.s.noPush)
	l.s.cluster.with(func(c *cluster) {
		changed = c.sent
		for id := range l.claims {
			box := c.mail[id]
			if box == nil || silent {
				continue
			}
			for _, m := range box.readable() {
				due := time.Until(m.due)
				switch {
				case m.Attempts > 0 && due > 0:
					again = min(again, due)
				case m.Offset > l.seen[id] || m.Attempts > l.again[m.ID]:
					l.seen[id], l.again[m.ID] = max(l.seen[id], m.Offset), m.Attempts
					l.out <- wire.PushedMessage{Op: wire.OpMessage, To: id, Message: m.Message}
				}
			}
		}
	})
	return changed, again
}

// tellLost reports the end of an epoch to the session to which the lease belongs. The
// caller holds the lock of the cluster.
func (s *sessions) tellLost(cert *wire.Certificate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.lines {
		if l.claims[cert.ID] == cert.Epoch {
			delete(l.claims, cert.ID)
			l.out <- wire.LostLease{Op: wire.OpLost, ID: cert.ID, Epoch: cert.Epoch, Certificate: cert}
		}
	}
}

// overHTTP returns the number of changing requests that went over HTTP instead of the
// session.
func (b *bench) overHTTP() (n int) {
	for _, method := range []string{"PUT", "POST", "PATCH", "DELETE"} {
		n += len(b.record(method))
	}
	return n
}

func (s *sessions) text(t *testing.T, op string) string {
	t.Helper()
	list := s.heard(op)
	if len(list) == 0 {
		t.Fatalf("no frame %s", op)
	}
	return strings.TrimSpace(list[len(list)-1].text)
}
