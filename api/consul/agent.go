package consul

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// statusWithin is how long an agent waits for the cluster to name its leader or peers.
const statusWithin = 2 * time.Second

// LocalStore has the records of an agent's node.
type LocalStore interface {
	catalog.Store
	Snapshot() catalog.Snapshot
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

// AgentConfig configures the Server of an agent.
type AgentConfig struct {
	Name  string // of the agent's node
	Local LocalStore
	Link  Link
	Hosts []string // names under which clients may reach the agent, beside localhost and addresses
	// Reload serves /v1/agent/reload, unless it is nil.
	Reload func() error
	// Published returns the records as the cluster shall have them. Unless it is nil, queries show
	// these in place of the cluster's copies.
	Published func() catalog.Snapshot
	// LastCut returns when the agent was last cut off from the cluster. Unless it is nil, instances
	// that have expired stay listed for one TTL after that.
	LastCut func() (from, to time.Time)
	TTL     time.Duration // of the agent's lease; needed with LastCut
}

// Agent is the http.Handler of the Consul API of `rollcall agent`.
type Agent struct {
	server *Server
	gate   origin.Gate
	mux    *http.ServeMux // has the routes that are relayed; the server gets all others
}

// NewAgent returns the API of an agent, which needs no Config.Node. Its owner has to call Run.
func NewAgent(c Config, own AgentConfig) (*Agent, error) {
	if c.Access == nil || own.Name == "" || own.Local == nil || own.Link == nil {
		return nil, errors.New("consul: an agent needs Access, Name, Local and Link")
	}
	c.Node, c.ShortIndexes = nil, true
	s, err := newServer(c)
	if err != nil {
		return nil, err
	}
	s.cluster, s.self, s.store, s.agent = linkedCluster{own.Link}, own.Name, own.Local, &own
	s.mirror.own = ownRecords{node: own.Name, published: own.Published}
	s.mirror.guard = cutGuard{lastCut: own.LastCut, ttl: own.TTL, added: make(chan struct{}, 1)}
	s.mux = s.newMux()
	a := &Agent{server: s, gate: origin.NewGate(own.Hosts), mux: http.NewServeMux()}
	a.mux.Handle("/", s)
	for _, pattern := range []string{"PUT /v1/catalog/register", "PUT /v1/catalog/deregister", "PUT /v1/agent/force-leave/", "PUT /v1/session/create", "PUT /v1/session/renew/", "PUT /v1/session/destroy/"} {
		a.mux.Handle(pattern, s.handlerOf(func(r *request) error { return s.serveWrite(r, s.relayWrite) }))
	}
	a.mux.Handle("GET /v1/status/leader", s.handlerOf(s.relayLeader))
	a.mux.Handle("GET /v1/status/peers", s.handlerOf(s.relayStatus))
	if own.Reload != nil {
		a.mux.Handle("PUT /v1/agent/reload", s.handlerOf(s.reload))
	}
	return a, nil
}

// Run follows the catalog until ctx ends. Then blocking queries fail. Call it once.
func (a *Agent) Run(ctx context.Context) {
	m, link := a.server.mirror, a.server.agent.Link
	var running sync.WaitGroup
	running.Go(func() { link.Follow(ctx, m.applyCatalog) })
	running.Go(func() { m.followOwn(ctx) })
	running.Go(func() { m.releaseWithheld(ctx, link) })
	<-ctx.Done()
	close(a.server.stopped)
	running.Wait()
}

// ServeHTTP answers one request, unless it comes from a web page of another origin.
func (a *Agent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if p := a.gate.Refuse(r); p != nil {
		a.server.ServeRefusal(w, r, p)
		return
	}
	a.mux.ServeHTTP(w, r)
}

// FileService is a service of an agent's file.
type FileService struct {
	ID       string
	CheckIDs []string
	reg      *definition.Registration
}

// ParseFileService parses a service that is written like the body of /v1/agent/service/register.
func ParseFileService(body []byte) (*FileService, error) {
	reg, err := definition.ParseFileService(body)
	if err != nil {
		return nil, err
	}
	f := &FileService{ID: reg.Service.ID, reg: reg}
	for i, c := range reg.Checks {
		reg.Checks[i].FromFile, f.CheckIDs = true, append(f.CheckIDs, c.ID)
	}
	return f, nil
}

// ParseFileCheck parses a check that is written like the body of /v1/agent/check/register.
func ParseFileCheck(body []byte) (c catalog.Check, serviceID string, err error) {
	return definition.ParseFileCheck(body)
}

// AddCheck adds a check that ParseFileCheck has returned.
func (f *FileService) AddCheck(c catalog.Check) {
	f.reg.Checks, f.CheckIDs = append(f.reg.Checks, c), append(f.CheckIDs, c.ID)
}

// ApplyTo makes a record agree with the file. Checks that programs have added to the service stay.
// TTLs keep running, since reading a file says nothing about the service's health.
func (f *FileService) ApplyTo(e *catalog.Edit, node string) {
	takesOver := e.Record == nil || !e.Record.FromFile
	putRegistration(e, f.reg, node, takesOver)
	e.Record.Checks = slices.DeleteFunc(e.Record.Checks, func(c catalog.Check) bool { return c.FromFile && !slices.Contains(f.CheckIDs, c.ID) })
	e.Record.FromFile, e.Restart = true, nil
}

func (s *Server) reload(r *request) error {
	if err := s.authorize(r, api.PermissionRegister, anyID); err != nil {
		return err
	}
	if err := s.agent.Reload(); err != nil {
		return refuse(http.StatusInternalServerError, "Failed to reload: %v", err)
	}
	return nil
}

func (s *Server) relayWrite(r *request) error {
	if err := s.authorize(r, api.PermissionRegister, anyID); err != nil {
		return err
	}
	return s.relay(r.Context(), r)
}

// relayLeader names no leader while the cluster is out of reach. It must not fail then: the health
// endpoint of a Spring service asks for the leader, and the service would turn critical.
func (s *Server) relayLeader(r *request) error {
	if leader, _, _ := s.agent.Link.Contact(); leader && s.relayStatus(r) == nil {
		return nil
	}
	return s.writeJSON(r, "")
}

func (s *Server) relayStatus(r *request) error {
	ctx, cancel := context.WithTimeout(r.Context(), statusWithin)
	defer cancel()
	return s.relay(ctx, r)
}

// relay lets the cluster answer a request, with the agent's token.
func (s *Server) relay(ctx context.Context, r *request) error {
	path := *r.URL
	r.params.Del("token")
	path.RawQuery = r.params.Encode()
	res, err := s.agent.Link.Relay(ctx, wire.Relay{Method: r.Method, Path: path.RequestURI(), Body: string(r.body), Node: s.self})
	if _, refused := errors.AsType[*wire.Problem](err); err != nil && !refused {
		err = fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
	if err != nil {
		return err
	}
	if res.Status == http.StatusForbidden && strings.HasPrefix(path.Path, "/v1/catalog/") && !strings.Contains(res.Body, "is bound to the services") {
		return refuse(res.Status, "Permission denied: writes under /v1/catalog need an agent whose token was created with --id '*'. "+
			"Register under /v1/agent instead, or send the request to the Consul port of a server")
	}
	if res.Status >= http.StatusBadRequest {
		return refuse(res.Status, "%s", res.Body)
	}
	r.write(res.Status, cmp.Or(res.ContentType, plainText), []byte(res.Body))
	return nil
}

// linkedCluster is the cluster as an agent sees it.
type linkedCluster struct{ link Link }

func (c linkedCluster) Await(ctx context.Context, level api.Consistency) error {
	if err := c.link.CatchUp(ctx, level == api.Linearizable); err != nil {
		return fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
	return nil
}

func (c linkedCluster) Status() api.Status {
	leader, staleness, known := c.link.Contact()
	status := api.Status{Staleness: staleness, StalenessKnown: known, NeverCaughtUp: !known}
	if leader {
		status.Leader = "known" // an agent does not learn its name
	}
	return status
}
