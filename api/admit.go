package api

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
)

// admitRequest reads the URL and decides whether the caller may send the request. It does
// not read the body, unless that is a queryBody.
func (s *Server) admitRequest(ep *endpoint, r *exchange.Request, in escaped) error {
	if ep.keyed {
		return s.admitPingKey(ep, r, in)
	}
	if !s.guards(ep, r) {
		return ep.takeURL(r, in, s.bodies)
	}
	if err := s.authenticateRequest(ep, r); err != nil {
		r.Refused = true
		return err
	}
	if err := ep.takeURL(r, in, s.bodies); err != nil {
		return err
	}
	err := s.authorizeRequest(ep, r)
	r.Refused = err != nil
	return err
}

// admitPingKey admits a request by the key in its path, in every mode of access. Unknown query
// parameters are ignored, as healthchecks.io ignores them.
func (s *Server) admitPingKey(ep *endpoint, r *exchange.Request, in escaped) (err error) {
	r.Header.Set("Cache-Control", "no-store")
	r.Caller.Address, r.Caller.PlainText = access.ClientAddress(r.HTTP.RemoteAddr), !conns.IsEncrypted(r.HTTP)
	if err = ep.takePath(r, in); err == nil {
		r.Caller, r.NS, err = s.service.Access.AdmitPingKey(r.HTTP.Context(), r.Caller, in.key, r.ID)
	}
	r.Signal, r.Query.Values, r.Refused = in.signal, r.HTTP.URL.Query(), err != nil
	return err
}

// guards reports whether a request is authenticated and authorized. A node without a secret does
// that only for tickets.
func (s *Server) guards(route *endpoint, r *exchange.Request) bool {
	if route.Public || s.service.Access.Mode != access.Open {
		return !route.Public
	}
	_, isTicket := s.service.Access.BearerTicket(r.HTTP.Header.Get("Authorization"))
	return isTicket
}

// authenticateRequest sets the caller of a request. An Authorization header of another
// scheme, such as that of a proxy in between, counts as no token.
func (s *Server) authenticateRequest(ep *endpoint, r *exchange.Request) (err error) {
	r.Caller.Address, r.Caller.PlainText = access.ClientAddress(r.HTTP.RemoteAddr), !conns.IsEncrypted(r.HTTP)
	headers := r.HTTP.Header["Authorization"]
	if len(headers) > 1 {
		return problem.Invalid("Authorization", "Authorization: the header is repeated: send it once")
	}
	if text, ok := s.service.Access.BearerTicket(r.HTTP.Header.Get("Authorization")); ok {
		r.Caller, err = s.service.Access.AuthenticateTicket(r.HTTP.Context(), r.Caller, text)
		return err
	}
	if text, ok := s.service.Access.BearerToken(r.HTTP.Header.Get("Authorization")); ok {
		r.Caller, err = s.service.Access.Authenticate(r.HTTP.Context(), r.Caller, text)
		return err
	}
	if ep.mayAuthenticateLater(r) {
		return nil
	}
	return s.service.Access.CheckCaller(r.Caller)
}

// mayAuthenticateLater reports whether a request opens a session whose first frame may
// bring the token.
func (ep *endpoint) mayAuthenticateLater(r *exchange.Request) bool {
	return ep.operation == access.OpSession && r.Caller.Token == nil && r.HTTP.Header.Get("Upgrade") != ""
}

// authorizeRequest checks the permission of a request whose path and query are parsed.
func (s *Server) authorizeRequest(ep *endpoint, r *exchange.Request) error {
	if ep.mayAuthenticateLater(r) {
		return nil
	}
	op := ep.operation
	if _, evicts := r.Query.Get(params.Evict); evicts && op == access.OpLeave {
		op = access.OpEvict
	}
	if err := s.admitTicket(ep, r); err != nil {
		return err
	}

	isDeviceCheck := r.Caller.IsDevice() && ep.isHealthCheck(r)
	if r.Caller.IsDevice() && !ep.devices && !isDeviceCheck {
		return s.service.Access.RefuseDevice(r.Caller, ep.Permission(), r.NS, ep.Method+" "+ep.Path)
	}
	if r.Caller.IsDevice() && op == access.OpFind {
		op = access.OpFindOwn
	}

	who := r.Caller // a copy, since a session must not keep ImplicitNS
	who.ImplicitNS = who.Token != nil && r.HTTP.Header.Get(apipath.HeaderImplicitNS) == "true"
	if t := who.Token; t != nil && (ep.filtered || isDeviceCheck) {
		return s.service.Access.Authorize(who, op, r.NS, t.OwnID())
	}
	if ep.leaseOf != nil {
		return s.service.Access.Authorize(who, op, r.NS, ep.leaseOf(r.ID))
	}
	return s.service.Access.Authorize(who, op, r.NS, r.ID)
}

// isHealthCheck reports whether a request is the one whose headers tell the Go client if a node
// has a leader. The handler gives a device only those headers.
func (ep *endpoint) isHealthCheck(r *exchange.Request) bool {
	return ep.Path == wire.PathAlive && r.HTTP.Method == http.MethodHead
}

