package transport

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
)

// frameBuffer is the size of the read buffer and of the write buffer of a session.
const frameBuffer = 4 << 10

// sessionRetry is how often the client tries to connect a session. Without a session,
// requests go over HTTP.
var sessionRetry = Retry{Base: 100 * time.Millisecond, Max: 30 * time.Second}

// maxHeading is the limit of the bytes that frameOf adds to a body.
const maxHeading = 2 << 10

// Listener is told what happens on a session. Its methods must not block.
type Listener interface {
	// LinkChanged is called before l takes requests, and with nil when it takes no more. It must not
	// call CurrentLink.
	LinkChanged(l *Link)
	// Pushed gets each frame that the node has sent unasked, on the goroutine that reads the link.
	Pushed(l *Link, op string, frame []byte)
	// Sending is called before a request goes over the session.
	Sending(op string)
}

// session sends requests over a WebSocket, which leads to one node at a time. It connects
// when the first request needs it.
type session struct {
	client     *Client
	listener   Listener
	endpoints  *Rotation
	begin      sync.Once
	firstTried chan struct{} // closed when the first link was made or has failed

	mu   sync.Mutex // guards link
	link *Link      // the link that takes requests; nil if there is none
}

// UseSession makes the client send calls that have an op over a WebSocket. It must be called before
// the first request.
func (c *Client) UseSession(to Listener, endpoints *Rotation) {
	c.session = &session{client: c, listener: to, endpoints: endpoints, firstTried: make(chan struct{})}
}

// CurrentLink returns the link that takes requests, or nil if there is none.
func (c *Client) CurrentLink() *Link {
	if c.session == nil {
		return nil
	}
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	return c.session.link
}

func (s *session) setLink(l *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listener.LinkChanged(l)
	s.link = l
}

// awaitLink returns the link for a new request, or nil if there is none. The first call
// starts the session. awaitLink waits for the first link, but no longer than most.
func (s *session) awaitLink(ctx context.Context, most time.Duration) *Link {
	s.begin.Do(func() {
		if !s.client.Spawn(func() { s.keepConnected(s.client.Base) }) {
			close(s.firstTried)
		}
	})
	if l := s.client.CurrentLink(); l != nil {
		return l
	}
	Await(ctx, s.firstTried, most)
	return s.client.CurrentLink()
}

// keepConnected connects to one node after another until ctx ends.
func (s *session) keepConnected(ctx context.Context) {
	first := sync.OnceFunc(func() { close(s.firstTried) })
	defer first()
	_ = sessionRetry.Reconnect(ctx, func() (bool, http.Header, error) {
		n, position := s.endpoints.Current()
		made, err := n.Dial(ctx)
		if err == nil {
			s.useLink(ctx, made, first)
		} else {
			first()
			s.client.ReportRefusal("session", err)
			s.client.Log.Debug("the session could not connect", "endpoint", n.Host, "error", err)
		}
		s.endpoints.Skip(position)
		return false, nil, err
	})
}

// Dial connects to the node, and starts the two goroutines of the link.
func (n *Node) Dial(ctx context.Context) (*Link, error) {
	c, target := n.client, *n.URL
	target.Scheme = map[string]string{"http": "ws", "https": "wss"}[n.Scheme]
	target.Path += wire.PathSession
	header := http.Header{"User-Agent": {userAgent}}
	if err := c.tickets.await(ctx); err != nil {
		return nil, err
	}
	token := c.Credentials.Current()
	token.authorize(header)
	var conn *batchedConn
	dialed := c.Clock.Now()
	dialer := websocket.Dialer{
		Proxy:            c.Proxy,
		TLSClientConfig:  c.Credentials.TLSConfig(n.Hostname()),
		HandshakeTimeout: 2 * c.DialTimeout,
		Subprotocols:     []string{wire.SessionParts, wire.SessionJSON},
		ReadBufferSize:   frameBuffer,
		WriteBufferSize:  frameBuffer,
	}
	dialer.NetDialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		plain, err := c.Dial(ctx, network, addr)
		conn = &batchedConn{Conn: plain}
		return conn, err
	}
	ws, res, err := dialer.DialContext(ctx, target.String(), header)
	if err != nil && res != nil && res.StatusCode >= http.StatusBadRequest {
		body, _ := io.ReadAll(res.Body) // the dialer has read its beginning into memory
		return nil, n.problemOf(Reply{status: res.StatusCode, Header: res.Header, Body: body})
	}
	if err != nil {
		return nil, explainDial(err)
	}
	ws.SetReadLimit(c.MaxAnswer)
	l := newLink(n, ws, conn)
	l.token, l.dialed, l.asked = token, dialed, dialed
	if !c.Spawn(l.writeFrames) || !c.Spawn(l.readFrames) {
		l.breakWith(ErrClosed)
		return nil, ErrClosed
	}
	return l, nil
}

