package loop

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// Loop serves an HTTP/1.1 connection (RFC 9112) on which only heartbeats, registrations
// and messages arrive. It costs less than package http: one goroutine, one buffer, one
// write for each answer, and no allocation for a heartbeat. It reads only requests in the
// form that clients usually send ([hotRequest]), and its answers are byte for byte those of
// package http and the handlers of package rest. When another request arrives, it hands the
// connection to package http, with everything that was read.
//
// While a request is answered, nobody reads from the connection. A client that hangs up is
// noticed when the answer is written; its request takes effect.
type Loop struct {
	hold *budget.Hold // of out, if that has an end record; no other response can be large

	conn   *conns.Conn
	server *Server

	in    [loopBuffer]byte
	held  int        // how many bytes of in belong to requests that are not answered yet
	asked hotRequest // the request in in
	out   []byte     // the answer

	id, ns, host string // of the last request; the next one reuses equal strings
	requestID    []byte // of this answer
	location     string // the Location header of this answer, if any
	made         []byte // memory for the id of a request that has none

	access access.Cached // what is known of the last token

	renewal backend.RenewalWaiter
	waited  time.Duration // how long the node delayed this request on purpose; metrics leave that out

	waits    waits
	now      time.Time // when the last answer was ready
	date     []byte    // the Date header for dated
	dated    int64     // in Unix seconds
	answers  int       // given since the loop took the connection
	blank    int       // bytes of empty lines skipped before this request
	further  bool      // this is not the first request of the connection
	posted   bool      // the last request was a POST, so empty lines may follow
	last     bool      // the answer has Connection: close
	panicked bool      // a heartbeat has panicked, which ends the connection
}

// loopBuffer is the size in bytes of the longest request, head and body, that a loop
// reads; package http reads longer ones. A heartbeat has 200 to 500 bytes, most
// registrations up to 800.
const loopBuffer = 2 << 10

var idleLoops = sync.Pool{New: func() any { return new(Loop) }}

// newLoop returns a loop for a connection. The caller must call ServeConnection, which
// releases it.
func (s *Server) newLoop(c *conns.Conn) *Loop {
	l := idleLoops.Get().(*Loop)
	l.conn, l.server, l.now = c, s, time.Now()
	s.Pool.TrackConn(c)
	return l
}

// release keeps the memory for another connection.
func (l *Loop) release() {
	*l = Loop{out: l.out[:0], made: l.made[:0], date: l.date[:0]}
	idleLoops.Put(l)
}

// ServeConnection answers requests until the connection ends or moves to package http. The
// caller has called Pool.Enter, and ServeConnection leaves.
func (l *Loop) ServeConnection() {
	s, c := l.server, l.conn
	defer s.Pool.Leave()
	moves := false
	defer func() {
		if !moves {
			s.Pool.CloseConn(c)
		}
	}()
	defer problem.LogPanic(s.Log, "the loop of a connection")
	if moves = l.serveRequests() == foreign; moves {
		l.handOver()
		s.Pool.UntrackConn(c)
	}
	l.release()
	if moves {
		c.PassOn()
	}
}

