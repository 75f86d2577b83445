package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// hotKind is the kind of a request that hotLoop can answer.
type hotKind uint8

const (
	notHot          hotKind = iota
	hotHeartbeat            // POST /v1/leases/{id}/heartbeat
	hotRegistration         // PUT /v1/leases/{id}
	hotKinds                // the number of kinds, notHot included
)

const hotPath = wire.PathLeases + "/"

// hotForms has the text before and after the id in the request line of each kind.
var hotForms = [hotKinds]struct{ begin, end string }{
	hotHeartbeat:    {"POST " + hotPath, "/heartbeat"},
	hotRegistration: {"PUT " + hotPath, ""},
}

// kindOf returns the kind of the request that data begins, or notHot. data may be shorter
// than the request line.
func kindOf(data []byte) hotKind {
	for kind := hotHeartbeat; kind < hotKinds; kind++ {
		begin := hotForms[kind].begin
		if n := min(len(data), len(begin)); string(data[:n]) == begin[:n] {
			return kind
		}
	}
	return notHot
}

// hotLoop serves an HTTP/1.1 connection (RFC 9112) on which only heartbeats and
// registrations arrive. It costs less than package http: one goroutine, one buffer, one
// write for each answer, and no allocation for a heartbeat. It reads only requests in the
// form that clients usually send ([hotRequest]), and its answers are byte for byte those of
// package http and the handlers of this package. When another request arrives, it hands the
// connection to package http, with everything that was read.
//
// While a request is answered, nobody reads from the connection. A client that hangs up is
// noticed when the answer is written; its request takes effect.
type hotLoop struct {
	conn   *conn
	server *Server

	in    [loopBuffer]byte
	held  int        // how many bytes of in belong to requests that are not answered yet
	asked hotRequest // the request in in
	out   []byte     // the answer

	id, ns, host string // of the last request; the next one reuses equal strings
	requestID    []byte // of this answer
	made         []byte // memory for the id of a request that has none

	access hotAccess // what is known of the last token

	answered chan struct{} // of capacity 1: BeatDone has set the three fields below
	result   registry.BeatResult
	revision uint64
	err      error

	waits    waits
	now      time.Time // when the last answer was ready
	date     []byte    // the Date header for dated
	dated    int64     // in Unix seconds
	answers  int       // given since the loop took the connection
	blank    int       // bytes of empty lines skipped before this request
	further  bool      // this is not the first request of the connection
	posted   bool      // the last request was a POST, so empty lines may follow
	last     bool      // the answer has Connection: close
	panicked bool      // BeatDone may still be called, so the loop must not be reused
}

// loopBuffer is the size in bytes of the longest request, head and body, that a loop
// reads; package http reads longer ones. A heartbeat has 200 to 500 bytes, most
// registrations up to 800.
const loopBuffer = 2 << 10

var hotLoops = sync.Pool{New: func() any { return new(hotLoop) }}

// newHotLoop returns a loop for a connection. The caller must call serveConnection, which
// releases it.
func (s *Server) newHotLoop(c *conn) *hotLoop {
	l := hotLoops.Get().(*hotLoop)
	l.conn, l.server, l.now, l.answered = c, s, time.Now(), make(chan struct{}, 1)
	s.loops.trackConn(c)
	return l
}

// release keeps the memory for another connection.
func (l *hotLoop) release() {
	if l.panicked {
		return
	}
	*l = hotLoop{out: l.out[:0], made: l.made[:0], date: l.date[:0]}
	hotLoops.Put(l)
}

// serveConnection answers requests until the connection ends or moves to package http. The
// caller has called loops.enter, and serveConnection leaves.
func (l *hotLoop) serveConnection() {
	s, c := l.server, l.conn
	defer s.loops.leave()
	moves := false
	defer func() {
		if !moves {
			s.loops.closeConn(c)
		}
	}()
	defer s.logPanic("the loop of a connection")
	if moves = l.serveRequests() == foreign; moves {
		l.handOver()
		s.loops.untrackConn(c)
	}
	l.release()
	if moves {
		c.from.passOn(c)
	}
}