// useLink lets requests use a link until the link takes no more of them, its node is found
// not to work, or ctx ends.
func (s *session) useLink(ctx context.Context, l *Link, begun func()) {
	s.setLink(l)
	begun()
	staying, move := context.WithCancelCause(ctx)
	defer move(nil)
	defer l.Node.supervise(&openRequest{cancel: move, needsLeader: true})()
	select {
	case <-l.leaving.Done():
	case <-staying.Done():
		if cause := context.Cause(staying); !errors.Is(cause, errNodeStale) {
			l.breakWith(cause)
		}
	}
	s.setLink(nil)

	// The requests that were sent may still be answered.
	drained := time.AfterFunc(linkDrain, func() { l.breakWith(errLinkLeft) })
	context.AfterFunc(l.broken, func() { drained.Stop() })
}

// linkFor returns the link for a call. It returns nil if there is no session or the call cannot be
// sent there; then the caller uses HTTP. Only the first try of a call goes over the session,
// because further tries should reach another node.
func (c *Client) linkFor(ctx context.Context, k *Call) *Link {
	if c.session == nil || k.Op == "" || k.Direct || len(k.Body) > wire.MaxFrame-maxHeading {
		return nil
	}
	l := c.session.awaitLink(ctx, cmp.Or(k.Patience, c.limitOf(*k))/2)
	if l != nil && l.token != c.Credentials.Current() { // the next link gets the new token
		l.stopRequests()
		return nil
	}
	return l
}

// ask sends a call over the link, and decodes the answer.
func (l *Link) ask(ctx context.Context, endpoints *Rotation, k Call, out any) (Reply, error) {
	sent := time.Now()
	defer l.Node.limitPatience(&k, func(time.Duration) { l.leave(endpoints, l.isBusySince(sent)) })()
	r, err := l.try(ctx, k)
	if err == nil {
		err = k.decodeAnswer(r, out)
	}

	switch {
	case IsDenied(err):
		l.client.Credentials.refresh(0)
	case CodeOf(err) == wire.CodeNoLeader:
		l.leave(endpoints, false)
	case IsUnreachable(err):
		l.leave(endpoints, l.isBusySince(sent))
	}
	return r, err
}

// leave stops new requests on the link, unless it is only busy. If the rotation is at the same node,
// it moves on to the next one.
func (l *Link) leave(endpoints *Rotation, busy bool) {
	if !busy {
		l.stopRequests()
	}
	if n, position := endpoints.Current(); n.Host == l.Node.Host {
		endpoints.Skip(position)
	}
}

// try sends a call over the link, once. It returns the same errors as Node.try.
func (l *Link) try(ctx context.Context, k Call) (Reply, error) {
	c, n := l.client, l.Node
	c.session.listener.Sending(k.Op)
	defer k.takeBackground(l.delayed)()
	check := n.checkAfter(slowAfter + k.Background)
	defer check.Stop()

	slot, err := n.admit(ctx, l.gate, &k, 1+len(k.Body)>>10) // as the node counts
	if err != nil {
		return Reply{}, err
	}

	bounded, cancel := context.WithTimeout(ctx, c.limitOf(k))
	defer cancel()
	r := Reply{from: n, Link: l, Sent: c.Clock.Now()}
	answer, err := l.sendRequest(bounded, r.Sent, func(rid uint64) []byte { return c.frameOf(k, rid) })
	switch r.Body = answer.frame; {
	case ctx.Err() != nil && err != nil:
		slot.release(err)
		return r, context.Cause(ctx)
	case err != nil:
		err = noAnswer(n.Host, err)
	case answer.op == wire.OpError:
		err = l.problemIn(answer.frame)
	}
	slot.release(err)

	n.record(&k, &r, err)
	return r, err
}
