// Package access decides who may do what: tokens, roles, tickets, permissions and the audit log.
package access

import (
	"context"
	"crypto/subtle"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
)

// Mode says whether clients need a token.
type Mode uint8

// The modes of access.
const (
	Open     Mode = iota // the node has no secret, and ignores tokens, but not tickets
	Optional             // a token is checked, and a request without one has all rights
	Required
)

func (m Mode) String() string {
	switch m {
	case Open:
		return wire.AccessOpen
	case Optional:
		return wire.AccessOptional
	}
	return wire.AccessRequired
}

// Config says how a Guard admits clients. The zero value admits everybody.
type Config struct {
	Mode        Mode
	FirstTokens [][32]byte   // hashes of the admin tokens that are derived from the node's secrets
	Pin         wire.Pin     // of the signing CA, for the text of new tokens
	Audit       *slog.Logger // the audit log; discarded when nil

	LocalOnly        bool // in mode Open: requests that came through a proxy are refused
	RefuseTicketKeys bool // in mode Open: only the ticket keys that are stored can be added

	OldPins []wire.Pin // of the CAs that are trusted but do not sign
	// CertificateExpiry returns when the user's own TLS certificate expires; nil without one.
	CertificateExpiry func() time.Time
}

// Guard authenticates callers, authorizes their requests and writes the audit log.
type Guard struct {
	Config
	Rates *ratelimit.Limiter

	node    backend.Node
	metrics *metrics.Metrics
	log     *slog.Logger

	knownTokens  knownTokens
	knownKeys    knownKeys
	tokenUses    tokenUses
	catchUps     catchUps
	renewalTrust renewalTrust
	refusalLogs  map[string]*refusalLog
	unsecured    clientList
	oldPins      clientList
	recentGrants recentGrants
	reportLogs   reportLogs
}

// NewGuard returns a guard that looks tokens up in the replica of a node.
func NewGuard(c Config, rates ratelimit.Rates, node backend.Node, m *metrics.Metrics, log *slog.Logger) *Guard {
	if c.Audit == nil {
		c.Audit = slog.New(slog.DiscardHandler)
	}
	return &Guard{
		Config: c, node: node, Rates: ratelimit.New(rates), metrics: m, log: log,
		refusalLogs: newRefusalLogs(m), catchUps: catchUps{turn: make(chan struct{}, 1)}, oldPins: clientList{byToken: true},
	}
}

// Caller is the client that has sent a request. In mode Open it has no token, but may
// have a ticket.
type Caller struct {
	Token     *knownToken  // nil without a token or a ticket
	Address   netip.Addr   // of the connection; headers of proxies are not trusted
	PlainText bool         // the connection has no TLS
	Trace     trace.Parent // of the request, or of the one that opened the session
	// ImplicitNS says that the request has apipath.HeaderImplicitNS.
	ImplicitNS bool
}

// CallerOf returns the client of a request, before it is authenticated.
func CallerOf(r *http.Request) Caller {
	return Caller{Address: ClientAddress(r.RemoteAddr), Trace: trace.Of(r)}
}

// TokenID returns the id of the caller's token, "" if it has none.
func (c Caller) TokenID() string {
	if c.Token == nil {
		return ""
	}
	return c.Token.ID
}

// ClientAddress returns the IP address of host:port, or the zero address if it has none.
func ClientAddress(remote string) netip.Addr {
	a, _ := netip.ParseAddrPort(remote)
	return a.Addr().Unmap()
}

// AuthorizeToken authenticates the text of a token, "" for none, and authorizes a request to the Consul API with it.
func (g *Guard) AuthorizeToken(ctx context.Context, who Caller, token, permission, ns, id string) (admitted Caller, err error) {
	if g.Mode == Open {
		return who, nil
	}
	if token != "" {
		who, err = g.Authenticate(ctx, who, token)
	}
	if err == nil {
		err = g.RefuseDevice(who, permission, ns, "the Consul API")
	}
	if err == nil && slices.Contains(commandPermissions, permission) {
		err = g.ConfirmToken(ctx, who)
	} else if err == nil && permission == PermissionRenew {
		err = g.ConfirmRenewal(ctx, who)
	}
	if err == nil {
		err = g.authorize(who, Operation{Permission: permission}, ns, id, false)
	}
	if err != nil {
		return Caller{}, problem.Of(g.log, err, problem.Request{Method: http.MethodGet, Trace: who.Trace})
	}
	return who, nil
}