// serveRequests answers requests until the connection is gone or has a foreign request.
func (l *hotLoop) serveRequests() verdict {
	if len(l.out) > 0 && !l.writeAnswer() {
		return gone
	}
	for {
		l.skipBlank()
		v := l.asked.read(l.in[:l.held], l.server.limits.MaxBody)
		switch {
		case v == hot:
			v = l.answerRequest()
		case v == partial || l.tooShort():
			v = l.readMore()
		}
		if v == foreign || v == gone {
			return v
		}
	}
}

// skipBlank drops empty lines before a request, as package http does after a POST
// (RFC 9112 section 2.2).
func (l *hotLoop) skipBlank() {
	n := 0
	for l.posted && n < l.held && l.blank < leastRequest && (l.in[n] == '\r' || l.in[n] == '\n') {
		n++
		l.blank++
	}
	l.dropRead(n)
}

// dropRead removes the first n bytes from the buffer.
func (l *hotLoop) dropRead(n int) {
	if n > 0 {
		l.held = copy(l.in[:], l.in[n:l.held])
	}
}

// readMore reads more of a request. It returns partial when something arrived.
func (l *hotLoop) readMore() verdict {
	if l.held == len(l.in) {
		return foreign
	}
	l.setReadDeadline()
	if l.serverCloses() { // checked after the deadline was set, because closing the loops sets it too
		return gone
	}
	if l.further && l.held == 0 {
		l.conn.entry.markIdle(l.now)
	}
	n, err := l.conn.Read(l.in[l.held:])
	l.conn.entry.markBusy()
	l.held += n
	switch {
	case n > 0 || err == nil:
		return partial
	case l.held == 0 && l.conn.place.forgivesTimeout(err):
		l.readWithin(time.Now(), headWithin, 0)
		return partial
	case l.held == 0 || l.serverCloses():
		return gone
	case l.tooShort() && errors.Is(err, io.EOF):
		return gone
	}
	return foreign // package http answers incomplete requests
}

// leastRequest is how many bytes package http waits for before it reads the next request
// of a connection.
const leastRequest = 4

// tooShort tells whether fewer bytes than leastRequest have arrived.
func (l *hotLoop) tooShort() bool { return l.further && l.blank+l.held < leastRequest }

// serverCloses tells whether the server is closing its loops.
func (l *hotLoop) serverCloses() bool {
	select {
	case <-l.server.loops.done:
		return true
	default:
		return false
	}
}

// Timeouts of a connection, for package http and loops alike.
const (
	headWithin   = 5 * time.Second  // for the head of a request, and the first byte of a connection
	bodyWithin   = 15 * time.Second // for a request to its end
	answerWithin = 30 * time.Second // for the client to read an answer; the longest wait before one, for min_revision, is 5 s
	idleWithin   = 2 * time.Minute  // for the next request

	// halfWithin is how long a loop waits for the rest of a request. Then package http
	// takes the connection, with its own timeouts.
	halfWithin = time.Second
	// waitStep is how much longer than idleWithin and answerWithin a loop may wait. Setting a
	// deadline costs as much as parsing a request, so loops set it at most this often.
	waitStep = 5 * time.Second
)

// waits are the deadlines of a loop's connection.
type waits struct {
	reading time.Duration // the read timeout in force; 0 when it must be set again
	since   time.Time     // when reading was set
	writing time.Time     // when the write deadline was set; zero before the first
}

// setReadDeadline sets the deadline of the next read, if it has to change.
func (l *hotLoop) setReadDeadline() {
	w := &l.waits
	switch {
	case l.held > 0 && w.reading != halfWithin: // once for each request, however slowly it arrives
		l.readWithin(time.Now(), halfWithin, 0)
	case l.held > 0:
	case !l.further && w.reading != headWithin:
		l.readWithin(l.now, headWithin, 0)
	case l.further && (w.reading != idleWithin || l.now.Sub(w.since) > waitStep):
		l.readWithin(l.now, idleWithin, waitStep)
	}
}

