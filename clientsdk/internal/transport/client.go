package transport

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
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

	mu            sync.Mutex // guards lastCongested, and the health of the nodes
	lastCongested time.Time  // see isCongested
}

// New makes a client. It sends no request and starts no goroutine.
func New(config Config) (*Client, error) {
	if config.Proxy == nil {
		config.Proxy = http.ProxyFromEnvironment
	}
	if config.Dial == nil {
		config.Dial = newDialer(config.DialTimeout).DialContext
	}
	c := &Client{Config: config, delayed: make(Semaphore, config.backgroundConns()), refusals: loglimit.New(reportEvery, maxReportSubjects)}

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
