package consul

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// LocalStore has the records of an agent's node.
type LocalStore interface {
	catalog.Store
	Snapshot() catalog.Snapshot
	// IsUnchangedBy reports whether a valid change would leave a record as it is.
	IsUnchangedBy(key string, change func(*catalog.Edit) error) bool
}

// Link connects an agent to the cluster.
type Link interface {
	// Follow passes the catalog to apply until ctx ends: everything with replace, and then its
	// changes. apply is called by one goroutine at a time, and never with a part of a transaction.
	Follow(ctx context.Context, apply func(c wire.Catalog, replace bool))
	// CatchUp returns when apply has had every write that was acknowledged before the call.
	CatchUp(ctx context.Context, linearizable bool) error
	// Flush returns when the cluster has the records of the LocalStore, and apply has had them.
	// It fails at once while Contact reports no leader.
	Flush(ctx context.Context) error
	// Contact tells whether the link reaches a node that has a leader, and how old the catalog may
	// be. known is false until apply has had a catalog.
	Contact() (leader bool, staleness time.Duration, known bool)
	// Relay sends a request to the cluster, and returns when apply has had what it changed.
	Relay(ctx context.Context, r wire.Relay) (wire.RelayResult, error)
}

// AgentConfig configures an Agent.
type AgentConfig struct {
	Name  string // of the agent's node
	Local LocalStore
	Link  Link
	Hosts []string // names under which clients may reach the agent, beside localhost and addresses
	// RefuseWrite closes the port, unless it is nil. It returns the error for a request that would
	// change a registration, or write to the cluster.
	RefuseWrite func() error
	// Reload serves /v1/agent/reload, unless it is nil.
	Reload func() error
	// Published returns the records as the cluster shall have them. Unless it is nil, queries show
	// these in place of the cluster's copies.
	Published func() catalog.Snapshot
	// Refused returns the records that the cluster refuses, by key, and a channel that is closed when
	// these may have changed. Unless it is nil, queries show the cluster's copies of those.
	Refused func() (map[string]error, <-chan struct{})
	// LastCut returns when the agent was last cut off from the cluster. Unless it is nil, instances
	// that have expired stay listed for one TTL after that.
	LastCut func() (from, to time.Time)
	TTL     time.Duration // of the agent's lease; needed with LastCut
}

// Agent is the http.Handler of the Consul API of `rollcall agent`.
type Agent struct {
	*frontend
	own   *AgentConfig
	gate  origin.Gate
	outer *http.ServeMux // has /v1/agent/reload, which is an unknown path for methods other than PUT
}

// NewAgent returns the API of an agent, which needs no Config.Node. Its owner has to call Run.
func NewAgent(c Config, own AgentConfig) (*Agent, error) {
	if c.Access == nil || own.Name == "" || own.Local == nil || own.Link == nil {
		return nil, errors.New("consul: an agent needs Access, Name, Local and Link")
	}
	c.Node, c.ShortIndexes = nil, true
	f, err := newFrontend(c)
	if err != nil {
		return nil, err
	}
	a := &Agent{frontend: f, own: &own, gate: origin.NewGate(own.Hosts), outer: http.NewServeMux()}
	a.backend, a.cluster, a.self, a.store = a, linkedCluster{own.Link}, own.Name, own.Local
	a.rules = definition.Rules{OnAgent: true}
	a.mirror.own = ownRecords{node: own.Name, published: own.Published, readRefused: own.Refused}
	a.mirror.guard = cutGuard{lastCut: own.LastCut, ttl: own.TTL, added: make(chan struct{}, 1)}
	a.mux = a.newMux()
	a.outer.Handle(otherRoutes, a.mux)
	if own.Reload != nil {
		a.outer.Handle("PUT /v1/agent/reload", a.handlerOf(a.reload))
	}
	return a, nil
}

// Run follows the catalog until ctx ends. Then blocking queries fail. Call it once.
func (a *Agent) Run(ctx context.Context) {
	m, link := a.mirror, a.own.Link
	var running sync.WaitGroup
	running.Go(func() { link.Follow(ctx, m.applyCatalog) })
	running.Go(func() { m.followOwn(ctx) })
	running.Go(func() { m.releaseWithheld(ctx, link) })
	<-ctx.Done()
	close(a.stopped)
	running.Wait()
}

// ServeHTTP answers one request, unless it comes from a web page of another origin.
func (a *Agent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if p := a.gate.Refuse(r); p != nil {
		a.writeProblem(w, r, p)
		return
	}
	if a.refuseIfClosed(w, r) {
		return
	}
	a.outer.ServeHTTP(w, r)
}

// MayRead reports whether the API would let the sender of a request read the agent's checks.
func (a *Agent) MayRead(r *http.Request) bool {
	return a.gate.Refuse(r) == nil && a.authorize(&request{Request: r}, api.PermissionFind, anyID) == nil
}

func (a *Agent) reload(r *request) error {
	if err := a.authorize(r, api.PermissionRegister, anyID); err != nil {
		return err
	}
	defer a.mirror.syncOwn()
	if err := a.own.Reload(); err != nil {
		return refuse(http.StatusInternalServerError, "Failed to reload: %v", err)
	}
	return nil
}
