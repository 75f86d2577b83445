// Package api is the HTTP side of a node: it translates between the requests of
// clients and the [Node] behind it. It decides nothing about leases.
//
//	transports   HTTP handlers       one file for each topic: leases.go, alive.go, mail.go …
//	             loop                loop.go: heartbeats and registrations without net/http
//	             sessions            session*.go: requests over a WebSocket
//	             streams             watch.go, stream.go, snapshot.go
//	                 |
//	access       access.go           admits a request, on each transport
//	             authenticate.go, permissions.go, audit.go
//	                 |
//	operations   operations.go       the table: what a token has to grant for each
//	             leaseops.go, heartbeat.go, mailops.go
//	                 |               decode the members, commit, encode the answer
//	             node.go             the interface of the node
//
// Each operation is written once, whichever transport offers it. [Routes] is the table
// of HTTP routes, sessionOps that of the frames of a session, and metrics.go has every
// metric. Only serve.go knows echo.
//
// The package opens no port. Its goroutines belong to streams, sessions and loops,
// which [Server.Close] ends, and one accepts connections. Between requests it remembers only
// the round-trip times that clients report, their tokens and rates, which clients are
// unsecured, and lists that requests share.
package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
)

// Config is what a Server is made of.
type Config struct {
	Node    Node
	Version string // of the program
	Limits  Limits
	// AllowedHosts are the names, beside IP addresses and localhost, that a Host
	// header may have: the node's advertised names and what its operator allows.
	AllowedHosts []string
	// AllowedOrigins are the other origins whose pages may use this node.
	AllowedOrigins []string
	Access         AccessConfig
	Rates          Rates
	// Describe adds to the answer of GET /v1/node what else the node serves; may be nil.
	Describe func(*wire.NodeInfo)
	// Registry takes this package's metrics, and is what /metrics shows; a new
	// one when nil.
	Registry *prometheus.Registry
	Logger   *slog.Logger // discarded when nil

	plain bool // package http answers all: for tests that hold the loops against it
}

// Limits are the configurable limits. A field that is zero takes the default beside it.
type Limits struct {
	MaxBody                    int64         // bytes of a request body; 1 MiB
	MaxMessage                 int           // bytes of a message's body; 64 KiB
	Watches                    int           // open at once, streams and long polls; 20,000
	NamespaceWatches           int           // open at once in one namespace, those of sessions included; no limit
	Sessions                   int           // open at once; 20,000
	MinTTL, MaxTTL, DefaultTTL time.Duration // whole milliseconds; 500 ms, 24 h, 10 s
	// TenantShare is the percentage of each pool, such as Sessions, that one tenant may hold; 100
	// is no limit. A tenant is all tokens that are bound to the same namespaces, or one token
	// that is bound to none. By default it is DefaultTenantShare if a namespace quota is set and
	// tokens are bound to several namespaces, and otherwise there is no limit.
	TenantShare int
}

func (l *Limits) withDefaults() {
	if l.MaxBody == 0 {
		l.MaxBody = wire.MaxBody
	}
	if l.MaxMessage == 0 {
		l.MaxMessage = wire.MaxMessage
	}
	if l.Watches == 0 {
		l.Watches = DefaultWatches
	}
	if l.Sessions == 0 {
		l.Sessions = DefaultSessions
	}
	if l.MinTTL == 0 {
		l.MinTTL = wire.MinTTL
	}
	if l.MaxTTL == 0 {
		l.MaxTTL = wire.MaxTTL
	}
	if l.DefaultTTL == 0 {
		l.DefaultTTL = min(max(wire.DefaultTTL, l.MinTTL), l.MaxTTL)
	}
}

// How many watches and sessions one node serves at once, unless Limits says otherwise.
const (
	DefaultWatches  = 20_000
	DefaultSessions = 20_000
)

// mostMessage is what MaxMessage may be: an entry of Raft's log takes as much.
const mostMessage = 1 << 20

const longestTTL = (1<<32 - 1) * time.Millisecond // what the registry can hold

func (l *Limits) validate() error {
	if l.MaxBody < 1 || l.Watches < 1 || l.Sessions < 1 || l.NamespaceWatches < 0 || l.MinTTL < time.Millisecond || l.DefaultTTL < l.MinTTL || l.MaxTTL < l.DefaultTTL || l.MaxTTL > longestTTL {
		return fmt.Errorf("limits %+v: want a positive body, watches, sessions, and 1ms <= min <= default <= max <= %v", *l, longestTTL)
	}
	if l.TenantShare < 0 || l.TenantShare > 100 {
		return fmt.Errorf("limits: a tenant share of %d: want a percentage from 1 to 100", l.TenantShare)
	}
	if l.MaxMessage < 1 || l.MaxMessage > mostMessage {
		return fmt.Errorf("limits: a message of %d bytes: want 1 to %d", l.MaxMessage, mostMessage)
	}
	return nil
}

func milliseconds(d time.Duration) uint32 { return uint32(d.Milliseconds()) }