// admitTicket applies the ticketRule of a route.
func (s *Server) admitTicket(ep *endpoint, r *exchange.Request) error {
	if !r.Caller.HasTicket() {
		return nil
	}
	switch ep.tickets {
	case ownID:
		return s.service.Access.AuthorizeOwnID(r.Caller, ep.Permission(), r.ID)
	case byClaims:
		return nil
	default:
		return s.service.Access.RefuseTicket(r.Caller, ep.Permission(), ep.Method+" "+ep.Path)
	}
}

// escaped are the parameters in a path, as they were sent.
type escaped struct{ id, msg, key, signal string }

// takeURL reads the path and the query, and checks them against the row of the route.
func (ep *endpoint) takeURL(r *exchange.Request, in escaped, room *exchange.Bodies) (err error) {
	if err := ep.takePath(r, in); err != nil {
		return err
	}
	if r.Query, err = params.ParseQuery(r.HTTP.URL.RawQuery, ep.Query, ep.queryHint()); err != nil {
		return err
	}
	if ep.Body == queryBody {
		if err := ep.takeQueryBody(r, room); err != nil {
			return err
		}
	}
	if r.NS = r.Query.Namespace(); !r.Query.Values.Has(params.NS) {
		if r.NS = r.Caller.DefaultNS(); r.Query.Values.Has(params.Everywhere) {
			r.NS = r.Caller.HomeNS()
		}
	}
	return r.Query.Err()
}

// takeQueryBody adds the members of the body to the query. It precedes the authorization, since the
// body may name the namespace.
func (ep *endpoint) takeQueryBody(r *exchange.Request, room *exchange.Bodies) error {
	defer r.ReleaseBody()
	if err := r.ReadBody(room, false, 0); err != nil {
		return err
	}
	if err := ep.checkMedia(r); err != nil {
		return err
	}
	return r.Query.AddBody(r.Members(), ep.Query)
}

// takePath unescapes and checks {id} and {msg}.
func (ep *endpoint) takePath(r *exchange.Request, in escaped) (err error) {
	if ep.id != nil {
		if r.ID, err = pathParam("id", in.id, ep.id); err != nil {
			return err
		}
	}
	if !ep.message {
		return nil
	}
	text, err := pathParam("msg", in.msg, params.IsUUID)
	r.Message, _ = params.ParseUUID(text)
	return err
}

// pathParam unescapes a parameter of the path exactly once and checks it. A parameter
// with a slash in it is a path that does not exist.
func pathParam(name, escaped string, ok params.Rule) (string, error) {
	if strings.Contains(escaped, "/") {
		return "", problem.NothingHere(escaped)
	}
	text, err := url.PathUnescape(escaped)
	if err != nil {
		return "", problem.Invalid(name, "%s: %v", name, err)
	}
	if complaint := ok(text); complaint != "" {
		return "", problem.Invalid(name, "%s %s: %s", name, problem.Quote(text), complaint)
	}
	return text, nil
}

// takeBody reads the body, and checks it against the row of the route.
func (ep *endpoint) takeBody(r *exchange.Request, room *exchange.Bodies) error {
	if ep.Body == noBody || ep.Body == queryBody {
		return nil
	}
	if err := r.ReadBody(room, ep.Renews, ep.bodyFits); err != nil {
		return err
	}
	if err := ep.checkMedia(r); err != nil || ep.Body != emptyBody || len(r.Body) == 0 {
		return err
	}
	return r.Members().Done()
}

// checkMedia checks that the route takes bodies of this Content-Type.
func (ep *endpoint) checkMedia(r *exchange.Request) error {
	if len(r.Body) == 0 && ep.Body != requiredBody {
		return nil // curl -d '' sends a Content-Type without a body
	}
	if len(r.Body) == 0 && r.HTTP.Header.Get("Content-Type") == "" {
		return ep.missingBody()
	}
	if coding := r.HTTP.Header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return wire.NewProblem(wire.CodeUnsupportedMediaType, "the Content-Encoding "+problem.Quote(coding)+" is not supported")
	}
	given := r.HTTP.Header.Get("Content-Type")
	r.Media = codec.MediaOf(given)
	if r.Media == codec.NoMedia || r.Media == codec.Beats && !ep.Beats {
		return wire.NewProblem(wire.CodeUnsupportedMediaType,
			"the Content-Type "+problem.Quote(given)+" is not supported: want "+ep.mediaTypes())
	}
	if len(r.Body) == 0 && ep.fields != "" && r.Media != codec.Beats {
		return ep.missingBody()
	}
	return nil
}

// missingBody returns the problem of a request without the body that the route requires.
func (r *Route) missingBody() error {
	if r.fields == "" {
		return problem.Invalid(problem.FieldBody, "the body is missing")
	}
	return problem.Invalid(problem.FieldBody, "the body is missing: want %s with %s", wire.TypeJSON, r.fields)
}

// mediaTypes names the Content-Types that the route takes.
func (r *Route) mediaTypes() string {
	types := []string{wire.TypeJSON, wire.TypeCBOR}
	if r.Beats {
		types = append(types, wire.TypeBeats)
	}
	return strings.Join(types, ", ")
}
