package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// ConsulAPI performs the writes of agents. A *consul.Server is one. r is the request of the agent,
// which has been admitted.
type ConsulAPI interface {
	Names() (datacenter, sharedNode string)
	UpdateNode(r *http.Request, ns, node string, u wire.NodeUpdate) (wire.NodeState, error)
	Relay(r *http.Request, ns string, relayed wire.Relay) (wire.RelayResult, error)
}

// ServeAgents enables the routes under /v1/catalog. Call it before the server gets requests.
func (s *Server) ServeAgents(c ConsulAPI) { s.catalog.Consul = c }

// IntegrationListener is Listener for another HTTP port of the node, which an
// IntegrationServer serves. It has the same TLS and the same limits on stalled connections,
// but no loop answers heartbeats on it, and its refusals are plain text.
func (s *Server) IntegrationListener(l net.Listener, c ListenerConfig) net.Listener {
	return s.newListener(l, c, nil, nil)
}

// IntegrationServer returns a server with the time-outs of HTTPServer; a handler that waits
// moves its deadlines with an http.ResponseController. A request with a foreign Host or
// Origin gets 403 in plain text and does not reach h.
func (s *Server) IntegrationServer(h http.Handler) *http.Server {
	return conns.NewHTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer s.countStalledStream(w, r)
		w.Header()["X-Content-Type-Options"] = noSniff
		if parent := trace.Of(r); s.service.LogsRequest(parent) {
			logged, start := &statusWriter{w, http.StatusOK}, time.Now()
			w = logged
			defer func() {
				s.service.LogRequest(parent, ops.Outcome{Route: cmp.Or(r.Pattern, noRoute), Status: logged.status, Took: time.Since(start)})
			}()
		}
		if p := s.gate.Refuse(r); p != nil {
			if own, ok := h.(refusalServer); ok {
				own.ServeRefusal(w, r, p)
				return
			}
			s.RecordRefusal(r, p)
			http.Error(w, p.Detail, p.Status)
			return
		}
		h.ServeHTTP(w, r)
	}), s.service.Log)
}

// refusalServer is a handler that answers and records refusals by itself.
type refusalServer interface {
	ServeRefusal(w http.ResponseWriter, r *http.Request, p *wire.Problem)
}

// statusWriter remembers the status of a response.
type statusWriter struct {
	http.ResponseWriter
	status int
}

func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap serves http.ResponseController.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// RecordRefusal counts a failed request to an IntegrationServer in rollcall_refusals_total. An
// error that is neither a *wire.Problem nor one of this package is internal, and is logged.
func (s *Server) RecordRefusal(r *http.Request, err error) {
	_ = s.service.Refuse(err, exchange.Identify(r, "")) // the integration words its own response
}

// AuthorizeRequest is Authorize for a request to an IntegrationServer. It also refuses a
// token in the URL, and lists a client without TLS as unsecured. While tokens are optional,
// a token that is not rollcall's counts as none.
func (s *Server) AuthorizeRequest(ctx context.Context, r *http.Request, token, permission, ns, id string) (tokenID string, err error) {
	if p := s.service.Access.RefuseTokenInURL(r); p != nil {
		return "", p
	}
	token, _ = s.service.Access.BearerToken("Bearer " + token)
	who := access.CallerOf(r)
	who.PlainText = !conns.IsEncrypted(r)
	who, err = s.service.Access.AuthorizeToken(ctx, who, token, permission, ns, id)
	if err == nil && r.Method == http.MethodGet && r.Context().Done() != nil {
		s.service.Access.KeepListed(r.Context(), who) // a blocking query may outlast its place in the list
	}
	return who.TokenID(), err
}

// AuditRequest writes to the audit log that a request which AuthorizeRequest admitted has
// ended a lease or changed its traffic, unless the lease is known to be the caller's own. err is the
// result of the action, and attrs are pairs of keys and values.
func (s *Server) AuditRequest(r *http.Request, token, action, ns, id string, err error, attrs ...any) {
	s.service.Access.AuditLease(s.admittedCaller(r, token), action, ns, id, 0, err, attrs...)
}

