package api

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/watch"
)

// writeWithin is how long a node may work on a write, or on a read that must ask the
// leader. Clients are promised an answer within 2 s, and the answer needs time to travel.
const writeWithin = 1900 * time.Millisecond

var noSniff = []string{"nosniff"}

// handleRequest is the handler of all requests: it sets the headers that every answer
// has, lets the gate check the request, and calls the router.
func (s *Server) handleRequest(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h[wire.HeaderNode] = s.nodeHeader
	h[wire.HeaderRequestID] = []string{s.ids.idOf(r)}
	h["X-Content-Type-Options"] = noSniff
	if problem := s.gate.refuse(r); problem != nil {
		s.answerRefusal(w, r, problem)
		return
	}
	if s.gate.answerCORS(w, r) {
		return
	}
	if problem := s.refuseTokenInURL(r); problem != nil {
		s.answerRefusal(w, r, problem)
		return
	}
	keepEscapes(r.URL)
	s.handler.ServeHTTP(w, r)
}

// serveRoute answers a request of a known route.
func (s *Server) serveRoute(ep *endpoint, w http.ResponseWriter, hr *http.Request, in escaped) {
	r := requests.Get().(*request)
	r.http, r.writer, r.header, r.route, r.start = hr, w, w.Header(), ep, time.Now()
	s.metrics.inFlight.Inc()
	status := http.StatusInternalServerError
	var loop *hotLoop // serves the connection from the next request on; nil for package http
	defer func() {
		s.metrics.inFlight.Dec()
		ep.observe(status, time.Since(r.start))
		s.pages.release(r.page)
		s.bodies.release(r.caller.tenant(), r.taken, ep.Renews)
		r.release()
		if loop != nil {
			go loop.serveConnection()
		}
	}()
	a, err := s.callHandler(r, in)
	if ep.Kind == Read && !r.refused {
		s.describeView(r)
	}
	if err == nil {
		err = s.encodeAnswer(r, &a)
	}
	if err != nil {
		r.describeRefusal(err)
		status = s.answerProblem(w, hr, s.problemOf(err, askedBy(hr, w.Header())))
		return
	}
	status = a.status
	if loop = s.comeBack(r, &a); loop == nil {
		s.writeAnswer(w, r, a)
	}
}

// callHandler checks the request against its route and calls the handler. A panic
// becomes an error.
func (s *Server) callHandler(r *request, in escaped) (a answer, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	if err := s.admitRequest(r, in); err != nil {
		return answer{}, err
	}
	if err := r.takeBody(s.limits, s.bodies); err != nil {
		return answer{}, err
	}
	if r.route.Kind == Read {
		if err := s.prepareReading(r); err != nil {
			return answer{}, err
		}
		return r.route.handle(s, r.http.Context(), r)
	}
	if r.route.Renews {
		if err := s.checkCaller(r.caller); err != nil { // again, since the body may have taken long
			return answer{}, err
		}
		return r.route.handle(s, r.http.Context(), r)
	}
	ctx, cancel := context.WithTimeout(r.http.Context(), writeWithin)
	defer cancel()
	if r.route.operation.commits {
		tenant, cost := r.caller.tenant(), writeCost(len(r.body))
		if err := s.shares.Acquire(tenant, writePool, cost); err != nil {
			return answer{}, err
		}
		defer s.shares.Release(tenant, writePool, cost)
		if err := s.confirmToken(ctx, r.caller); err != nil {
			return answer{}, err
		}
	}
	if r.route.Upload {
		ctx = r.http.Context()
	}
	return r.route.handle(s, ctx, r)
}

// admitRequest reads the URL and decides whether the caller may send the request. It does
// not read the body.
func (s *Server) admitRequest(r *request, in escaped) error {
	if !s.guards(r.route) {
		return r.takeURL(in)
	}
	if err := s.authenticateRequest(r); err != nil {
		r.refused = true
		return err
	}
	if err := r.takeURL(in); err != nil {
		return err
	}
	err := s.authorizeRequest(r)
	r.refused = err != nil
	return err
}

// describeRefusal sets the headers of a problem that its code does not determine.
func (r *request) describeRefusal(err error) {
	if limited, ok := errors.AsType[*rateLimitError](err); ok {
		seconds := max(1, (limited.wait+time.Second-1)/time.Second)
		r.header.Set("Retry-After", strconv.FormatInt(int64(seconds), 10))
	}
	// To keep a connection, package http reads the body before it answers. That is cheaper
	// than a new handshake only for a small one.
	if length := r.http.ContentLength; r.refused && r.http.ProtoMajor == 1 && (length < 0 || length > smallBody) {
		r.header.Set("Connection", "close")
	}
}

// serveNone answers a request that matches no route.
func (s *Server) serveNone(w http.ResponseWriter, r *http.Request, methodNotAllowed bool, allow string) {
	if !methodNotAllowed {
		s.answerRefusal(w, r, nothingHere(r.URL.RawPath))
		return
	}
	w.Header().Set("Allow", allow)
	s.answerRefusal(w, r, wire.NewProblem(wire.CodeMethodNotAllowed, r.Method+" is not allowed here: want one of "+allow))
}