// commandPermissions are the permissions that serve only to commit commands.
var commandPermissions = []string{
	PermissionRegister, PermissionLeave, PermissionDrain, PermissionEvict, PermissionRelease, PermissionSend,
}

// Authorize admits one request for an operation, and charges it to the caller's budget.
func (g *Guard) Authorize(who Caller, op Operation, ns, id string) error {
	return g.authorize(who, op, ns, id, true)
}

// authorize implements Authorize. If suggest is set, a refusal may suggest naming another namespace or
// id, which a client of the Consul API cannot do.
func (g *Guard) authorize(who Caller, op Operation, ns, id string, suggest bool) error {
	if g.Mode == Open && who.Token == nil {
		return nil
	}
	if err := g.CheckCaller(who); err != nil {
		return err
	}
	if t := who.Token; t != nil {
		permission := who.permissionFor(op)
		if why := t.whyForbidden(permission, ns, id); why.refuses() {
			hasOneOtherNS := why.subcode == wire.SubcodeBoundToNamespaces && len(t.Namespaces) == 1
			willMove := hasOneOtherNS && who.ImplicitNS && ns == wire.DefaultNS
			if suggest {
				why.text += t.suggestBinding(permission, ns, id)
			}
			if willMove { // the refusal only tells the client its namespace
				return forbidden(who, why)
			}
			return g.forbid(who, permission, ns, id, why)
		}
		if err := g.chargeRequest(t, op); err != nil {
			return err
		}
		if who.OwnsID(ns, id) && permissions[permission].scope == scopeID {
			if err := g.AuthorizeOwnID(who, permission, id); err != nil {
				return err
			}
		}
	}
	g.noteUnsecured(who, id)
	return nil
}

// denial says why a token may not send a request. The zero value allows the request.
type denial struct {
	text    string       // continues a sentence whose subject is the token
	subcode wire.Subcode // may be empty
}

func (d denial) refuses() bool { return d.text != "" }

// forbid records that the caller's token lacks a permission, and returns the problem.
func (g *Guard) forbid(who Caller, permission, ns, id string, why denial) error {
	g.auditRefusal(who, string(wire.CodeForbidden), "permission", permission, "ns", ns, "id", id)
	return forbidden(who, why)
}

func forbidden(who Caller, why denial) error {
	subject := "token " + who.Token.ID
	if who.HasTicket() {
		subject = "the ticket"
	}

	p := wire.NewProblem(wire.CodeForbidden, problem.RedactTokens(subject+" "+why.text))
	p.Subcode = why.subcode
	if why.subcode == wire.SubcodeBoundToNamespaces {
		p.Namespaces = strings.Join(who.Token.Namespaces, ",")
	}
	return p
}

// chargeRequest takes a request from the budget of a token. Renewals have their own.
func (g *Guard) chargeRequest(t *knownToken, op Operation) error {
	if who := (Caller{Token: t}); who.HasTicket() {
		return g.ChargeOwner(who, op, 1)
	}
	switch op {
	case OpRenewBatch: // AuthorizeBatch charges each beat
	case OpRenew:
		if wait, ok := g.Rates.AllowRenewals(t.ID, 1); !ok {
			return tooManyRenewals(t, wait)
		}
	default:
		if wait, ok := g.Rates.AllowRequest(t.ID); !ok {
			return problem.RateLimited(wait, "token "+t.ID+" sends more requests than token-rate allows: send fewer, or raise that setting")
		}
	}
	return nil
}

func tooManyRenewals(t *knownToken, wait time.Duration) error {
	return problem.RateLimited(wait, "token "+t.ID+" renews more often than token-renewal-rate allows: use longer TTLs, or raise that setting")
}

