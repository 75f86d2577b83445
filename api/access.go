package api

import (
	"context"
	"crypto/subtle"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// AccessMode says whether clients need a token.
type AccessMode uint8

// The modes of access.
const (
	AccessOpen     AccessMode = iota // the node has no secret, and ignores tokens
	AccessOptional                   // a token is checked, and a request without one has all rights
	AccessRequired
)

func (m AccessMode) String() string {
	switch m {
	case AccessOpen:
		return wire.AccessOpen
	case AccessOptional:
		return wire.AccessOptional
	}
	return wire.AccessRequired
}

// AccessConfig says how a Server admits clients. The zero value admits everybody.
type AccessConfig struct {
	Mode        AccessMode
	FirstTokens [][32]byte   // hashes of the admin tokens that are derived from the node's secrets
	Pin         wire.Pin     // of the signing CA, for the text of new tokens
	Audit       *slog.Logger // the audit log; discarded when nil

	OldPins []wire.Pin // of the CAs that are trusted but do not sign
	// CertificateExpiry returns when the user's own TLS certificate expires; nil without one.
	CertificateExpiry func() time.Time
}

// caller is the client that has sent a request. It has no token under AccessOpen.
type caller struct {
	token     *knownToken // nil without a token
	address   netip.Addr  // of the connection; headers of proxies are not trusted
	plainText bool        // the connection has no TLS
}

// tokenID returns the id of the caller's token, "" if it has none.
func (c caller) tokenID() string {
	if c.token == nil {
		return ""
	}
	return c.token.ID
}

// clientAddress returns the IP address of host:port, or the zero address if it has none.
func clientAddress(remote string) netip.Addr {
	a, _ := netip.ParseAddrPort(remote)
	return a.Addr().Unmap()
}

// Authorize lets another listener of the node admit a request by the rules of the HTTP API:
// it checks a token's text ("" for none) for a permission on a namespace and an id ("" for
// any), applies the rate limits and audits a refusal. It returns the id of the token. An
// error is a *wire.Problem. It may wait for a leader. PermissionRenewBatch covers no ids:
// ask for PermissionRenew for each lease.
func (s *Server) Authorize(ctx context.Context, from netip.Addr, token, permission, ns, id string) (tokenID string, err error) {
	who, err := s.authorizeToken(ctx, caller{address: from.Unmap()}, token, permission, ns, id)
	return who.tokenID(), err
}

// authorizeToken is Authorize for a caller whose connection is known.
func (s *Server) authorizeToken(ctx context.Context, who caller, token, permission, ns, id string) (admitted caller, err error) {
	if s.access.Mode == AccessOpen {
		return who, nil
	}
	if token != "" {
		who, err = s.authenticate(ctx, who, token)
	}
	if err == nil && slices.Contains(commandPermissions, permission) {
		err = s.confirmToken(ctx, who)
	}
	if err == nil {
		err = s.authorize(who, operation{permission: permission}, ns, id)
	}
	if err != nil {
		return caller{}, s.problemOf(err, asked{method: http.MethodGet})
	}
	return who, nil
}

// commandPermissions are the permissions that serve only to commit commands.
var commandPermissions = []string{
	PermissionRegister, PermissionLeave, PermissionDrain, PermissionEvict, PermissionRelease, PermissionSend,
}

// authorize admits one request for an operation, and charges it to the caller's budget.
func (s *Server) authorize(who caller, op operation, ns, id string) error {
	if s.access.Mode == AccessOpen {
		return nil
	}
	if err := s.checkCaller(who); err != nil {
		return err
	}
	if t := who.token; t != nil {
		permission := who.permissionFor(op)
		if why := t.whyForbidden(permission, ns, id); why != "" {
			return s.forbid(who, permission, ns, id, why)
		}
		if err := s.chargeRequest(t, op); err != nil {
			return err
		}
	}
	s.noteUnsecured(who, id)
	return nil
}

// forbid records that the caller's token lacks a permission, and returns the problem.
func (s *Server) forbid(who caller, permission, ns, id, why string) error {
	s.auditRefusal(who, string(wire.CodeForbidden), "permission", permission, "ns", ns, "id", id)
	return wire.NewProblem(wire.CodeForbidden, redactTokens("token "+who.token.ID+" "+why))
}

// chargeRequest takes a request from the budget of a token. Renewals have their own.
func (s *Server) chargeRequest(t *knownToken, op operation) error {
	switch op {
	case opRenewBatch: // authorizeBatch charges each beat
	case opRenew:
		if wait, ok := s.rates.allowRenewals(t.ID, 1); !ok {
			return tooManyRenewals(t, wait)
		}
	default:
		if wait, ok := s.rates.allowRequest(t.ID); !ok {
			return rateLimited(wait, "token "+t.ID+" sends more requests than token-rate allows: send fewer, or raise that setting")
		}
	}
	return nil
}

func tooManyRenewals(t *knownToken, wait time.Duration) error {
	return rateLimited(wait, "token "+t.ID+" renews more often than token-renewal-rate allows: use longer TTLs, or raise that setting")
}

// rateLimitError is a problem together with its Retry-After.
type rateLimitError struct {
	*wire.Problem
	wait time.Duration
}

func (e *rateLimitError) Unwrap() error { return e.Problem }

func rateLimited(wait time.Duration, detail string) error {
	return &rateLimitError{wire.NewProblem(wire.CodeRateLimited, detail), wait}
}

// bearerToken returns the token in an Authorization header, and false for another scheme.
// While tokens are optional, it also returns false for a token that is not rollcall's: a
// client that sends one for its proxy must keep its leases when the nodes get their secret.
func (s *Server) bearerToken(header string) (string, bool) {
	scheme, token, _ := strings.Cut(header, " ")
	if s.access.Mode == AccessOptional && !strings.HasPrefix(strings.TrimSpace(token), wire.TokenPrefix) && !containsToken(token) {
		return "", false
	}
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// guards reports whether requests of a route are authenticated and authorized.
func (s *Server) guards(route *endpoint) bool { return s.access.Mode != AccessOpen && !route.Public }

// authenticateRequest sets the caller of a request. An Authorization header of another
// scheme, such as that of a proxy in between, counts as no token.
func (s *Server) authenticateRequest(r *request) (err error) {
	r.caller = caller{address: clientAddress(r.http.RemoteAddr), plainText: !isEncrypted(r.http)}
	headers := r.http.Header["Authorization"]
	if len(headers) > 1 {
		return invalid("Authorization", "Authorization: want it once")
	}
	if text, ok := s.bearerToken(r.http.Header.Get("Authorization")); ok {
		r.caller, err = s.authenticate(r.http.Context(), r.caller, text)
		return err
	}
	if r.mayAuthenticateLater() {
		return nil
	}
	return s.checkCaller(r.caller)
}

// mayAuthenticateLater reports whether a request opens a session whose first frame may
// bring the token.
func (r *request) mayAuthenticateLater() bool {
	return r.route.operation == opSession && r.caller.token == nil && r.http.Header.Get(headerUpgrade) != ""
}

// authorizeRequest checks the permission of a request whose path and query are parsed.
func (s *Server) authorizeRequest(r *request) error {
	if r.mayAuthenticateLater() {
		return nil
	}
	op := r.route.operation
	if _, evicts := r.query.get(paramEvict); evicts && op == opLeave {
		op = opEvict
	}
	if t := r.caller.token; r.route.filtered && t != nil {
		return s.authorize(r.caller, op, r.ns, t.ownID())
	}
	return s.authorize(r.caller, op, r.ns, r.param)
}

// secretPrefix begins the secret of the nodes, which a user may mistake for a token.
const secretPrefix = "rcsecret_"

// tokenPattern matches the text of a token or a secret, also one whose end is cut off.
var tokenPattern = regexp.MustCompile(`(?:` + wire.TokenPrefix + `[a-z0-9]{1,16}_|` + secretPrefix + `)[a-z2-7]{40}[a-z0-9_]*`)

// redactTokens removes tokens from a text that a client has sent.
func redactTokens(text string) string { return tokenPattern.ReplaceAllLiteralString(text, "[token]") }

// refuseTokenInURL refuses a request that has a token in its path or query, before any
// message can quote it.
func (s *Server) refuseTokenInURL(r *http.Request) *wire.Problem {
	if s.access.Mode == AccessOpen {
		return nil
	}
	query, err := url.QueryUnescape(r.URL.RawQuery)
	if err != nil {
		query = r.URL.RawQuery
	}
	if !containsToken(r.URL.Path) && !containsToken(query) {
		return nil
	}
	s.auditRefusal(caller{address: clientAddress(r.RemoteAddr)}, reasonTokenInURL)
	const detail = "a token must not be in a URL, nor a secret, since proxies and browsers record it: replace it, and send tokens as Authorization: Bearer TOKEN"
	if s.access.Mode == AccessOptional || r.Header.Get("Authorization") != "" {
		return invalid(fieldQuery, detail)
	}
	p := wire.NewProblem(wire.CodeUnauthenticated, detail)
	p.Reason = wire.ReasonNoToken
	return p
}

// hotAccess is what a loop remembers of its caller from one request to the next.
type hotAccess struct {
	who        caller
	hasAddress bool
	header     []byte // the Authorization header that who.token came in
}

// admitHot is authenticate and authorize for a loop. While the header stays the same, a heartbeat
// does not allocate, and looks at the replica only every tokenCheckAge. It never waits for a leader
// and records no refusal: when it returns false, package http answers the request.
func (s *Server) admitHot(a *hotAccess, remote net.Addr, encrypted bool, kind hotKind, authorization []byte, ns, id string) bool {
	if !a.hasAddress {
		a.who, a.hasAddress = caller{address: clientAddress(remote.String()), plainText: !encrypted}, true
	}
	if s.access.Mode == AccessOpen {
		return true
	}
	// In constant time, because the clients behind a proxy share connections.
	if subtle.ConstantTimeCompare(authorization, a.header) != 1 {
		a.who.token, a.header = nil, append(a.header[:0], authorization...)
		if text, ok := s.bearerToken(string(authorization)); ok {
			a.who.token, _ = s.findToken(text)
		}
	}
	op, t := s.loopRoutes[kind].operation, a.who.token
	switch {
	case containsToken(id) || containsToken(ns):
		return false
	case t == nil:
		if len(authorization) > 0 || s.access.Mode != AccessOptional {
			return false
		}
	case s.whyInvalid(t) != "", t.whyForbidden(op.permission, ns, id) != "",
		op.commits && (s.isLagging() || s.recheckToken(t).reason != ""), s.chargeRequest(t, op) != nil:
		return false
	}
	s.noteUnsecured(a.who, id)
	return true
}

func containsToken(text string) bool {
	return (strings.Contains(text, wire.TokenPrefix) || strings.Contains(text, secretPrefix)) && tokenPattern.MatchString(text)
}

// getAccess tells callers who they are and what they may do.
func (s *Server) getAccess(_ context.Context, r *request) (answer, error) {
	body := wire.Access{Mode: s.access.Mode.String(), Permissions: r.caller.usablePermissions(), Rotating: len(s.access.OldPins) > 0}
	if expiry := s.access.CertificateExpiry; expiry != nil {
		body.TLSCertExpiresAt = wire.Time(expiry().UnixMilli())
	}
	if t := r.caller.token; t != nil {
		body.Token = new(showToken(&t.Token, time.Now()))
	}
	return answer{status: http.StatusOK, body: body}, nil
}
