// Package api is the HTTP side of a node: it translates between the requests of
// clients and the [Node] behind it. It decides nothing about leases.
//
// This package has the table of routes ([Routes]), checks each request against its row, and
// wires up the packages under internal, which do the work. Imports go down:
//
//	transports   rest, discovery, stream (watches), session (WebSocket), loop (heartbeats)
//	shared       exchange (one HTTP request), snapshot (the start of a watch), feed (its events), catalogfeed
//	operations   ops: each is written once, whichever transport offers it
//	admission    access (tokens), ticket, origin (Host, CORS), conns (TLS), admission (crowds), longlived, ratelimit, tenancy, budget
//	translation  params (in), render (out), problem (errors), codec, trace (traceparent)
//	state        backend (the Node), metrics, pagecache, rtt
//
// Only serve.go knows echo. The package opens no port. Its goroutines belong to streams,
// sessions and loops, which [Server.Close] ends, and one accepts connections.
package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rollcall/rollcall/api/internal/catalogfeed"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/discovery"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/feed"
	"github.com/rollcall/rollcall/api/internal/loop"
	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/rest"
	"github.com/rollcall/rollcall/api/internal/session"
	"github.com/rollcall/rollcall/api/internal/snapshot"
	"github.com/rollcall/rollcall/api/internal/stream"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/status"
)

// Server serves the clients of one node.
type Server struct {
	service *ops.Service
	gate    origin.Gate
	ids     *exchange.RequestIDs
	bodies  *exchange.Bodies
	conns   conns.Table

	// The handlers of the routes.
	leases    *rest.Leases
	lists     *rest.Lists
	browser   *rest.Browser
	health    *rest.Health
	incidents *rest.Incidents
	jobs      *rest.Jobs
	pingKeys  *rest.PingKeys
	locks     *rest.Locks
	mail      *rest.Mail
	admin     *rest.Admin
	rules     *rest.Rules
	bans      *rest.Bans
	keys      *rest.TicketKeys
	info      *rest.Info
	catalog   *rest.Catalog
	discovery *discovery.Server
	watches   *stream.Server
	sessions  *session.Server

	loops *loop.Server
	plain bool // there are no loops

	routes     []*endpoint
	none       *metrics.Route // counts the requests that match no route
	handler    http.Handler
	nodeHeader []string // the value of Rollcall-Node
}

// New returns a server; it fails when the limits contradict each other or the
// registry has metrics of these names already.
func New(c Config) (*Server, error) {
	if c.Node == nil {
		return nil, errors.New("api: no node")
	}
	for _, allowed := range c.AllowedOrigins {
		if err := origin.CheckOrigin(allowed); err != nil {
			return nil, err
		}
	}
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
	}
	service, err := ops.New(ops.Config{
		Node: c.Node, Addr: c.Addr, Host: c.Host, Limits: c.Limits, Access: c.Access, Rates: c.Rates,
		Registry: c.Registry, Logger: c.Logger,
	})
	if err != nil {
		return nil, err
	}
	if service.Failing, service.Incidents = c.Failing, c.Incidents; c.Incidents == nil {
		service.Incidents = evaluator.NewSource(c.Node.View, 0)
	}
	if c.Status == nil {
		c.Status = status.NewFollower(c.Node.View, service.Incidents.Snapshot)
	}
	snapshots, feeds := snapshot.NewReader(service), feed.NewOpener(service)
	s := &Server{
		service: service, gate: origin.NewGate(c.AllowedHosts).WithLocalOnly(c.Access.LocalOnly).WithLog(service.Log), ids: exchange.NewRequestIDs(),
		bodies: exchange.NewBodies(service.Limits, service.Shares), plain: c.plain, none: service.Metrics.Route(noRoute),
		nodeHeader: []string{c.Node.ID()},

		leases:    &rest.Leases{Service: service},
		lists:     rest.NewLists(service),
		browser:   rest.NewBrowser(service),
		health:    rest.NewHealth(service, c.Status, c.Voters),
		incidents: rest.NewIncidents(service),
		jobs:      &rest.Jobs{Service: service},
		pingKeys:  &rest.PingKeys{Service: service},
		locks:     &rest.Locks{Service: service},
		mail:      rest.NewMail(service),
		admin:     &rest.Admin{Service: service},
		rules:     &rest.Rules{Raise: c.RaiseRules},
		bans:      &rest.Bans{Service: service},
		keys:      &rest.TicketKeys{Service: service},
		info:      &rest.Info{Node: service.Node, Version: c.Version, Describe: c.Describe, Settings: c.Settings, Scrape: promhttp.HandlerFor(c.Registry, promhttp.HandlerOpts{})},
		catalog:   &rest.Catalog{Service: service, Feed: catalogfeed.New(service.Node)},
		discovery: discovery.New(service),
		watches:   &stream.Server{Service: service, Snapshots: snapshots, Feeds: feeds},
		sessions:  session.New(service, snapshots, feeds),
	}
	if local, ok := c.Node.(interface{ LocalCluster() (wire.Cluster, error) }); ok {
		s.catalog.LocalCluster = local.LocalCluster
	}
	if peers, ok := c.Node.(rest.Peers); ok {
		s.health.Peers, s.admin.Peers = peers, peers
	}
	s.gate.SetOrigins(c.AllowedOrigins)
	looped := make(map[hotKind]loop.Route)
	for _, route := range s.routeTable() {
		ep := &endpoint{route, service.Metrics.Route(route.Method + " " + route.Path)}
		s.routes = append(s.routes, ep)
		looped[route.Loop] = loop.Route{Method: route.Method, Path: route.Path, Operation: route.operation, Metrics: ep.metrics}
	}
	s.loops = loop.New(service, s.gate, s.ids, looped[hotHeartbeat], looped[hotRegistration], looped[hotMessage])
	s.handler = newRouter(s)
	return s, nil
}

// Handler returns the handler of every path. It must not be wrapped in an
// http.ServeMux, which cleans paths.
func (s *Server) Handler() http.Handler { return http.HandlerFunc(s.handleRequest) }

// TokenUses returns when clients last sent each token to this server, by the tokens' ids.
func (s *Server) TokenUses() map[string]wire.Time { return s.service.Access.LastUses() }

// SetRates replaces Config.Rates while the server runs, for open connections and sessions too.
// A budget whose rate changes starts full, and the others keep their level.
func (s *Server) SetRates(r Rates) { s.service.Access.Rates.SetRates(r) }

// SetAllowedOrigins replaces Config.AllowedOrigins for new requests; open sessions and watches
// continue. It ignores origins that [CheckOrigin] refuses.
func (s *Server) SetAllowedOrigins(origins []string) { s.gate.SetOrigins(origins) }

// Close ends all watches, sessions and loops, and returns when they have ended: a
// heartbeat or registration that is under way is answered, and its client told to
// close; a session's last answers take up to 5 s. When ctx ends first, it takes
// their connections away, waits for 2 s at most and returns its error. Then the
// owner shuts the HTTP server down.
func (s *Server) Close(ctx context.Context) error {
	all := append(s.sessions.Pools(), s.service.Watches, s.loops.Pool)
	ended := make(chan error, len(all))
	for _, pool := range all {
		go func() { ended <- pool.Close(ctx) }()
	}
	var errs []error
	for range all {
		errs = append(errs, <-ended)
	}
	s.sessions.Stop()
	return errors.Join(errs...)
}