func (l *hotLoop) readWithin(now time.Time, within, slack time.Duration) {
	l.waits.reading, l.waits.since = within, now
	_ = l.conn.SetReadDeadline(now.Add(within + slack)) // a closed connection fails at the next read
}

// requestEnded makes the next incomplete request begin with a new halfWithin.
func (w *waits) requestEnded() {
	if w.reading == halfWithin {
		w.reading = 0
	}
}

// setWriteDeadline sets the deadline by which the client must have read the answer.
func (l *hotLoop) setWriteDeadline() {
	if l.now.Sub(l.waits.writing) > waitStep {
		l.waits.writing = l.now
		_ = l.conn.SetWriteDeadline(l.now.Add(answerWithin + waitStep))
	}
}

// perform performs the operation of the request and appends the body of the answer. A
// panic becomes an error.
func (l *hotLoop) perform(dst []byte) (status int, body []byte, err error) {
	beating := l.asked.kind == hotHeartbeat
	defer func() {
		if p := recover(); p != nil {
			l.panicked = beating
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	if beating {
		return l.renewLease(dst)
	}
	return l.registerLease(dst)
}

// renewLease gives the beat to the node and waits for BeatDone, which the node calls
// within 2 s.
func (l *hotLoop) renewLease(dst []byte) (int, []byte, error) {
	b, err := decodeBeat(l.asked.body, mediaJSON)
	if err != nil {
		return 0, nil, err
	}
	l.server.node.BeatLater(l.ns, l.id, b.epoch, b.seq, l, 0)
	<-l.answered
	renewed, err := l.server.finishBeat(l.ns, l.id, b, l.result, l.revision, l.err)
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, appendRenewed(dst, &renewed), nil
}

// BeatDone implements [BeatWaiter].
func (l *hotLoop) BeatDone(_ uint64, r registry.BeatResult, revision uint64, err error) {
	l.result, l.revision, l.err = r, revision, err
	l.answered <- struct{}{} // never blocks: only one beat is under way
}

// registerLease registers the id. It waits for writeWithin at most, even when the client
// has hung up, which is less time than Server.Close gives to loops.
func (l *hotLoop) registerLease(dst []byte) (int, []byte, error) {
	s := l.server
	f, err := optionalFields(l.asked.body, mediaJSON)
	if err != nil {
		return 0, nil, err
	}
	tenant, cost := l.access.who.tenant(), writeCost(len(l.asked.body))
	if err := s.shares.Acquire(tenant, writePool, cost); err != nil {
		return 0, nil, err
	}
	defer s.shares.Release(tenant, writePool, cost)
	ctx, cancel := context.WithTimeout(context.Background(), writeWithin)
	defer cancel()
	grant, created, err := s.registerLease(ctx, &newLease{who: l.access.who, ns: l.ns, id: l.id, key: string(l.asked.key)}, f)
	if err != nil {
		return 0, nil, err
	}
	return grantStatus(created), appendGrant(dst, &grant), nil
}

// answerRequest answers the request that was read. It returns hot when the loop goes on.
func (l *hotLoop) answerRequest() verdict {
	l.conn.place.finish()
	if !l.checkHost() || !l.checkAccess() {
		return foreign
	}
	s, route, start := l.server, l.server.loopRoutes[l.asked.kind], time.Now()
	s.metrics.inFlight.Inc()
	status := l.prepareAnswer(route)
	s.metrics.inFlight.Dec()
	route.observe(status, l.now.Sub(start))
	if !l.writeAnswer() {
		return gone
	}
	l.dropRead(l.asked.size)
	l.waits.requestEnded()
	l.answers++
	l.blank, l.further, l.posted = 0, true, l.asked.kind == hotHeartbeat
	return hot
}

// checkHost tells whether the gate lets the request's Host in; when it does not, package
// http answers. It also turns the names of the request into strings.
func (l *hotLoop) checkHost() bool {
	q := &l.asked
	if string(q.host) != l.host {
		host := string(q.host)
		if !l.server.gate.knows(host) {
			return false
		}
		l.host = host
	}
	l.id = reuseString(l.id, q.id)
	if l.ns = reuseString(l.ns, q.ns); l.ns == "" {
		l.ns = wire.DefaultNS
	}
	if l.requestID = q.requestID; l.requestID == nil {
		l.made = l.server.ids.appendNext(l.made[:0])
		l.requestID = l.made
	}
	return true
}

// checkAccess tells whether the request's token and its rate allow the request. When they do
// not, package http answers, so that refusals are written and audited in one place.
func (l *hotLoop) checkAccess() bool {
	c, q := l.conn, &l.asked
	return l.server.admitHot(&l.access, c.RemoteAddr(), c.isEncrypted(), q.kind, q.authorization, l.ns, l.id)
}

// reuseString returns text as a string: last when they are equal, to avoid a copy.
func reuseString(last string, text []byte) string {
	if string(text) == last {
		return last
	}
	return string(text)
}

// prepareAnswer performs the request, writes the answer into out and returns its status.
func (l *hotLoop) prepareAnswer(route *endpoint) int {
	var memory [512]byte
	status, body, err := l.perform(memory[:0])
	l.now = time.Now()
	l.last = l.panicked || l.serverCloses()
	if err == nil {
		l.appendAnswer(status, wire.TypeJSON, false, body)
		return status
	}
	p := l.server.problemOf(err, asked{string(l.requestID), route.Method, string(l.asked.path)})
	body, err = encodeJSON(p)
	if err != nil {
		l.server.log.Error("encode problem", "error", err)
	}
	l.appendAnswer(p.Status, wire.TypeProblem, p.Retryable, body)
	return p.Status
}

// appendAnswer writes an answer into out (RFC 9112 section 4). It has the headers of
// serveRoute and answerProblem in the order in which package http writes them:
// Content-Length comes first when writeBody sets it, and last when package http does.
func (l *hotLoop) appendAnswer(status int, contentType string, retryable bool, body []byte) {
	b := append(l.out[:0], "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(status), 10)
	b = append(b, ' ')
	b = append(b, http.StatusText(status)...)
	if len(body) >= smallBody {
		b = appendLength(b, body)
	}
	b = append(b, "\r\nContent-Type: "...)
	b = append(b, contentType...)
	if retryable {
		b = append(b, "\r\nRetry-After: 1"...)
	}
	b = append(b, "\r\n"+wire.HeaderNode+": "...)
	b = append(b, l.server.nodeHeader[0]...)
	b = append(b, "\r\nX-Content-Type-Options: nosniff\r\n"+wire.HeaderRequestID+": "...)
	b = append(b, l.requestID...)
	b = append(b, "\r\nDate: "...)
	b = append(b, l.dateHeader()...)
	if len(body) < smallBody {
		b = appendLength(b, body)
	}
	if l.last {
		b = append(b, "\r\nConnection: close"...)
	}
	b = append(b, "\r\n\r\n"...)
	l.out = append(b, body...)
}

func appendLength(dst, body []byte) []byte {
	return strconv.AppendInt(append(dst, "\r\nContent-Length: "...), int64(len(body)), 10)
}

// dateHeader returns the value of Date, which is formatted once a second.
func (l *hotLoop) dateHeader() []byte {
	if at := l.now.Unix(); at != l.dated {
		l.dated, l.date = at, l.now.UTC().AppendFormat(l.date[:0], http.TimeFormat)
	}
	return l.date
}

// writeAnswer sends the answer. It returns false when the connection ends with it.
func (l *hotLoop) writeAnswer() bool {
	l.setWriteDeadline()
	_, err := l.conn.Conn.Write(l.out)
	l.out = l.out[:0]
	return err == nil && !l.last
}
