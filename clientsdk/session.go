package clientsdk

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// frameBuffer is the size of the read buffer and of the write buffer of a session.
const frameBuffer = 4 << 10

// sessionRetry is how often the client tries to connect a session. Without a session,
// requests go over HTTP.
var sessionRetry = Retry{Base: 100 * time.Millisecond, Max: 30 * time.Second}

// session sends requests over a WebSocket, which leads to one node at a time. It connects
// when the first request needs it.
type session struct {
	client     *Client
	endpoints  *rotation
	dialer     *websocket.Dialer
	begin      sync.Once
	firstTried chan struct{} // closed when the first link was made or has failed

	mu             sync.Mutex          // guards the fields below
	link           *link               // the link that takes requests; nil if there is none
	keepers        map[uint64]*keeper  // by epoch
	inboxes        map[string][]*inbox // by mailbox
	early          earlyPushes
	lastQuietCheck time.Time
	lostLink       bool // at least one link has ended
}

func newSession(c *Client) *session {
	return &session{
		client: c, endpoints: newRotation(c.endpoints.list), firstTried: make(chan struct{}),
		keepers: map[uint64]*keeper{}, inboxes: map[string][]*inbox{},
		dialer: &websocket.Dialer{
			NetDialContext:   newDialer(c.config).DialContext,
			HandshakeTimeout: 2 * c.config.DialTimeout,
			Subprotocols:     []string{wire.SessionParts, wire.SessionJSON},
			ReadBufferSize:   frameBuffer,
			WriteBufferSize:  frameBuffer,
		},
	}
}

