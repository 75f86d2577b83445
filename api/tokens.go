package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// fieldTokens is the field of a problem that the node or the cluster has with tokens as such.
const fieldTokens = "tokens"

// postToken creates a token. Only this answer has its text: the command carries the hash.
func (s *Server) postToken(ctx context.Context, r *request) (answer, error) {
	if err := s.beginTokenRequest(r); err != nil {
		return answer{}, err
	}
	f, err := r.fields()
	if err != nil {
		return answer{}, err
	}
	t := f.newToken(time.Now())
	if err := f.done(); err != nil {
		return answer{}, err
	}
	credential := wire.NewCredential(s.access.Pin)
	t.ID, t.Hash, t.CreatedBy = credential.ID, credential.Hash(), r.caller.tokenID()
	err = s.commitToken(ctx, &registry.CreateToken{Token: t}, t.ID)
	s.audit(r, "token_create", err, "subject", t.ID, "role", t.Role, "namespaces", t.Namespaces, "ids", t.IDs)
	if err != nil {
		return answer{}, err
	}
	return answer{status: http.StatusCreated, body: wire.CreatedToken{ID: t.ID, Token: credential.Text()}}, nil
}

// getTokens lists the first token and then the stored ones, oldest first.
func (s *Server) getTokens(_ context.Context, r *request) (answer, error) {
	if err := s.beginTokenRequest(r); err != nil {
		return answer{}, err
	}
	var first registry.Token
	var stored []registry.Token
	s.view(r, func(replica *registry.Replica, _ time.Duration) {
		first, stored = s.describeFirstToken(replica), replica.Tokens()
	})
	now := time.Now()
	shown := append(make([]wire.Token, 0, 1+len(stored)), showToken(&first, now))
	for i := range stored {
		shown = append(shown, showToken(&stored[i], now))
	}
	return answer{status: http.StatusOK, body: wire.Tokens{Tokens: shown}}, nil
}

// deleteToken revokes a token. A repeated request gets the same answer.
func (s *Server) deleteToken(ctx context.Context, r *request) (answer, error) {
	if err := s.beginTokenRequest(r); err != nil {
		return answer{}, err
	}
	cmd := &registry.RevokeToken{ID: r.param}
	if cmd.ID == wire.FirstTokenID {
		cmd.FirstTokens = s.access.FirstTokens
	}
	err := s.commitToken(ctx, cmd, cmd.ID)
	s.audit(r, "token_revoke", err, "subject", cmd.ID)
	if err != nil {
		return answer{}, err
	}
	t, kept := registry.Token{}, true
	var all []registry.Token
	s.node.View(func(replica *registry.Replica, _ time.Duration) {
		all = append(replica.Tokens(), s.describeFirstToken(replica))
		if cmd.ID == wire.FirstTokenID {
			t = s.describeFirstToken(replica)
		} else {
			t, kept = replica.Token(cmd.ID)
		}
	})
	if !kept { // it has given way to a new token already
		return answer{}, tokenCommandError(registry.NotFound, cmd.ID)
	}
	shown := showToken(&t, time.Now())
	if managesTokens(&t) {
		shown.Warning = lockoutWarning(all, time.Now())
	}
	if shown.Warning != "" {
		s.log.Warn("an admin token was revoked", "token", t.ID, "warning", shown.Warning)
	}
	return answer{status: http.StatusOK, body: shown}, nil
}

func managesTokens(t *registry.Token) bool {
	return t.Role == wire.RoleAdmin && len(t.Namespaces)+len(t.IDs) == 0
}

// lockoutWarning returns a warning unless one of the tokens can manage tokens indefinitely.
func lockoutWarning(tokens []registry.Token, now time.Time) string {
	var until int64
	for i := range tokens {
		if t := &tokens[i]; managesTokens(t) && t.RevokedAt == 0 {
			if t.ExpiresAt == 0 {
				return ""
			}
			until = max(until, t.ExpiresAt)
		}
	}
	if until > now.UnixMilli() {
		return "the last admin token expires at " + time.UnixMilli(until).UTC().Format(time.RFC3339) +
			": create another before then with rollcall token create --role admin"
	}
	return "the last admin token is revoked, so no token can manage tokens, backups or nodes: " +
		"run rollcall secret new > new.secret, append that file to the secret file of every node, and restart them one by one; " +
		"rollcall secret show admin-token --secret-file new.secret prints the new admin token"
}

// beginTokenRequest keeps the answer out of caches, and refuses the request on a node without
// a secret, where a token would protect nothing.
func (s *Server) beginTokenRequest(r *request) error {
	r.header.Set("Cache-Control", "no-store")
	if s.access.Mode == AccessOpen {
		return invalid(fieldTokens, "node %s has no secret, so it takes no tokens: make one with rollcall secret new, "+
			"and give it to every node with --secret-file", s.node.ID())
	}
	return nil
}

// commitToken commits a command about a token and returns its refusal as an error. It proposes
// nothing below registry.TokenRules: a node of an older version would stop at such an entry.
func (s *Server) commitToken(ctx context.Context, cmd registry.Command, id string) error {
	if !s.followsTokenRules() {
		// This replica may lag behind the entry that raised the level.
		ctx, cancel := context.WithTimeout(ctx, writeWithin)
		defer cancel()
		if err := s.node.Await(ctx, Leader); err != nil {
			return err
		}
		if !s.followsTokenRules() {
			return tokenCommandError(registry.RulesTooOld, id)
		}
	}
	result, err := s.commit(ctx, cmd)
	if err != nil {
		return err
	}
	return tokenCommandError(result.Code, id)
}

