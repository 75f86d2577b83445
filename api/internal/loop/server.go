// Package loop serves single heartbeats, registrations and messages over HTTP/1.1 without net/http,
// and passes every other request on to it.
package loop

import (
	"bytes"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/longlived"
	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/wire"
)

// Server runs the loops of one node.
type Server struct {
	*ops.Service
	gate   origin.Gate
	ids    *exchange.RequestIDs
	nodeID string
	routes [hotKinds]Route
	Pool   *longlived.Pool // holds the connections that loops serve
}

// Route is what a loop needs from a row of the table of routes.
type Route struct {
	Method, Path string
	Operation    access.Operation
	Metrics      *metrics.Route
}

// New returns a server for the routes of heartbeats, registrations and messages.
func New(service *ops.Service, gate origin.Gate, ids *exchange.RequestIDs, heartbeats, registrations, messages Route) *Server {
	s := &Server{Service: service, gate: gate, ids: ids, nodeID: service.Node.ID(), Pool: longlived.NewPool("connections", math.MaxInt)}
	s.routes[hotHeartbeat], s.routes[hotRegistration], s.routes[hotMessage] = heartbeats, registrations, messages
	s.Pool.WakeReaders = true
	return s
}

// Serve starts a loop for a new connection. It returns false while the server closes.
func (s *Server) Serve(c *conns.Conn) bool {
	if s.Pool.Enter() != nil {
		return false
	}
	go s.newLoop(c).ServeConnection()
	return true
}

// A connection moves between a loop and package http, always between two requests: to
// package http when a request arrives that loops do not know, and back after package http
// has answered one that loops know. A move costs as much as some tens of heartbeats save,
// so a connection that moves too often stays with package http.
const (
	maxMoves   = 3  // to a loop, in a row
	minAnswers = 32 // of a loop that pay for the move: the count of moves begins again
)

// handOver prepares the connection for package http, which will read the bytes that the
// loop has read. It removes the deadlines of the loop.
func (l *Loop) handOver() {
	c := l.conn
	c.Unread(l.in[:l.held])
	if l.answers >= minAnswers {
		c.Moves = 0
	}
	_ = c.SetDeadline(time.Time{}) // a closed connection fails at the next read
}

// ComeBack takes a connection from package http, if that is worth it. It returns the loop
// that will send this answer and serve the connection, for which the caller must call
// ServeConnection, or nil when package http keeps the connection.
func (s *Server) ComeBack(r *exchange.Request, a *exchange.Response) *Loop {
	c := conns.Of(r.HTTP)
	if c == nil || c.Moves >= maxMoves || !isHot(r, s.Limits.MaxBody) {
		return nil
	}
	if s.Pool.Enter() != nil {
		return nil
	}
	_, rw, err := http.NewResponseController(r.Writer).Hijack()
	if err != nil {
		s.Pool.Leave()
		return nil
	}
	ahead, _ := rw.Reader.Peek(rw.Reader.Buffered()) // buffered bytes, so this does not fail
	c.Unread(ahead)
	c.Moves++
	l := s.newLoop(c)
	l.further, l.posted = true, r.HTTP.Method == http.MethodPost
	l.requestID, l.location = []byte(r.Header[wire.HeaderRequestID][0]), r.Header.Get("Location")
	l.appendAnswer(a.Status, nil, a.Raw)
	return l
}

// isHot tells whether a loop could have answered this request, and so may answer the next
// ones of this client. It writes the request out again and reads it as a loop does.
func isHot(r *exchange.Request, most int64) bool {
	if len(r.Body) > loopBuffer {
		return false
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "%s %s %s\r\nHost: %s\r\n", r.HTTP.Method, r.HTTP.RequestURI, r.HTTP.Proto, r.HTTP.Host)
	_ = r.HTTP.Header.Write(&text) // to memory
	text.WriteString("\r\n")
	text.Write(r.Body)
	var q hotRequest
	return q.read(text.Bytes(), most) == hot
}