// awaitLink returns the link for a new request, or nil if there is none. The first call
// starts the session. awaitLink waits for the first link, but no longer than most.
func (s *session) awaitLink(ctx context.Context, most time.Duration) *link {
	s.begin.Do(func() {
		if !s.client.spawn(func() { s.keepConnected(s.client.base) }) {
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

func (s *session) currentLink() *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link
}

// keepConnected connects to one node after another until ctx ends.
func (s *session) keepConnected(ctx context.Context) {
	var l reconnectPause
	first := sync.OnceFunc(func() { close(s.firstTried) })
	defer first()
	for l.wait(ctx, sessionRetry) == nil {
		endpoint, position := s.endpoints.current()
		made, err := s.dialNode(ctx, endpoint)
		if err == nil {
			s.useLink(ctx, made, first)
		} else {
			first()
			s.client.reportRefusal("session", err)
			s.client.log.Debug("the session could not connect", "endpoint", endpoint.Host, "error", err)
		}
		s.endpoints.skipEndpoint(position)
		l.recordEnd(nil, err, sessionRetry)
	}
}

// dialNode connects to a node, and starts the two goroutines of the link.
func (s *session) dialNode(ctx context.Context, endpoint *url.URL) (*link, error) {
	target := *endpoint
	target.Scheme = map[string]string{"http": "ws", "https": "wss"}[endpoint.Scheme]
	target.Path += wire.PathSession
	header := http.Header{"User-Agent": {userAgent}}
	if err := s.client.tickets.await(ctx); err != nil {
		return nil, err
	}
	token := s.client.credentials.current()
	token.authorize(header)
	var conn *batchedConn
	dialed := s.client.clock.now()
	dialer := *s.dialer
	dialer.Proxy, dialer.TLSClientConfig = s.client.proxy, s.client.credentials.TLSConfig(endpoint.Hostname())
	dialer.NetDialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		plain, err := s.dialer.NetDialContext(ctx, network, addr)
		conn = &batchedConn{Conn: plain}
		return conn, err
	}
	ws, res, err := dialer.DialContext(ctx, target.String(), header)
	if err != nil && res != nil && res.StatusCode >= http.StatusBadRequest {
		body, _ := io.ReadAll(res.Body) // the dialer has read its beginning into memory
		return nil, s.client.problemOf(endpoint, res.StatusCode, reply{header: res.Header, body: body})
	}
	if err != nil {
		return nil, explainNotHTTPS(err)
	}
	ws.SetReadLimit(s.client.config.MaxAnswer)
	l := newLink(endpoint, ws, conn)
	l.token, l.clock, l.maxFrame = token, s.client.clock, s.client.config.MaxAnswer
	l.dialed, l.asked = dialed, dialed
	l.onBulk = func(began time.Time) { s.client.noteArriving(endpoint, began) }
	if !s.client.spawn(l.writeFrames) || !s.client.spawn(func() { l.readFrames(func(op string, frame []byte) { s.handlePush(l, op, frame) }) }) {
		l.breakWith(ErrClosed)
		return nil, ErrClosed
	}
	return l, nil
}

// useLink lets requests use a link until the link takes no more of them, its node is found
// not to work, or ctx ends.
func (s *session) useLink(ctx context.Context, l *link, begun func()) {
	s.setLink(l)
	begun()
	staying, move := context.WithCancelCause(ctx)
	defer move(nil)
	defer s.client.openAt(l.endpoint, &openRequest{cancel: move, needsLeader: true})()
	select {
	case <-l.leaving:
	case <-staying.Done():
		if cause := context.Cause(staying); errors.Is(cause, errNodeStale) {
			l.stopRequests()
		} else {
			l.breakWith(cause)
		}
	}
	s.setLink(nil)
}

// setLink makes l the link for new requests. Inboxes to which the previous link pushed
// messages have to ask again. The node reports the end of a lease only after it has
// received a heartbeat of that lease on this link. So each lease sends one soon, and does
// not wait for T/3.
func (s *session) setLink(l *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.link = l
	s.lostLink = s.lostLink || l == nil
	for _, k := range s.keepers {
		if l != nil {
			notify.Wake(k.newLink)
		}
		k.cancelLeave()
	}
	for _, list := range s.inboxes {
		for _, b := range list {
			notify.Wake(b.pushReady)
		}
	}
}

// cancelLeave renews a lease with Registration.LeaveOnClose at once, over HTTP if there is no
// link. A proxy may have closed a link in the client's name, and only a seq that this link has
// not carried cancels that leave. The retry of a request that was in flight does not.
func (k *keeper) cancelLeave() {
	if k.leavesOnClose && k.client.base.Err() == nil {
		notify.Wake(k.lease.renewNow)
	}
}

const (
	quietCheckEvery = 50 * time.Millisecond // see renewQuietLeases
	maxHeading      = 2 << 10               // limit of the bytes that frameOf adds to a body
)

// askSession sends a call over the session. It returns asked = false if there is no session
// or the call cannot be sent there; then the caller uses HTTP. Only the first try of a call
// goes over the session, because further tries should reach another node.
func (c *Client) askSession(ctx context.Context, endpoints *rotation, k call, out any) (r reply, asked bool, err error) {
	if c.session == nil || k.op == "" || k.direct || len(k.body) > wire.MaxFrame-maxHeading {
		return reply{}, false, nil
	}
	most := c.limitOf(k)
	if k.patience > 0 {
		most = k.patience
	}
	l := c.session.awaitLink(ctx, most/2)
	if l == nil {
		return reply{}, false, nil
	}
	if l.token != c.credentials.current() { // the next link gets the new token
		l.stopRequests()
		return reply{}, false, nil
	}
	sent := time.Now()
	defer c.limitPatience(&k, l.endpoint, func() { l.leaveUnlessBusy(endpoints, sent) })()
	r, err = c.tryLink(ctx, l, k)
	if err == nil {
		err = k.decodeAnswer(l.endpoint, r.body, out)
	}
	if IsDenied(err) {
		c.credentials.refresh(0)
	}
	switch {
	case IsNoLeader(err):
		l.leaveLink(endpoints)
	case IsUnreachable(err):
		l.leaveUnlessBusy(endpoints, sent)
	}
	return r, true, err
}

// leaveLink stops new requests on the link. If the rotation is at the same node, it moves on
// to the next one.
func (l *link) leaveLink(endpoints *rotation) {
	l.stopRequests()
	l.skipNode(endpoints)
}

// leaveUnlessBusy is leaveLink for a request without a response. If that may be waiting behind bulk data,
// only the request's next try goes elsewhere.
func (l *link) leaveUnlessBusy(endpoints *rotation, sent time.Time) {
	if !l.isBusySince(sent) && !endpoints.list.isCongested() {
		l.stopRequests()
	}
	l.skipNode(endpoints)
}

func (l *link) skipNode(endpoints *rotation) {
	if endpoint, position := endpoints.current(); endpoint.Host == l.endpoint.Host {
		endpoints.skipEndpoint(position)
	}
}

// tryLink sends a call over a link, once. It returns the same errors as tryNode.
func (c *Client) tryLink(ctx context.Context, l *link, k call) (reply, error) {
	c.session.renewQuietLeases(k)
	if k.background > 0 && !l.isOlder.Load() && l.delayed.tryAcquire() {
		defer l.delayed.release()
	} else {
		k.background = 0
	}
	doubt := time.AfterFunc(slowAfter+k.background, func() { c.checkIfQuiet(l.endpoint, slowAfter) })
	defer doubt.Stop()

	slot, err := c.admit(ctx, l.gate, l.endpoint.Host, &k, 1+len(k.body)>>10) // as the node counts
	if err != nil {
		return reply{}, err
	}

	bounded, cancel := context.WithTimeout(ctx, c.limitOf(k))
	defer cancel()
	r := reply{link: l, sent: c.clock.now()}
	answer, err := l.sendRequest(bounded, r.sent, func(rid uint64) []byte { return c.frameOf(k, rid) })
	r.body, r.rtt = answer.frame, time.Since(r.sent.at)
	r.rtt -= k.waited(r)
	switch {
	case ctx.Err() != nil && err != nil:
		slot.release(err)
		return r, context.Cause(ctx)
	case err != nil:
		err = &NoAnswerError{Endpoint: l.endpoint.Host, Err: err}
	case answer.op == wire.OpError:
		err = problemIn(l.endpoint, answer.frame)
	}
	slot.release(err)

	if k.background > 0 && refusesBackground(err) {
		l.isOlder.Store(true)
		doubt.Stop()
		k.place = nil // a place serves one wait
		return c.tryLink(ctx, l, k)
	}
	c.meter.addTry(r.rtt, isFailure(err))
	c.noteOutcome(l.endpoint, r.sent.at, nil, err)
	return r, err
}

// renewQuietLeases has leases renewed together with a message, ack or nack, if nothing was
// acknowledged for them for T/6. The connection is in use anyway, and their next heartbeats
// are due later. It looks for such leases at most every 50 ms.
func (s *session) renewQuietLeases(k call) {
	if k.op != wire.OpSend && k.op != wire.OpAck && k.op != wire.OpNack {
		return
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.lastQuietCheck) < quietCheckEvery {
		return
	}
	s.lastQuietCheck = now
	for _, kept := range s.keepers {
		if kept.lease.quietFor(s.client.clock, 6) {
			notify.Wake(kept.lease.renewNow)
		}
	}
}

// handlePush handles a frame that the node has sent unasked. It ignores frames that it
// cannot read or that nobody here waits for, because the same facts can also be learned by
// asking.
func (s *session) handlePush(l *link, op string, frame []byte) {
	switch op {
	case wire.OpMessage:
		var p wire.PushedMessage
		if json.Unmarshal(frame, &p) == nil && p.NS == s.client.config.Namespace {
			s.deliverMessage(&push{link: l, to: p.To, message: p.Message, read: l.readTimeOf(&p), first: l.isFirstPush(p.To)})
		}
	case wire.OpLost:
		var p wire.LostLease
		if json.Unmarshal(frame, &p) == nil {
			s.reportLost(&p)
		}
	}
}

// deliverMessage passes a push to the inboxes of its mailbox. It drops the pushes of a link that the session
// has left, because they would make an inbox forget what the current link has pushed.
func (s *session) deliverMessage(p *push) {
	s.mu.Lock()
	if p.link != s.link {
		s.mu.Unlock()
		return
	}

	list := s.inboxes[p.to]
	if len(list) == 0 {
		s.early.add(p)
	}
	s.mu.Unlock()
	for _, b := range list {
		b.receivePush(p)
	}
}

// reportLost tells the keeper of a lease that the lease has ended.
func (s *session) reportLost(p *wire.LostLease) {
	s.mu.Lock()
	k := s.keepers[p.Epoch]
	s.mu.Unlock()
	if k != nil {
		notify.Latest(k.lost, &LostError{ID: p.ID, Epoch: p.Epoch, Cause: causeOf(p.Certificate), Certificate: p.Certificate})
	}
}

// subscribeInbox passes pushed messages to an inbox until unsubscribe is called. It
// replaces the list of the mailbox and never changes it, so that deliverMessage can read it
// without the lock.
func (s *session) subscribeInbox(b *inbox) (unsubscribe func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inboxes[b.id] = append(slices.Clone(s.inboxes[b.id]), b)
	for _, p := range s.early.take(b.id, s.client.clock) {
		if p.link == b.lease.pushedBy.Load() {
			b.receivePush(&p)
		}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		rest := slices.DeleteFunc(slices.Clone(s.inboxes[b.id]), func(other *inbox) bool { return other == b })
		if s.inboxes[b.id] = rest; len(rest) == 0 {
			delete(s.inboxes, b.id)
		}
	}
}

// watchEpochEnd has the session report the end of this epoch to the keeper, and no longer
// that of the previous one. 0 means no epoch.
func (k *keeper) watchEpochEnd(epoch uint64) {
	s := k.client.session
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.keepers, k.watchedEpoch)
	if epoch == 0 {
		s.early.take(k.lease.ID(), s.client.clock) // the next holder gets them
	}
	if k.watchedEpoch = epoch; epoch != 0 {
		s.keepers[epoch] = k
		if s.lostLink { // it may have carried the registration
			k.cancelLeave()
		}
	}
}