func (s *Server) followsTokenRules() (follows bool) {
	s.node.View(func(replica *registry.Replica, _ time.Duration) { follows = replica.Rules() >= registry.TokenRules })
	return follows
}

// tokenCommandError returns the error for the result of a command about a token, or nil.
func tokenCommandError(code registry.Code, id string) error {
	switch code {
	case registry.OK, registry.Duplicate:
		return nil
	case registry.NotFound:
		return wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("no token has the id %q: rollcall token list shows the ids", id))
	case registry.NoOtherAdmin:
		return invalid("id", "the first token is the only one that can create tokens: "+
			"create another with rollcall token create --role admin, without --ns and --id, before you revoke it")
	case registry.TooManyTokens:
		return invalid(fieldTokens, "the cluster has %d valid tokens, which is the limit: revoke one that is not needed", registry.MaxTokens)
	case registry.RulesTooOld:
		return invalid(fieldTokens, "tokens need rules level %d, which the cluster takes about 10 s after every node runs a version that knows it: "+
			"upgrade or remove the older nodes (see rollcall cluster status); the first token works meanwhile", registry.TokenRules)
	}
	return fmt.Errorf("the command for token %s was refused with code %d", id, code)
}

// describeFirstToken describes the tokens that are derived from this node's secrets as one.
// It counts as revoked when all of them are.
func (s *Server) describeFirstToken(replica *registry.Replica) registry.Token {
	t := registry.Token{ID: wire.FirstTokenID, Name: "derived from the secret", Role: wire.RoleAdmin}
	var last int64
	for _, hash := range s.access.FirstTokens {
		at := replica.FirstTokenRevokedAt(hash)
		if at == 0 {
			return t
		}
		last = max(last, at)
	}
	t.RevokedAt = last
	return t
}

// showToken describes a token without its hash.
func showToken(t *registry.Token, now time.Time) wire.Token {
	state := wire.TokenActive
	switch {
	case t.RevokedAt != 0:
		state = wire.TokenRevoked
	case t.Expired(now.UnixMilli()):
		state = wire.TokenExpired
	}
	return wire.Token{
		ID: t.ID, Name: t.Name, Role: t.Role, State: state, Namespaces: t.Namespaces, IDs: t.IDs,
		CreatedAt: wire.Time(t.CreatedAt), CreatedBy: t.CreatedBy, ExpiresAt: wire.Time(t.ExpiresAt), RevokedAt: wire.Time(t.RevokedAt),
	}
}

// newToken takes the members of a wire.NewToken. Its complaints quote no value, since a
// token may have been pasted into the wrong place.
func (f *fields) newToken(now time.Time) registry.Token {
	role, ok := f.text("role", isRole)
	f.require("role", ok)
	t := registry.Token{Role: role, Namespaces: f.bindings("namespaces", isName), IDs: f.bindings("ids", isIDPattern)}
	t.Name, _ = f.text("name", isTokenName)
	if role == wire.RoleService && len(t.IDs) == 0 {
		f.fail("ids", "a service token needs the ids that it may hold, such as web-1 or web-*; * allows all")
	}
	if ms, _ := f.integer("expires_in_ms", 0, uint64(wire.MaxTokenLife.Milliseconds())); ms > 0 {
		t.ExpiresAt = now.UnixMilli() + int64(ms)
	}
	return t
}

// bindings takes the namespaces or the id patterns of a token, in the order given, each once.
func (f *fields) bindings(name string, ok rule) (list []string) {
	v, _ := f.takeKind(name, codec.List)
	if len(v.List) > wire.MaxTokenBindings {
		f.fail(name, "%d are given: at most %d", len(v.List), wire.MaxTokenBindings)
		return nil
	}
	for i, item := range v.List {
		if item.Kind != codec.Text {
			f.fail(name, "number %d is %s: want a string", i, item.Kind)
		} else if complaint := ok(item.Text); complaint != "" {
			f.fail(name, "number %d: %s", i, complaint)
		} else if !slices.Contains(list, item.Text) {
			list = append(list, item.Text)
		}
	}
	return list
}

func isRole(text string) string {
	if !slices.Contains(wire.Roles(), text) {
		return "want one of " + strings.Join(wire.Roles(), ", ")
	}
	return ""
}

// pastedToken is the complaint about a token or a secret in a member that is stored.
const pastedToken = "this is a token or a secret, which lists and backups would show: leave it out"

func isTokenName(text string) string {
	if containsToken(text) {
		return pastedToken
	}
	return isWords(text, 0, wire.MaxTokenName)
}

// isIDPattern is the rule of what a token is bound to: an id, or a prefix of ids and a star.
func isIDPattern(text string) string {
	if containsToken(text) {
		return pastedToken
	}
	if prefix, star := strings.CutSuffix(text, "*"); star && isPrefix(prefix) == "" || isID(text) == "" {
		return ""
	}
	return "want an id such as web-1, or a prefix with one * at its end such as web-*"
}

// isTokenID is the rule of a token's id in a path.
func isTokenID(text string) string {
	if !wire.IsTokenID(text) {
		return "want the id of a token as rollcall token list shows it, not the token itself"
	}
	return ""
}