// ServiceBinding returns the check of the services that a request may write in a namespace, after
// AuthorizeRequest has admitted it. It returns nil if the token is not bound to services. The check
// audits a refusal, which is a *wire.Problem.
func (s *Server) ServiceBinding(r *http.Request, token, ns string) func(id, service string) error {
	who := s.admittedCaller(r, token)
	if !who.BoundToServices() {
		return nil
	}
	return func(id, service string) error {
		return s.service.Access.AuthorizeService(who, access.PermissionRegister, ns, id, service)
	}
}

// admittedCaller returns the caller of a request that AuthorizeRequest has admitted.
func (s *Server) admittedCaller(r *http.Request, token string) access.Caller {
	who := access.CallerOf(r)
	if s.service.Access.Mode != access.Open {
		token, _ = s.service.Access.BearerToken("Bearer " + token)
		who.Token, _ = s.service.Access.FindToken(token)
	}
	return who
}

// Authorize lets another listener of the node admit a request by the rules of the HTTP API:
// it checks a token's text ("" for none) for a permission on a namespace and an id ("" for
// any), applies the rate limits and audits a refusal. It returns the id of the token. An
// error is a *wire.Problem. It may wait for a leader. PermissionRenewBatch covers no ids:
// ask for PermissionRenew for each lease. A write must also pass ServiceBinding.
func (s *Server) Authorize(ctx context.Context, from netip.Addr, token, permission, ns, id string) (tokenID string, err error) {
	who, err := s.service.Access.AuthorizeToken(ctx, access.Caller{Address: from.Unmap()}, token, permission, ns, id)
	return who.TokenID(), err
}

// AcquireShare lets another listener of the node apply Limits.TenantShare to a pool of its own,
// which has size places and a plural noun as its name. It takes one place for the tenant of a
// token that Authorize has admitted, until release is called. An error is a *wire.Problem.
func (s *Server) AcquireShare(tokenID, name string, size int) (release func(), err error) {
	tenant, pool := s.tenantOf(tokenID), tenancy.Pool{Name: name, Size: int64(size)}
	if err := s.service.Shares.Acquire(tenant, pool, 1); err != nil {
		return nil, err
	}
	return func() { s.service.Shares.Release(tenant, pool, 1) }, nil
}

// ResponseBudgets lets the Consul API count a response against the node's budgets for the caller of
// a request that AuthorizeRequest has admitted.
func (s *Server) ResponseBudgets(r *http.Request, tokenID string) (budget.Set, budget.Caller) {
	return s.service.Budgets, budget.Caller{Token: tokenID, Tenant: s.tenantOf(tokenID), Address: access.ClientAddress(r.RemoteAddr)}
}

func (s *Server) tenantOf(tokenID string) tenancy.Tenant {
	var token policy.Token
	if tokenID != "" {
		s.service.Node.View(func(r *registry.Replica, _ time.Duration) { token, _ = r.Policy().Token(tokenID) })
	}
	return tenancy.Of(tokenID, token.Namespaces)
}

// GuardHandler gives a handler outside a node the node's check of Host and Origin, without
// further allowed hosts or origins. A refused request gets 403 in plain text.
func GuardHandler(h http.Handler) http.Handler {
	g := origin.NewGate(nil)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := g.Refuse(r); p != nil {
			http.Error(w, "the Host or Origin is not allowed: use an IP address or localhost, and send browser requests only from that address", p.Status)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// RefuseProxies makes a handler on a loopback port refuse requests that came through a proxy, as a
// Server does with AccessConfig.LocalOnly.
func RefuseProxies(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := origin.RefuseProxied(r)
		if p == nil {
			h.ServeHTTP(w, r)
			return
		}

		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(p.Status)
		_ = json.NewEncoder(w).Encode(p) // fails only if the client has left
	})
}
