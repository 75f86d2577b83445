package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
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
	return c.session.currentLink()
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
	if l := s.currentLink(); l != nil {
		return l
	}

	select {
	case <-s.firstTried:
	case <-time.After(most):
	case <-ctx.Done():
	}
	return s.currentLink()
}

func (s *session) currentLink() *Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link
}

// keepConnected connects to one node after another until ctx ends.
func (s *session) keepConnected(ctx context.Context) {
	var l ReconnectPause
	first := sync.OnceFunc(func() { close(s.firstTried) })
	defer first()
	for l.Wait(ctx, sessionRetry) == nil {
		endpoint, position := s.endpoints.Current()
		made, err := s.client.DialNode(ctx, endpoint)
		if err == nil {
			s.useLink(ctx, made, first)
		} else {
			first()
			s.client.ReportRefusal("session", err)
			s.client.Log.Debug("the session could not connect", "endpoint", endpoint.Host, "error", err)
		}
		s.endpoints.Skip(position)
		l.RecordEnd(nil, err, sessionRetry)
	}
}

// DialNode connects to a node, and starts the two goroutines of the link.
func (c *Client) DialNode(ctx context.Context, endpoint *url.URL) (*Link, error) {
	target := *endpoint
	target.Scheme = map[string]string{"http": "ws", "https": "wss"}[endpoint.Scheme]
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
		TLSClientConfig:  c.Credentials.TLSConfig(endpoint.Hostname()),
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
		return nil, c.problemOf(endpoint, res.StatusCode, Reply{Header: res.Header, Body: body})
	}
	if err != nil {
		return nil, c.Errors.Explain(err)
	}
	ws.SetReadLimit(c.MaxAnswer)
	l := newLink(endpoint, ws, conn)
	l.token, l.clock, l.maxFrame = token, c.Clock, c.MaxAnswer
	l.dialed, l.asked, l.errors = dialed, dialed, c.Errors
	l.onBulk = func(began time.Time) { c.noteArriving(endpoint, began) }
	if !c.Spawn(l.writeFrames) || !c.Spawn(func() { l.readFrames(func(op string, frame []byte) { c.session.listener.Pushed(l, op, frame) }) }) {
		l.breakWith(c.Errors.Closed)
		return nil, c.Errors.Closed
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
	defer s.client.openAt(l.Endpoint, &openRequest{cancel: move, needsLeader: true})()
	select {
	case <-l.leaving:
	case <-staying.Done():
		if cause := context.Cause(staying); errors.Is(cause, errNodeStale) {
			l.StopRequests()
		} else {
			l.breakWith(cause)
		}
	}
	s.setLink(nil)
}

// askSession sends a call over the session. It returns asked = false if there is no session
// or the call cannot be sent there; then the caller uses HTTP. Only the first try of a call
// goes over the session, because further tries should reach another node.
func (c *Client) askSession(ctx context.Context, endpoints *Rotation, k Call, out any) (r Reply, asked bool, err error) {
	if c.session == nil || k.Op == "" || k.Direct || len(k.Body) > wire.MaxFrame-maxHeading {
		return Reply{}, false, nil
	}
	most := c.limitOf(k)
	if k.Patience > 0 {
		most = k.Patience
	}
	l := c.session.awaitLink(ctx, most/2)
	if l == nil {
		return Reply{}, false, nil
	}
	if l.token != c.Credentials.Current() { // the next link gets the new token
		l.StopRequests()
		return Reply{}, false, nil
	}
	sent := time.Now()
	defer c.limitPatience(&k, l.Endpoint, func() { l.leaveUnlessBusy(endpoints, sent) })()
	r, err = c.tryLink(ctx, l, k)
	if err == nil {
		err = k.decodeAnswer(c, l.Endpoint, r.Body, out)
	}
	if IsDenied(err) {
		c.Credentials.refresh(0)
	}
	switch {
	case CodeOf(err) == wire.CodeNoLeader:
		l.leaveLink(endpoints)
	case c.Errors.IsUnreachable(err):
		l.leaveUnlessBusy(endpoints, sent)
	}
	return r, true, err
}

// leaveLink stops new requests on the link. If the rotation is at the same node, it moves on
// to the next one.
func (l *Link) leaveLink(endpoints *Rotation) {
	l.StopRequests()
	l.skipNode(endpoints)
}

// leaveUnlessBusy is leaveLink for a request without a response. If that may be waiting behind bulk data,
// only the request's next try goes elsewhere.
func (l *Link) leaveUnlessBusy(endpoints *Rotation, sent time.Time) {
	if !l.isBusySince(sent) && !endpoints.list.isCongested() {
		l.StopRequests()
	}
	l.skipNode(endpoints)
}

func (l *Link) skipNode(endpoints *Rotation) {
	if endpoint, position := endpoints.Current(); endpoint.Host == l.Endpoint.Host {
		endpoints.Skip(position)
	}
}

// tryLink sends a call over a link, once. It returns the same errors as tryNode.
func (c *Client) tryLink(ctx context.Context, l *Link, k Call) (Reply, error) {
	c.session.listener.Sending(k.Op)
	if k.Background > 0 && !l.isOlder.Load() && l.delayed.tryAcquire() {
		defer l.delayed.Release()
	} else {
		k.Background = 0
	}
	doubt := time.AfterFunc(SlowAfter+k.Background, func() { c.CheckIfQuiet(l.Endpoint, SlowAfter) })
	defer doubt.Stop()

	slot, err := c.admit(ctx, l.gate, l.Endpoint.Host, &k, 1+len(k.Body)>>10) // as the node counts
	if err != nil {
		return Reply{}, err
	}

	bounded, cancel := context.WithTimeout(ctx, c.limitOf(k))
	defer cancel()
	r := Reply{Link: l, Sent: c.Clock.Now()}
	answer, err := l.sendRequest(bounded, r.Sent, func(rid uint64) []byte { return c.frameOf(k, rid) })
	r.Body, r.rtt = answer.frame, time.Since(r.Sent.At)
	r.rtt -= k.waited(r)
	switch {
	case ctx.Err() != nil && err != nil:
		slot.release(err)
		return r, context.Cause(ctx)
	case err != nil:
		err = c.Errors.NoAnswer(l.Endpoint.Host, err)
	case answer.op == wire.OpError:
		err = l.problemIn(answer.frame)
	}
	slot.release(err)

	if k.Background > 0 && refusesBackground(err) {
		l.isOlder.Store(true)
		doubt.Stop()
		k.place = nil // a place serves one wait
		return c.tryLink(ctx, l, k)
	}
	c.Meter.AddTry(r.rtt, IsFailure(err))
	c.NoteOutcome(l.Endpoint, r.Sent.At, nil, err)
	return r, err
}
