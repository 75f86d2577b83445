package api

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"

	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// ListenerConfig says what the clients of a listener speak. The zero value is plain HTTP.
type ListenerConfig struct {
	// TLS makes the port speak HTTPS. The listener offers HTTP/2 and HTTP/1.1, whatever
	// NextProtos says.
	TLS *tls.Config
	// AllowPlain lets a port with TLS serve plain HTTP, too. Without it such a request is
	// answered with a problem.
	AllowPlain bool
}

// Listener wraps l for the Serve method of HTTPServer, also with TLS. Package loop serves each
// new connection of HTTP/1.1 first, and Accept returns it only when a request arrives that
// loops do not know. When package http cannot parse a request, it answers in plain text
// without calling a handler; these connections send a problem in JSON instead.
//
// The first Accept starts a goroutine, which starts one for each handshake. Close ends them.
func (s *Server) Listener(l net.Listener, c ListenerConfig) net.Listener {
	if s.plain {
		return s.newListener(l, c, s.closingAnswer, nil)
	}
	return s.newListener(l, c, s.closingAnswer, s.loops.Serve)
}

// newListener returns a listener. refusal and serve are as in conns.Config.
func (s *Server) newListener(l net.Listener, c ListenerConfig, refusal func(*wire.Problem) []byte, serve func(*conns.Conn) bool) net.Listener {
	return conns.NewListener(l, conns.Config{
		TLS: c.TLS, AllowPlain: c.AllowPlain, MaxUnfinished: s.service.Access.Rates.MaxUnfinished, Table: &s.conns,
		Gates: s.service.Gates, Log: s.service.Log, Failing: s.service.Failing, Refusal: refusal, Serve: serve,
	})
}

// closingAnswer returns a whole answer with a problem, after which the connection is closed.
func (s *Server) closingAnswer(p *wire.Problem) []byte {
	s.none.Observe(p.Status, 0)
	s.service.Metrics.CountRefusal(problem.Cause(p.Code))
	body := problem.Encode(s.service.Log, p)
	answer := http.Response{
		StatusCode: p.Status, ProtoMajor: 1, ProtoMinor: 1, Close: true,
		Header: http.Header{
			"Content-Type":       exchange.TypeProblem,
			wire.HeaderNode:      s.nodeHeader,
			wire.HeaderRequestID: {s.ids.NewID()},
		},
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	var b bytes.Buffer
	_ = answer.Write(&b) // to memory
	return b.Bytes()
}

// HTTPServer returns a server with time-outs: slow or silent clients do not
// hold connections for ever. Its owner serves it on a [Server.Listener], and
// shuts it down.
func (s *Server) HTTPServer() *http.Server {
	h := conns.NewHTTPServer(s.Handler(), s.service.Log)
	h.RegisterOnShutdown(s.loops.Pool.BeginClose)
	return h
}
