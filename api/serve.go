package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/loop"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
)

// noRoute stands for the route of a request that has none, in the metrics and the log.
const noRoute = "none"

var noSniff = []string{"nosniff"}

// handleRequest is the handler of all requests: it sets the headers that every answer
// has, lets the gate check the request, and calls the router.
func (s *Server) handleRequest(w http.ResponseWriter, r *http.Request) {
	defer s.countStalledStream(w, r)
	h := w.Header()
	h[wire.HeaderNode] = s.nodeHeader
	h[wire.HeaderRequestID] = []string{s.ids.Of(r)}
	h["X-Content-Type-Options"] = noSniff
	if p := s.gate.Refuse(r); p != nil {
		s.answerRefusal(w, r, p)
		return
	}
	if s.gate.AnswerCORS(w, r) {
		return
	}
	if p := s.service.Access.RefuseTokenInURL(r); p != nil {
		s.answerRefusal(w, r, p)
		return
	}
	if keepEscapes(r.URL); strings.HasPrefix(r.URL.RawPath, wire.PathPing+"/") { // people paste these URLs, and tools append to them
		r.URL.RawPath = strings.TrimSuffix(strings.ReplaceAll(r.URL.RawPath, "//", "/"), "/")
	}
	s.handler.ServeHTTP(w, r)
}

// serveRoute answers a request of a known route.
func (s *Server) serveRoute(ep *endpoint, w http.ResponseWriter, hr *http.Request, in escaped) {
	r := exchange.NewRequest(s.service, w, hr)
	s.service.Metrics.InFlight.Inc()
	status := http.StatusInternalServerError
	var code wire.Code
	var next *loop.Loop // serves the connection from the next request on; nil for package http
	defer func() {
		s.service.Metrics.InFlight.Dec()
		ep.metrics.Observe(status, time.Since(r.Start))
		if s.service.LogsRequest(r.Caller.Trace) {
			s.service.LogRequest(r.Caller.Trace, ops.Outcome{
				RequestID: r.Header.Get(wire.HeaderRequestID), Route: ep.Method + " " + ep.Path, NS: r.NS, ID: r.ID,
				Status: status, Code: code, Took: time.Since(r.Start),
			})
		}
		r.Release()
		if next != nil {
			go next.ServeConnection()
		}
	}()
	a, err := s.callHandler(ep, r, in)
	if ep.discards && !r.Refused {
		r.DiscardBody() // after the handler, so that a slow upload cannot lose the request
	}
	if ep.Kind == Read && !r.Refused {
		r.DescribeView()
	}
	if err == nil {
		if err = r.Encode(&a); err != nil && ep.Kind == Write {
			status = s.problemOf(ep, r, err).Status
			panic(http.ErrAbortHandler) // a refusal would say that the write had no effect
		}
	}
	if err != nil {
		r.DescribeRefusal(err)
		p := s.problemOf(ep, r, err)
		status, code = p.Status, p.Code
		r.WriteProblem(p)
		return
	}
	status = a.Status
	if ep.Loop != notHot && !s.plain {
		next = s.loops.ComeBack(r, &a)
	}
	if next == nil {
		r.Write(a, ep.Kind == Read)
	}
}

// problemOf returns the problem for a failed request. That a node is not ready is the answer to
// a probe, and does not count as a refusal.
func (s *Server) problemOf(ep *endpoint, r *exchange.Request, err error) *wire.Problem {
	by := exchange.Identify(r.HTTP, r.Header.Get(wire.HeaderRequestID))
	if ep.Checked {
		return problem.Of(s.service.Log, err, by)
	}
	return s.service.Refuse(err, by)
}

// callHandler checks the request against its route and calls the handler. A panic
// becomes an error.
func (s *Server) callHandler(ep *endpoint, r *exchange.Request, in escaped) (a exchange.Response, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = problem.PanicError(p)
		}
	}()
	if err := s.admitRequest(ep, r, in); err != nil {
		return exchange.Response{}, err
	}
	if err := ep.takeBody(r, s.bodies); err != nil {
		return exchange.Response{}, err
	}
	if ep.Kind == Read {
		if err := r.PrepareReading(ep.Always); err != nil {
			return exchange.Response{}, err
		}
	}
	if ep.response == list && ep.Kind != Write {
		if err := r.Reserve(); err != nil {
			return exchange.Response{}, err
		}
	}
	if ep.Kind == Read {
		return ep.handle(r.HTTP.Context(), r)
	}
	if ep.Renews {
		if err := s.service.Access.CheckCaller(r.Caller); err != nil { // again, since the body may have taken long
			return exchange.Response{}, err
		}
		return ep.handle(r.HTTP.Context(), r)
	}
	ctx, cancel := context.WithTimeout(r.HTTP.Context(), backend.WriteTimeout)
	defer cancel()
	if ep.operation.Commits {
		write, err := s.service.BeginWrite(r.Caller, len(r.Body))
		if err != nil {
			return exchange.Response{}, err
		}
		defer write.End()
		if err := s.service.Access.ConfirmToken(ctx, r.Caller); err != nil {
			return exchange.Response{}, err
		}
	}
	if ep.Upload {
		ctx = r.HTTP.Context()
	}
	return ep.handle(ctx, r)
}

// serveNone answers a request that matches no route.
func (s *Server) serveNone(w http.ResponseWriter, r *http.Request, methodNotAllowed bool, allow string) {
	if !methodNotAllowed {
		s.answerRefusal(w, r, withPathHint(problem.NothingHere(r.URL.RawPath), r))
		return
	}
	w.Header().Set("Allow", allow)
	s.answerRefusal(w, r, withPathHint(wire.NewProblem(wire.CodeMethodNotAllowed, r.Method+" is not allowed here: want one of "+allow), r))
}

// answerRefusal answers a request that was refused before a route was found.
func (s *Server) answerRefusal(w http.ResponseWriter, r *http.Request, err error) {
	start, by := time.Now(), exchange.Identify(r, w.Header().Get(wire.HeaderRequestID))
	p := s.service.Refuse(err, by)
	exchange.WriteProblem(s.service.Log, w, p)
	s.none.Observe(p.Status, time.Since(start))
	if s.service.LogsRequest(by.Trace) {
		s.service.LogRequest(by.Trace, ops.Outcome{RequestID: by.RequestID, Route: noRoute, Status: p.Status, Code: p.Code})
	}
}

var echoParams = strings.NewReplacer(slashID, "/:id", slashMsg, "/:msg", slashKey, "/:key", slashSignal, "/:signal", slashFile, "/*")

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
			s.serveRoute(ep, c.Response().Writer, c.Request(), escaped{id: c.Param("id"), msg: c.Param("msg"), key: c.Param("key"), signal: c.Param("signal")})
			return nil
		}
		methods := []string{ep.Method}
		if ep.Method == http.MethodGet {
			methods = append(methods, http.MethodHead)
		}
		if ep.Checked {
			methods = append(methods, http.MethodOptions)
		}

		e.Match(methods, echoParams.Replace(ep.Path), handle)
		if alias := apipath.Alias(ep.Path); alias != "" {
			e.Match(methods, alias, handle)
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
