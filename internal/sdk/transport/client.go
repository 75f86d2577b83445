// Package transport carries the SDK's requests to the nodes of a cluster. It knows the headers and
// frames of requests, which may be repeated and which go first. It keeps no lease, lock or mailbox.
//
// A [Client] sends a [Call] in one of four ways:
//
//   - [Client.Send] tries one endpoint after another, until there is a definite response.
//   - A [Retrier] makes single tries for a caller that paces them, and accepts late responses.
//   - [Node.OpenEventStream] opens a stream of server-sent events.
//   - [Client.Bulk] streams a large body.
//
// A try takes an endpoint from a [Rotation] (nodes.go), waits at the node's gate (gate.go), and
// goes over HTTP or the WebSocket (session.go) with the current [Credentials]. If it takes
// too long, the next try begins beside it (retry.go).
package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/rawio"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
)

// Config is what a Client needs from its owner. No field may change once a request was sent.
type Config struct {
	// These fields are those of clientsdk.Config, with the defaults filled in.
	Namespace      string
	Ticket         func(context.Context) (string, error)
	Transport      http.RoundTripper
	WrapTransport  func(http.RoundTripper) http.RoundTripper
	DialTimeout    time.Duration
	MaxConns       int
	RequestTimeout time.Duration
	Retry          Retry
	MaxAnswer      int64
	LowTraffic     bool

	Credentials *Credentials
	Clock       bootclock.Clock
	Meter       Meter
	Log         *slog.Logger

	Base     context.Context   // ends the background work
	Spawn    func(func()) bool // starts a goroutine for which the owner waits; false if the owner is closed
	KeepNode error             // a caller that cancels a request with this cause needs the same node again

	Proxy func(*http.Request) (*url.URL, error)                                // default: http.ProxyFromEnvironment
	Dial  func(ctx context.Context, network, address string) (net.Conn, error) // default: TCP with keep-alive
}

// Meter collects the round trips of all requests.
type Meter interface {
	AddTry(rtt time.Duration, failed bool)
	P95() time.Duration
}

// Client sends requests to the nodes of one cluster. It is safe for concurrent use.
type Client struct {
	Config

	Endpoints *Rotation // for calls that have no rotation of their own

	http *http.Client // for requests that are answered at once
	// waiting sends the requests that a node may answer late: long polls, streams and
	// backups. It has its own connections, so that heartbeats never wait for a free one.
	waiting  *http.Client
	delayed  Semaphore         // limits the HTTP heartbeats that nodes may delay
	owned    []*http.Transport // the transports that New made; none if Config.Transport is set
	nodes    []*Node
	tickets  *ticketKeeper // nil unless Config.Ticket is set
	session  *session      // nil before UseSession
	refusals *loglimit.Limiter
	silence  silenceClock // of the only endpoint
	upkeep   upkeep

	mu            sync.Mutex // guards lastCongested, and the health of the nodes
	lastCongested time.Time  // see isCongested
}

// New makes a client. It sends no request and starts no goroutine.
func New(config Config) (*Client, error) {
	if config.Proxy == nil {
		config.Proxy = http.ProxyFromEnvironment
	}
	upkeep := chooseUpkeep(config.LowTraffic)
	if config.Dial == nil {
		dialer := &net.Dialer{Timeout: config.DialTimeout, KeepAliveConfig: upkeep.keepAlive}
		config.Dial = dialer.DialContext
	}
	c := &Client{
		Config: config, upkeep: upkeep,
		delayed: make(Semaphore, config.backgroundConns()), refusals: loglimit.New(reportEvery, maxReportSubjects),
	}

	for _, endpoint := range config.Credentials.Endpoints {
		n := &Node{URL: endpoint, client: c, open: map[*openRequest]struct{}{}, wake: make(chan struct{}, 1)}
		if config.Transport == nil {
			n.gate = newGate(config.MaxConns, FirstWindow)
		}
		c.nodes = append(c.nodes, n)
	}
	c.Endpoints = c.NewRotation()
	if config.Ticket != nil {
		c.tickets = &ticketKeeper{client: c, wake: make(chan struct{}, 1), fetched: make(chan struct{})}
	}

	c.http, c.waiting = c.newHTTP(config.MaxConns), c.newHTTP(0)
	if c.http.Transport == nil || c.waiting.Transport == nil { // package http would use its default, which has no pin
		return nil, errors.New("Config.WrapTransport returned nil: return the transport that it was given, or a wrapper")
	}
	return c, nil
}

// OwnsConnections reports whether the client opens its HTTP connections itself.
func (c *Client) OwnsConnections() bool { return len(c.owned) > 0 }

// CloseIdleConnections closes the client's own connections that carry no request.
func (c *Client) CloseIdleConnections() {
	for _, t := range c.owned {
		t.CloseIdleConnections()
	}
}