// BearerToken returns the token in an Authorization header, and false for another scheme.
// While tokens are optional, it also returns false for a token that is not rollcall's: a
// client that sends one for its proxy must keep its leases when the nodes get their secret.
func (g *Guard) BearerToken(header string) (string, bool) {
	scheme, token, _ := strings.Cut(header, " ")
	if g.Mode == Optional && !strings.HasPrefix(strings.TrimSpace(token), wire.TokenPrefix) && !problem.ContainsToken(token) {
		return "", false
	}
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// RefuseTokenInURL refuses a request that has a token or a ticket in its path or query, before
// any message can quote it.
func (g *Guard) RefuseTokenInURL(r *http.Request) *wire.Problem {
	if hasTicket(r.URL.Path) || hasTicket(r.URL.RawQuery) {
		g.auditRefusal(CallerOf(r), reasonTokenInURL)
		return problem.Invalid(problem.FieldQuery, "a ticket must not be in a URL, since proxies and browsers record it: "+
			"send it as Authorization: Bearer TICKET, or in the first frame of a session")
	}
	if g.Mode == Open {
		return nil
	}
	query, err := url.QueryUnescape(r.URL.RawQuery)
	if err != nil {
		query = r.URL.RawQuery
	}
	if !problem.ContainsToken(r.URL.Path) && !problem.ContainsToken(query) {
		return nil
	}
	g.auditRefusal(CallerOf(r), reasonTokenInURL)
	const detail = "a token or a secret must not be in a URL, since proxies and browsers record it: replace it, and send tokens as Authorization: Bearer TOKEN"
	if g.Mode == Optional || r.Header.Get("Authorization") != "" {
		return problem.Invalid(problem.FieldQuery, detail)
	}
	p := wire.NewProblem(wire.CodeUnauthenticated, detail)
	p.Reason = wire.ReasonNoToken
	return p
}

// Cached is what a loop remembers of its caller from one request to the next.
type Cached struct {
	Who        Caller
	hasAddress bool
	header     []byte // the Authorization header that Who.Token came in
	isTicket   bool   // header has a ticket
	renewable  uint64 // an epoch whose service Who.Token covers, or 0
}

// AdmitCached is Authenticate and Authorize for a loop. While the header stays the same, a heartbeat
// does not allocate, and looks at the replica only every tokenCheckAge. It never waits for a leader
// and records no refusal: when it returns false, as it does for every ticket, package http answers.
func (g *Guard) AdmitCached(a *Cached, remote net.Addr, encrypted bool, op Operation, authorization []byte, ns, id string) bool {
	if !a.hasAddress {
		a.Who, a.hasAddress = Caller{Address: ClientAddress(remote.String()), PlainText: !encrypted}, true
	}
	// In constant time, because the clients behind a proxy share connections.
	if subtle.ConstantTimeCompare(authorization, a.header) != 1 {
		a.Who.Token, a.renewable, a.header = nil, 0, append(a.header[:0], authorization...)
		_, a.isTicket = g.BearerTicket(string(authorization))
		if text, ok := g.BearerToken(string(authorization)); ok && g.Mode != Open {
			a.Who.Token, _ = g.FindToken(text)
		}
	}
	if g.Mode == Open || a.isTicket {
		return !a.isTicket
	}
	t := a.Who.Token
	switch {
	case problem.ContainsToken(id) || problem.ContainsToken(ns), op == OpRenew && g.MustConfirmRenewal(a.Who):
		return false
	case t == nil:
		if len(authorization) > 0 || g.Mode != Optional {
			return false
		}
	case g.whyInvalid(t) != "", t.whyForbidden(op.Permission, ns, id).refuses(),
		op.Commits && (g.isLagging() || g.recheckToken(t).reason != ""), g.chargeRequest(t, op) != nil:
		return false
	}
	g.noteUnsecured(a.Who, id)
	return true
}

// Tenant returns the caller's tenant. Callers without a token cannot be told apart, and have none.
func (c Caller) Tenant() tenancy.Tenant {
	if c.Token == nil {
		return tenancy.Tenant{}
	}
	if t := c.ticket(); t != nil {
		return tenancy.OfOwner(t.NS, t.Owner)
	}
	return tenancy.Of(c.Token.ID, c.Token.Namespaces)
}

// Payer returns the caller as the budgets of responses know it.
func (c Caller) Payer() budget.Caller {
	return budget.Caller{Token: c.TokenID(), IsOwner: c.HasTicket(), Tenant: c.Tenant(), Address: c.Address}
}

// NeedsToken reports whether the caller has no token although the node requires one.
func (g *Guard) NeedsToken(who Caller) bool {
	return who.Token == nil && g.Mode >= Required
}
