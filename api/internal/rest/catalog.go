package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"sync"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/catalogfeed"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// ConsulAPI is api.ConsulAPI.
type ConsulAPI interface {
	Names() (datacenter, sharedNode string)
	UpdateNode(r *http.Request, ns, node string, u wire.NodeUpdate) (wire.NodeState, error)
	Relay(r *http.Request, ns string, relayed wire.Relay) (wire.RelayResult, error)
}

// Catalog serves the routes of agents. They respond only in JSON, because records are JSON.
type Catalog struct {
	*ops.Service
	Feed   *catalogfeed.Feed
	Consul ConsulAPI // nil if the node serves no agents
	// LocalCluster describes the cluster without asking the leader, which may hang. It may be nil.
	LocalCluster func() (wire.Cluster, error)

	encoding sync.Mutex // held while a full page is encoded, so that a crowd of agents takes one processor
}

// manyEntries is the number of entries from which a page counts as full.
const manyEntries = 100

var errNoAgents = wire.NewProblem(wire.CodeNotFound, "this node serves no agents: check its settings consul-datacenter, consul-namespace and consul-node")

// GetCatalog lists the catalog, or returns its changes after a revision.
func (s *Catalog) GetCatalog(ctx context.Context, r *exchange.Request) (_ exchange.Response, err error) {
	var page wire.Catalog
	switch {
	case s.Consul == nil:
		err = errNoAgents
	case !r.Query.Values.Has(params.After):
		page, err = s.listCatalog(ctx, r)
	case r.Query.Values.Has(params.Cursor):
		err = problem.Invalid(params.Cursor, "cursor and after are both given: changes continue after the revision of their page")
	default:
		page, err = s.pollChanges(ctx, r)
	}
	if err != nil {
		return exchange.Response{}, err
	}
	if len(page.Entries) > 0 {
		if err := r.Reserve(); err != nil {
			return exchange.Response{}, err
		}
	}
	r.SetRevision(page.Revision)
	page.Datacenter, page.SharedNode = s.Consul.Names()
	if len(page.Entries) >= manyEntries {
		s.encoding.Lock()
		defer s.encoding.Unlock()
	}
	return respondJSON(page, nil)
}

func (s *Catalog) listCatalog(ctx context.Context, r *exchange.Request) (page wire.Catalog, err error) {
	from, ok := catalogfeed.ParseCursor(r.Query.Values.Get(params.Cursor))
	if r.Query.Wait(0); !ok {
		r.Query.FailCursor()
	}
	if err := r.Query.Err(); err != nil {
		return page, err
	}
	if err := s.AwaitPosition(ctx, from.Revision); err != nil {
		return page, err
	}
	if err := r.Reserve(); err != nil {
		return page, err
	}
	page = s.Feed.List(r.NS, from)
	if r.Reading.Level != backend.Local { // a leader has vouched for the view
		return page, nil
	}
	return page, r.Reading.Status.CheckDiscovery(from.Revision == 0 && len(page.Entries) == 0)
}

func (s *Catalog) pollChanges(ctx context.Context, r *exchange.Request) (page wire.Catalog, err error) {
	after, wait := r.Query.Integer(params.After, 0, wire.Unknown, 0), r.Query.Wait(0)
	if err := r.Query.Err(); err != nil {
		return page, err
	}
	if err := s.AwaitPosition(ctx, after); err != nil {
		return page, err
	}
	look := func(context.Context) (due bool, _ uint64) {
		page, due, err = s.Feed.Changes(r.NS, after)
		after = page.Revision
		return due, 0
	}
	if due, _ := look(ctx); due || wait == 0 {
		return page, err
	}
	if err := s.EnterPool(s.Watches, r.Caller); err != nil {
		return page, err
	}
	defer s.LeavePool(s.Watches, r.Caller)
	if err := s.WatchQuota.Enter(r.NS); err != nil {
		return page, err
	}
	defer s.WatchQuota.Leave(r.NS)
	s.Metrics.Watches.Inc()
	defer s.Metrics.Watches.Dec()
	changed, stop := s.Feed.Listen(r.NS)
	defer stop()
	if err := pollOn(ctx, s.Service, r, changed, wait, look); err != nil {
		return page, err
	}
	return page, err
}

// GetServers names the nodes that an agent may use when its own addresses fail.
func (s *Catalog) GetServers(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	describe := s.LocalCluster
	if describe == nil {
		describe = func() (wire.Cluster, error) { return s.Node.Cluster(ctx) }
	}
	cluster, err := describe()
	var voters, others []string
	for _, n := range cluster.Nodes {
		switch {
		case n.HTTPAddr == "" || n.Gossip == "dead" || n.Gossip == "left":
		case n.Role == "leader" || n.Role == "voter":
			voters = append(voters, n.HTTPAddr)
		default:
			others = append(others, n.HTTPAddr)
		}
	}
	all := append(append([]string{}, voters...), others...)
	found := wire.CatalogServers{ClusterID: cluster.ClusterID, Servers: all[:min(len(all), wire.MaxCatalogServers)], RemoteAddr: r.HTTP.RemoteAddr}
	if local, ok := r.HTTP.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		found.LocalAddr = local.String()
	}
	return respondJSON(found, err)
}

// PutNode writes the records of an agent's node.
func (s *Catalog) PutNode(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	var update wire.NodeUpdate
	if err := s.decodeWrite(r, &update); err != nil {
		return exchange.Response{}, err
	}
	return respondJSON(s.Consul.UpdateNode(r.HTTP.WithContext(ctx), r.NS, r.ID, update))
}

// PostRelay lets the Consul API answer a request that an agent has received.
func (s *Catalog) PostRelay(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	var relayed wire.Relay
	if err := s.decodeWrite(r, &relayed); err != nil {
		return exchange.Response{}, err
	}
	return respondJSON(s.Consul.Relay(r.HTTP.WithContext(access.WithCaller(ctx, r.Caller)), r.NS, relayed))
}

func (s *Catalog) decodeWrite(r *exchange.Request, into any) error {
	if s.Consul == nil {
		return errNoAgents
	}
	body := r.Body
	if r.Media == codec.CBOR {
		value, err := codec.DecodeDeep(body, r.Media)
		if err != nil {
			return err
		}
		var ok bool
		if body, ok = codec.AppendJSON(nil, value); !ok {
			return problem.Invalid(problem.FieldBody, "the body has a value that JSON cannot express")
		}
	}
	return codec.Guard(body, func() error { return decodeWhole(body, into) })
}

func decodeWhole(body []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return problem.Invalid(problem.FieldBody, "the body is not valid: %s", problem.Quote(err.Error()))
	}
	if len(bytes.TrimSpace(body[decoder.InputOffset():])) > 0 {
		return problem.Invalid(problem.FieldBody, "the body continues after its object")
	}
	return nil
}

func respondJSON(body any, err error) (exchange.Response, error) {
	if err != nil {
		return exchange.Response{}, err
	}
	raw, err := codec.EncodeJSON(body)
	return exchange.Response{Status: http.StatusOK, Raw: raw}, err
}
