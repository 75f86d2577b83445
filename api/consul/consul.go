// Package consul serves a subset of the HashiCorp Consul HTTP API from the registry. It is
// written from the public documentation of that API; docs/reference/consul.md lists the subset.
//
//	frontend.go              what Server and Agent share, and the interface behind which they differ
//	server_backend.go        that interface on a server
//	agent_backend.go         that interface in `rollcall agent`, whose other parts are internal
//	request.go, routes.go    admit a request and find its handler
//	internal/definition      decodes and validates what clients register
//	register.go, checks.go   writes, each a change of one record (package catalog)
//	update.go                commits a record together with its leases
//	upkeep.go                updates records when time has passed or a lease has changed
//	nodeupdate.go, relay.go  what agents ask of a server, through the HTTP API
//	mirror.go                follows the registry's events, and has the indexes
//	instances.go, view.go    what the mirror derives from records and leases
//	parts.go                 the parts of the mirror that small answers need
//	query.go, answers.go     blocking queries and shared answers
//	filter.go, selection.go  apply filters (internal/filter), and keep what each has matched
//	reads.go, shapes.go      what the answers contain
//	reads_own.go             the reads under /v1/agent
//	agent*.go                an agent's configuration, its file, its closed port, and the requests that it relays
//
// On a server all state is in leases of the registry, so every node can take every request.
// The package opens no port, and its goroutines belong to [Server.Run].
package consul

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/registry"
)

// The defaults of Config.
const (
	DefaultDatacenter = catalog.DefaultDatacenter
	DefaultNodeName   = catalog.DefaultNodeName
)

// Node is the part of api.Node that this package uses.
type Node interface {
	Do(ctx context.Context, cmd registry.Command, opts api.CommitOptions) (registry.Result, error)
	Renew(r api.Renewal, done func(api.RenewalResult))
	View(func(r *registry.Replica, mono time.Duration))
	Await(ctx context.Context, level api.Consistency) error
	AwaitRevision(ctx context.Context, revision uint64) error
	Status() api.Status
	Cluster(ctx context.Context) (wire.Cluster, error)
}

// Access admits requests. An *api.Server is one.
type Access interface {
	AuthorizeRequest(ctx context.Context, r *http.Request, token, permission, ns, id string) (tokenID string, err error)
}

// Config configures a Server. A field that is zero takes the default beside it. The three
// names must be the same on all nodes.
type Config struct {
	Node   Node
	Access Access

	Datacenter string // DefaultDatacenter
	Namespace  string // whose leases are served; wire.DefaultNS
	// NodeName names the shared node: the catalog node of all leases and of everything that
	// is registered under /v1/agent. DefaultNodeName.
	NodeName string
	// Host is the address of the services that programs on this machine register without one.
	// The default is their loopback address.
	Host string
	// ShortIndexes keeps indexes below 10^14; see registry.ShortIndex. An agent always does.
	ShortIndexes bool
	// NoPort says that the server gets only the requests of agents. It then mirrors no leases but
	// those of records, and nothing until a record needs upkeep.
	NoPort bool

	MinTTL, MaxTTL time.Duration         // of checks; wire.MinTTL, wire.MaxTTL
	MaxWaiters     int                   // blocking queries at once, each with a connection; api.DefaultWatches
	Memory         memory.Limit          // scales the budgets and caches; no limit
	Logger         *slog.Logger          // discarded
	Registry       prometheus.Registerer // takes the metrics; may be nil
	Failing        *failing.Tasks        // gets the results of the upkeep; may be nil

	dnsAddr string // see Agent.SetDNSAddr
}

func (c *Config) recordNS() string { return catalog.RecordNS(c.Namespace) }

// Validate checks the names.
func (c Config) Validate() error {
	for _, s := range [][2]string{{"datacenter", c.Datacenter}, {"namespace", c.Namespace}, {"node", c.NodeName}} {
		if complaint := params.IsName(s[1]); s[1] != "" && complaint != "" {
			return fmt.Errorf("consul-%s is %q: %s", s[0], s[1], complaint)
		}
	}
	return nil
}

// Server is the http.Handler of the Consul API.
type Server struct {
	*frontend
	node  Node
	raft  raftCache
	sizes recordSizes
}

// New returns a server. Its owner has to call Run.
func New(c Config) (*Server, error) {
	if c.Node == nil || c.Access == nil {
		return nil, errors.New("consul: Config needs Node and Access")
	}
	f, err := newFrontend(c)
	if err != nil {
		return nil, err
	}
	s := &Server{frontend: f, node: c.Node}
	s.backend, s.cluster, s.store = s, c.Node, sharedStore{s}
	s.rules = definition.Rules{MinTTL: s.cfg.MinTTL, MaxTTL: s.cfg.MaxTTL}
	s.shedder = conns.NewShedder("", c.Node.Status)
	s.mux = s.newMux()
	return s, nil
}

// Run follows the registry and keeps registrations up to date until ctx ends. Then blocking
// queries fail. Call it once.
func (s *Server) Run(ctx context.Context) {
	var running sync.WaitGroup
	if !s.cfg.NoPort || s.awaitRecord(ctx) {
		running.Go(func() { s.mirror.followRegistry(ctx) })
		running.Go(func() { s.runUpkeep(ctx) })
	}
	<-ctx.Done()
	close(s.stopped)
	running.Wait()
}