// serveRequests answers requests until the connection is gone or has a foreign request.
func (l *Loop) serveRequests() verdict {
	if len(l.out) > 0 && !l.writeAnswer() {
		return gone
	}
	for {
		l.skipBlank()
		v := l.asked.read(l.in[:l.held], l.server.Limits.MaxBody)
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
func (l *Loop) skipBlank() {
	n := 0
	for l.posted && n < l.held && l.blank < leastRequest && (l.in[n] == '\r' || l.in[n] == '\n') {
		n++
		l.blank++
	}
	l.dropRead(n)
}

// dropRead removes the first n bytes from the buffer.
func (l *Loop) dropRead(n int) {
	if n > 0 {
		l.held = copy(l.in[:], l.in[n:l.held])
	}
}

// readMore reads more of a request. It returns partial when something arrived.
func (l *Loop) readMore() verdict {
	if l.held == len(l.in) {
		return foreign
	}
	l.setReadDeadline()
	if l.serverCloses() { // checked after the deadline was set, because closing the loops sets it too
		return gone
	}
	if l.further && l.held == 0 {
		l.conn.MarkIdle(l.now)
	}
	n, err := l.conn.Read(l.in[l.held:])
	l.conn.MarkBusy()
	l.held += n
	switch {
	case n > 0 || err == nil:
		return partial
	case l.held == 0 && l.conn.ForgivesTimeout(err):
		l.readWithin(time.Now(), conns.HeadTimeout, 0)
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
func (l *Loop) tooShort() bool { return l.further && l.blank+l.held < leastRequest }

// serverCloses tells whether the server is closing its loops.
func (l *Loop) serverCloses() bool { return notify.Closed(l.server.Pool.Done) }

const (
	// halfWithin is how long a loop waits for the rest of a request. Then package http
	// takes the connection, with its own timeouts.
	halfWithin = time.Second
	// waitStep is how much longer than conns.IdleTimeout and conns.ResponseTimeout a loop may wait. Setting a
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
func (l *Loop) setReadDeadline() {
	w := &l.waits
	switch {
	case l.held > 0 && w.reading != halfWithin: // once for each request, however slowly it arrives
		l.readWithin(time.Now(), halfWithin, 0)
	case l.held > 0:
	case !l.further && w.reading != conns.HeadTimeout:
		l.readWithin(l.now, conns.HeadTimeout, 0)
	case l.further && (w.reading != conns.IdleTimeout || l.now.Sub(w.since) > waitStep):
		l.readWithin(l.now, conns.IdleTimeout, waitStep)
	}
}

func (l *Loop) readWithin(now time.Time, within, slack time.Duration) {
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
func (l *Loop) setWriteDeadline() {
	if l.now.Sub(l.waits.writing) > waitStep {
		l.waits.writing = l.now
		_ = l.conn.SetWriteDeadline(l.now.Add(conns.ResponseTimeout + waitStep))
	}
}

// perform performs the operation of the request and appends the body of the answer. A
// panic becomes an error.
func (l *Loop) perform(dst []byte) (status int, body []byte, err error) {
	beating := l.asked.kind == hotHeartbeat
	defer func() {
		if p := recover(); p != nil {
			l.panicked = beating
			err = problem.PanicError(p)
		}
	}()
	if beating {
		return l.renewLease(dst)
	}
	return l.performWrite(dst)
}

// renewLease gives the beat to the node and waits for its result.
func (l *Loop) renewLease(dst []byte) (int, []byte, error) {
	b, err := params.DecodeBeat(l.asked.body, codec.JSON)
	if err == nil {
		err = l.server.Access.AuthorizeCachedRenewal(&l.access, l.ns, l.id, b.Epoch)
	}
	if err != nil {
		return 0, nil, err
	}
	b.Background = l.asked.background
	renewed, waited, err := l.server.Renew(&l.renewal, l.ns, l.id, b)
	l.waited = waited
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, render.AppendRenewed(dst, &renewed), nil
}

// answerRequest answers the request that was read. It returns hot when the loop goes on.
func (l *Loop) answerRequest() verdict {
	l.conn.MarkStarted()
	if !l.checkHost() || !l.checkAccess() {
		return foreign
	}
	s, route, start := l.server, &l.server.routes[l.asked.kind], time.Now()
	s.Metrics.InFlight.Inc()
	l.access.Who.Trace = l.asked.trace
	l.waited = 0
	status, code := l.prepareAnswer(route)
	s.Metrics.InFlight.Dec()
	route.Metrics.Observe(status, l.now.Sub(start)-l.waited)
	if s.LogsRequest(l.asked.trace) {
		s.LogRequest(l.asked.trace, ops.Outcome{
			RequestID: string(l.requestID), Route: route.Method + " " + route.Path, NS: l.ns, ID: l.id, Status: status, Code: code, Took: l.now.Sub(start),
		})
	}
	if !l.writeAnswer() {
		return gone
	}
	l.dropRead(l.asked.size)
	l.waits.requestEnded()
	l.answers++
	l.blank, l.further, l.posted = 0, true, route.Method == http.MethodPost
	return hot
}

// checkHost tells whether the gate lets the request's Host and proxy in; when it does not, package
// http answers. It also turns the names of the request into strings.
func (l *Loop) checkHost() bool {
	q := &l.asked
	if q.proxied && !l.server.gate.AdmitsProxies() {
		return false
	}
	if string(q.host) != l.host {
		host := string(q.host)
		if !l.server.gate.Knows(host) {
			return false
		}
		l.host = host
	}
	l.id = reuseString(l.id, q.id)
	if l.ns = reuseString(l.ns, q.ns); l.ns == "" {
		l.ns = wire.DefaultNS
	}
	if l.requestID = q.requestID; l.requestID == nil {
		l.made = l.server.ids.AppendNext(l.made[:0])
		l.requestID = l.made
	}
	return true
}

// checkAccess tells whether the request's token and its rate allow the request. When they do
// not, package http answers, so that refusals are written and audited in one place.
func (l *Loop) checkAccess() bool {
	c, q := l.conn, &l.asked
	return l.server.Access.AdmitCached(&l.access, c.RemoteAddr(), c.IsEncrypted(), l.server.routes[q.kind].Operation, q.authorization, l.ns, l.id)
}

// reuseString returns text as a string: last when they are equal, to avoid a copy.
func reuseString(last string, text []byte) string {
	if string(text) == last {
		return last
	}
	return string(text)
}

// prepareAnswer performs the request, writes the answer into out and returns its status,
// with the code of a refusal.
func (l *Loop) prepareAnswer(route *Route) (int, wire.Code) {
	var memory [512]byte
	status, body, err := l.perform(memory[:0])
	l.now = time.Now()
	l.last = l.panicked || l.serverCloses()
	if err == nil {
		l.appendAnswer(status, nil, body)
		return status, ""
	}
	p := l.server.Refuse(err, problem.Request{RequestID: string(l.requestID), Method: route.Method, Path: string(l.asked.path), Trace: l.asked.trace})
	if p.Certificate == nil {
		l.appendAnswer(p.Status, p, problem.Encode(l.server.Log, p))
		return p.Status, p.Code
	}
	who := l.access.Who
	who.Address = access.ClientAddress(l.conn.RemoteAddr().String())
	l.hold = new(l.server.Budgets.Replies.For(who.Payer()))
	l.appendAnswer(p.Status, p, ops.EncodeProblem(l.hold, p, func(p *wire.Problem) []byte { return problem.Encode(l.server.Log, p) }))
	return p.Status, p.Code
}

// appendAnswer writes an answer into out (RFC 9112 section 4). It has the headers of
// serveRoute and exchange.WriteProblem in the order in which package http writes them:
// Content-Length comes first when exchange.WriteBody sets it, and last when package http does. So
// does Connection. p is nil unless the body is a problem.
func (l *Loop) appendAnswer(status int, p *wire.Problem, body []byte) {
	contentType, closes := wire.TypeJSON, false
	if p != nil {
		contentType, closes = wire.TypeProblem, l.server.ClosesConnection(p, l.host)
	}
	b := append(l.out[:0], "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(status), 10)
	b = append(b, ' ')
	b = append(b, http.StatusText(status)...)
	if closes {
		b, l.last = append(b, "\r\nConnection: close"...), true
	}
	if len(body) >= exchange.SmallBody {
		b = appendLength(b, body)
	}
	b = append(b, "\r\nContent-Type: "...)
	b = append(b, contentType...)
	if l.location != "" {
		b, l.location = append(append(b, "\r\nLocation: "...), l.location...), ""
	}
	if p != nil && p.Retryable {
		b = append(b, "\r\nRetry-After: 1"...)
	}
	b = append(b, "\r\n"+wire.HeaderNode+": "...)
	b = append(b, l.server.nodeID...)
	b = append(b, "\r\nX-Content-Type-Options: nosniff\r\n"+wire.HeaderRequestID+": "...)
	b = append(b, l.requestID...)
	b = append(b, "\r\nDate: "...)
	b = append(b, l.dateHeader()...)
	if len(body) < exchange.SmallBody {
		b = appendLength(b, body)
	}
	if l.last && !closes {
		b = append(b, "\r\nConnection: close"...)
	}
	b = append(b, "\r\n\r\n"...)
	l.out = append(b, body...)
}

func appendLength(dst, body []byte) []byte {
	return strconv.AppendInt(append(dst, "\r\nContent-Length: "...), int64(len(body)), 10)
}

// dateHeader returns the value of Date, which is formatted once a second.
func (l *Loop) dateHeader() []byte {
	if at := l.now.Unix(); at != l.dated {
		l.dated, l.date = at, l.now.UTC().AppendFormat(l.date[:0], http.TimeFormat)
	}
	return l.date
}

// writeAnswer sends the answer. It returns false when the connection ends with it.
func (l *Loop) writeAnswer() bool {
	l.setWriteDeadline()
	_, err := l.conn.Conn.Write(l.out)
	if l.out = l.out[:0]; l.hold != nil {
		l.hold.Release()
		l.hold, l.out = nil, nil
	}
	return err == nil && !l.last
}