// Server answers the requests of one node's clients.
type Server struct {
	node     Node
	version  string
	describe func(*wire.NodeInfo)
	limits   Limits
	log      *slog.Logger

	gate    gate
	ids     *requestIDs
	rtts    *rttHints
	metrics *metrics
	streams *longLived
	pages   *pages
	targets *targetLists

	silent    sharedScan[silentLeases]
	mailboxes sharedScan[mailboxLists]

	access      AccessConfig
	rates       *rateLimits
	knownTokens knownTokens
	tokenUses   tokenUses
	catchUps    catchUps
	refusalLogs map[string]*refusalLog
	unsecured   clientList
	oldPins     clientList
	watchQuota  watchQuota

	recentGrants recentGrants

	snapshots *snapshots
	bodies    *bodies
	shares    *tenancy.Ledger
	conns     connTable

	loops      *longLived // connections that a hotLoop has
	loopRoutes [hotKinds]*endpoint
	plain      bool // there are no loops

	sessions    *longLived
	lobby       *lobby
	leaseOwners *leaseOwners

	backups, restores exclusive

	scrape  http.Handler
	routes  []*endpoint
	none    *endpoint // counts what no route answers
	handler http.Handler

	nodeHeader []string // the value of Rollcall-Node
}

// New returns a server; it fails when the limits contradict each other or the
// registry has metrics of these names already.
func New(c Config) (*Server, error) {
	if c.Node == nil {
		return nil, errors.New("api: no node")
	}
	c.Limits.withDefaults()
	if err := c.Limits.validate(); err != nil {
		return nil, err
	}
	for _, origin := range c.AllowedOrigins {
		if err := CheckOrigin(origin); err != nil {
			return nil, err
		}
	}
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Access.Audit == nil {
		c.Access.Audit = slog.New(slog.DiscardHandler)
	}
	m, err := newMetrics(c.Registry)
	if err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	s := &Server{
		node: c.Node, version: c.Version, describe: c.Describe, limits: c.Limits, log: c.Logger,
		gate: newGate(c.AllowedHosts).withOrigins(c.AllowedOrigins), ids: newRequestIDs(), rtts: newRTTHints(maxRTTHints),
		metrics: m, streams: newLongLived("watches", c.Limits.Watches), pages: newPages(maxCachedPageBytes), bodies: newBodies(c.Limits.MaxBody),
		loops: newLongLived("connections", math.MaxInt), plain: c.plain,
		sessions: newLongLived("sessions", c.Limits.Sessions), leaseOwners: newLeaseOwners(maxOwnedLeases),
		backups: newExclusive("makes a backup"), restores: newExclusive("restores a backup"),
		scrape:     promhttp.HandlerFor(c.Registry, promhttp.HandlerOpts{}),
		nodeHeader: []string{c.Node.ID()},

		access: c.Access, rates: newRateLimits(c.Rates), refusalLogs: newRefusalLogs(m), lobby: newLobby(),
		catchUps:   catchUps{turn: make(chan struct{}, 1)},
		oldPins:    clientList{byToken: true},
		watchQuota: watchQuota{limit: c.Limits.NamespaceWatches, open: make(map[string]int)},
	}
	s.shares = s.newShares()
	s.bodies.shares = s.shares
	s.snapshots, s.targets = newSnapshots(s), newTargetLists()
	s.silent.scan, s.mailboxes.scan = scanSilent, scanMailboxes
	s.streams.lastWriteTimeout, s.sessions.lastWriteTimeout = closingWriteTimeout, drainTimeout
	s.lobby.room.lastWriteTimeout = closingWriteTimeout
	s.loops.wakeReaders = true
	s.none = newEndpoint(Route{Path: "none"}, m)
	for _, route := range Routes() {
		s.routes = append(s.routes, newEndpoint(route, m))
		s.loopRoutes[route.Loop] = s.routes[len(s.routes)-1] // that of notHot means nothing
	}
	s.handler = newRouter(s)
	return s, nil
}

// Handler returns the handler of every path. It must not be wrapped in an
// http.ServeMux, which cleans paths.
func (s *Server) Handler() http.Handler { return http.HandlerFunc(s.handleRequest) }

// Close ends all watches, sessions and loops, and returns when they have ended: a
// heartbeat or registration that is under way is answered, and its client told to
// close; a session's last answers take up to 5 s. When ctx ends first, it takes
// their connections away, waits for 2 s at most and returns its error. Then the
// owner shuts the HTTP server down.
func (s *Server) Close(ctx context.Context) error {
	all := []*longLived{s.streams, s.sessions, s.lobby.room, s.loops}
	ended := make(chan error, len(all))
	for _, st := range all {
		go func() { ended <- st.close(ctx) }()
	}
	var errs []error
	for range all {
		errs = append(errs, <-ended)
	}
	s.leaseOwners.stop()
	return errors.Join(errs...)
}

// HTTPServer returns a server with time-outs: slow or silent clients do not
// hold connections for ever. Its owner serves it on a [Server.Listener], and
// shuts it down.
func (s *Server) HTTPServer() *http.Server {
	h := s.newHTTPServer(s.Handler())
	h.RegisterOnShutdown(s.loops.beginClose)
	return h
}

func (s *Server) newHTTPServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headWithin,
		ReadTimeout:       bodyWithin,
		WriteTimeout:      answerWithin,
		IdleTimeout:       idleWithin,
		MaxHeaderBytes:    16 << 10,
		ConnContext:       withConn,
		ConnState:         noteConnState,
		HTTP2:             http2Config(),
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
	}
}
