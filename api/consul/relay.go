package consul

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

var _ api.ConsulAPI = (*Server)(nil)

// relayable matches the method and path of the requests that an agent may relay.
var relayable = regexp.MustCompile(`^(PUT /v1/(catalog/(de)?register|agent/force-leave/[^/]*|session/(create|(renew|destroy)/[^/]*))|GET /v1/status/(leader|peers))$`)

// relayKey is the context key of a relayOrigin.
type relayKey struct{}

// relayOrigin is the node of the agent that relays a request, and its namespace.
type relayOrigin struct{ node, ns string }

// configFor returns the configuration with the namespace in which a request was relayed, if it was.
func (c *Config) configFor(ctx context.Context) *Config {
	origin, relayed := ctx.Value(relayKey{}).(relayOrigin)
	if !relayed || origin.ns == c.Namespace {
		return c
	}

	other := *c
	other.Namespace = origin.ns
	return &other
}

// Names returns the names of the datacenter and of the shared node.
func (s *Server) Names() (datacenter, sharedNode string) { return s.cfg.Datacenter, s.cfg.NodeName }

// Relay answers a request that the agent of the namespace ns has received. hr is the agent's own
// request, whose token counts.
func (s *Server) Relay(hr *http.Request, ns string, relayed wire.Relay) (wire.RelayResult, error) {
	target, err := url.ParseRequestURI(relayed.Path)
	if err != nil || target.Host != "" || !relayable.MatchString(relayed.Method+" "+target.Path) {
		return wire.RelayResult{}, problem.Invalid("path", "path: want PUT of catalog/register, catalog/deregister, agent/force-leave or a session, or GET of status/leader or status/peers")
	}
	if relayed.Method == http.MethodGet { // the status is the same in all namespaces
		ns = s.cfg.Namespace
	}
	if ns != s.cfg.Namespace && !strings.HasPrefix(target.Path, "/v1/agent/force-leave/") { // agents are in any namespace
		return wire.RelayResult{}, problem.Invalid("ns", "the cluster accepts sessions and writes under /v1/catalog only in its consul-namespace, and this agent serves %q: "+
			"register under /v1/agent, or start the agent with --ns %s", ns, s.cfg.Namespace)
	}
	inner := hr.WithContext(context.WithValue(hr.Context(), relayKey{}, relayOrigin{relayed.Node, ns}))
	inner.Method, inner.URL, inner.RequestURI = relayed.Method, target, relayed.Path
	inner.Header = http.Header{"Authorization": hr.Header["Authorization"], "Traceparent": hr.Header["Traceparent"]}
	inner.Body, inner.ContentLength = io.NopCloser(strings.NewReader(relayed.Body)), int64(len(relayed.Body))
	w := &recorder{header: http.Header{}, status: http.StatusOK}
	s.mux.ServeHTTP(w, inner)
	result := wire.RelayResult{Status: w.status, ContentType: w.header.Get("Content-Type"), Body: w.body.String(), Subcode: w.subcode}
	s.node.View(func(r *registry.Replica, _ time.Duration) { result.Revision = r.Revision() })
	return result, nil
}

// relayingNode returns the node of the agent that relays a request, or "".
func (r *request) relayingNode() string {
	origin, _ := r.Context().Value(relayKey{}).(relayOrigin)
	return origin.node
}

// tieToAgent makes a new record end with the lease of a node's agent.
func (u *update) tieToAgent(node string) error {
	machine := u.readLease(core.Identity{NS: u.cfg.Namespace, ID: catalog.MachineID(node)})
	if machine == nil || !canBeMachine(machine) {
		return badRequest("Invalid Node %q: sessions are on the node %q or on the node of a running agent", node, u.cfg.NodeName)
	}
	u.parent = lease.Parent{ID: machine.ID, Epoch: machine.Epoch}
	return nil
}

// recorder keeps the response to a relayed request.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer

	subcode wire.Subcode // of a refusal
}

// noteRefusal keeps the subcode of err, for which the Consul API's response has no place.
func (w *recorder) noteRefusal(err error) {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		w.subcode = p.Subcode
	}
}

func (w *recorder) Header() http.Header            { return w.header }
func (w *recorder) WriteHeader(status int)         { w.status = status }
func (w *recorder) Write(data []byte) (int, error) { return w.body.Write(data) }