const (
	// idleTimeout is shorter than that of common servers. So a request seldom uses a
	// connection that the server is closing at that moment.
	idleTimeout   = 30 * time.Second
	MaxHeaderSize = 64 << 10
)

// newHTTP returns an HTTP client that uses Config.Transport. If that is not set, a web page
// uses the browser's connections. Any other client gets its own, at most this many to one
// node; 0 means no limit.
func (c *Client) newHTTP(most int) *http.Client {
	transport := c.Transport
	if transport == nil {
		transport = browserTransport()
	}
	if transport == nil {
		own := hostTransports{}
		for _, endpoint := range c.nodes {
			if host := endpoint.Hostname(); own[host] == nil {
				own[host] = c.newTransport(host, most)
				c.owned = append(c.owned, own[host])
			}
		}
		transport = own
	}
	if wrap := c.WrapTransport; wrap != nil {
		transport = wrap(transport)
	}
	return &http.Client{Transport: transport, CheckRedirect: NoRedirect}
}

// NoRedirect refuses to follow redirects. Nodes forward requests among themselves, so a
// redirect comes from another server, which must not get the token.
func NoRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// hostTransports has a transport for each host, because a TLS configuration verifies one
// host, and a transport uses the same configuration for all hosts behind a proxy.
type hostTransports map[string]*http.Transport

func (h hostTransports) RoundTrip(req *http.Request) (*http.Response, error) {
	transport := h[req.URL.Hostname()]
	if transport == nil {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, fmt.Errorf("%s is not an endpoint of the client", req.URL.Host)
	}

	// A failed node closes its connections, so that a TCP load balancer can pick another node. The
	// idle ones may lead to the same node, and each would waste a try of a heartbeat.
	res, err := transport.RoundTrip(traceConn(req))
	if err == nil && res.Close && res.StatusCode == http.StatusServiceUnavailable {
		transport.CloseIdleConnections()
	}
	return res, err
}

// onConnKey is the context key of a func() that is called when a request has got its connection.
type onConnKey struct{}

// WithOnConn returns a context whose requests call f when they have got their connection.
func WithOnConn(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, onConnKey{}, f)
}

// traceConn serves onConnKey. It runs below Config.WrapTransport, because a wrapper that uses one trace
// for all requests would get every earlier trace of their contexts merged into it.
func traceConn(req *http.Request) *http.Request {
	connected, ok := req.Context().Value(onConnKey{}).(func())
	if !ok {
		return req
	}
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected() }}
	return req.WithContext(httptrace.WithClientTrace(req.Context(), trace))
}

// CloseIdleConnections closes the idle connections to all nodes. A wrapper from
// Config.WrapTransport may call it.
func (h hostTransports) CloseIdleConnections() {
	for _, transport := range h {
		transport.CloseIdleConnections()
	}
}

// newTransport returns a transport for at most this many connections to one node; 0 means
// no limit. It uses HTTP/1.1, because there a broken connection fails only one request.
// With HTTP/2 it would fail all of them, and nodes take longer to answer a heartbeat.
func (c *Client) newTransport(host string, most int) *http.Transport {
	return &http.Transport{
		Proxy: func(req *http.Request) (*url.URL, error) { return c.Proxy(req) },
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := c.Dial(ctx, network, address)
			return rawio.Wrap(conn), err
		},
		DialTLSContext:         c.dialTLS,
		TLSClientConfig:        c.Credentials.TLSConfig(host), // in the tunnel of a proxy
		TLSHandshakeTimeout:    c.DialTimeout,
		ExpectContinueTimeout:  time.Second,
		MaxConnsPerHost:        most,
		MaxIdleConnsPerHost:    c.MaxConns,
		IdleConnTimeout:        c.upkeep.idleTimeout,
		MaxResponseHeaderBytes: MaxHeaderSize,
	}
}

// dialTLS connects to a node, or to a proxy that speaks HTTPS itself.
func (c *Client) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	plain, err := c.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.DialTimeout)
	defer cancel()

	host, port, _ := net.SplitHostPort(address)
	for _, n := range c.nodes {
		if n.Hostname() == host && cmp.Or(n.Port(), "443") == port {
			n.gate.handshakes.Add(1)
			defer n.gate.handshakes.Add(-1) //nolint:gocritic // until the handshake has ended
		}
	}

	conn := tls.Client(rawio.Wrap(plain), c.Credentials.TLSConfig(host))
	if err := conn.HandshakeContext(ctx); err != nil {
		plain.Close()
		if !IsUntrusted(err) {
			err = fmt.Errorf("TLS handshake: %w", err)
		}
		return nil, notSentError{err}
	}
	return conn, nil
}