// answerRefusal answers a request that was refused before a route was found.
func (s *Server) answerRefusal(w http.ResponseWriter, r *http.Request, err error) {
	start := time.Now()
	status := s.answerProblem(w, r, s.problemOf(err, askedBy(r, w.Header())))
	s.none.observe(status, time.Since(start))
}

// noQuorum returns the detail of a problem when no quorum answered in time: only a
// write may still take effect.
func noQuorum(method string) string {
	if method == http.MethodGet || method == http.MethodHead {
		return "no quorum answered in time"
	}
	return "no quorum answered in time, so this may or may not have taken effect"
}

// asked identifies the request that a problem answers, for the log.
type asked struct {
	requestID, method, path string
}

func askedBy(r *http.Request, h http.Header) asked {
	return asked{h.Get(wire.HeaderRequestID), r.Method, r.URL.EscapedPath()}
}

// problemOf returns the problem that tells the client of an error. Errors without a
// code of their own are logged and become an internal error.
func (s *Server) problemOf(err error, by asked) *wire.Problem {
	var p *wire.Problem
	var c *watch.CompactedError
	switch {
	case errors.As(err, &p):
		return p
	case errors.As(err, &c):
		return compactedProblem(c)
	case errors.Is(err, ErrOverloaded):
		return wire.NewProblem(wire.CodeOverloaded, err.Error())
	case errors.Is(err, ErrTooStale):
		return wire.NewProblem(wire.CodeTooStale, err.Error())
	case errors.Is(err, ErrUnknownNode):
		return wire.NewProblem(wire.CodeNotFound, err.Error())
	case errors.Is(err, ErrRefused):
		return invalid("id", "%v", err)
	case errors.Is(err, ErrNoLeader), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return wire.NewProblem(wire.CodeNoLeader, noQuorum(by.method)+": "+err.Error())
	}
	s.log.Error("request failed", "request_id", redactTokens(by.requestID), "method", by.method, "path", by.path, "error", err)
	return wire.NewProblem(wire.CodeInternal, "the node failed; its log has why under this answer's "+wire.HeaderRequestID)
}

// quote quotes a text of a client for a message: valid UTF-8, not too long, and without tokens.
func quote(text string) string {
	const most = 100
	text = redactTokens(text)
	if len(text) > most {
		text = text[:most] + "…"
	}
	return `"` + strings.ToValidUTF8(text, "?") + `"`
}

var echoParams = strings.NewReplacer(slashID, "/:id", slashMsg, "/:msg", slashFile, "/*")

// newRouter returns the router of the table of routes. It is echo's, which only this
// file knows: echo finds the route for a method and an escaped path, and the methods
// that a path has. serveRoute does the rest.
func newRouter(s *Server) http.Handler {
	e := echo.New()
	e.IPExtractor = echo.ExtractIPDirect()
	// When no route matches, echo takes the rest of a path for its last parameter.
	e.HTTPErrorHandler = func(err error, c echo.Context) {
		allow, _ := c.Get(echo.ContextKeyHeaderAllow).(string)
		known := errors.Is(err, echo.ErrMethodNotAllowed) && strings.Count(c.Request().URL.RawPath, "/") == strings.Count(c.Path(), "/")
		s.serveNone(c.Response().Writer, c.Request(), known, allow)
	}
	for _, ep := range s.routes {
		handle := func(c echo.Context) error {
			s.serveRoute(ep, c.Response().Writer, c.Request(), escaped{id: c.Param("id"), msg: c.Param("msg")})
			return nil
		}
		path := echoParams.Replace(ep.Path)
		e.Add(ep.Method, path, handle)
		if ep.Method == http.MethodGet {
			e.Add(http.MethodHead, path, handle)
		}
		if ep.Checked {
			e.Add(http.MethodOptions, path, handle)
		}
	}
	return e
}

// keepEscapes makes echo match the path as it was sent, and return its parameters so.
// Echo reads RawPath, which package net/url sets only when it differs from the default
// encoding.
func keepEscapes(u *url.URL) {
	if u.RawPath == "" {
		u.RawPath = u.EscapedPath()
	}
}

// requestIDs makes ids for requests that have none: a random prefix for the process,
// and a counter.
type requestIDs struct {
	process string
	last    atomic.Uint64
}

func newRequestIDs() *requestIDs {
	var b [8]byte
	rand.Read(b[:]) // never fails: it ends the process instead
	return &requestIDs{process: hex.EncodeToString(b[:]) + "-"}
}

// idOf returns the X-Request-Id of a request if it is short printable ASCII, otherwise
// a new id.
func (ids *requestIDs) idOf(r *http.Request) string {
	if given := r.Header[wire.HeaderRequestID]; len(given) > 0 && isPrintable(given[0], wire.MaxRequestID) {
		return given[0]
	}
	return ids.newID()
}

// newID returns a new id.
func (ids *requestIDs) newID() string {
	var b [40]byte
	return string(ids.appendNext(b[:0]))
}

// appendNext appends a new id.
func (ids *requestIDs) appendNext(dst []byte) []byte {
	return strconv.AppendUint(append(dst, ids.process...), ids.last.Add(1), 36)
}
