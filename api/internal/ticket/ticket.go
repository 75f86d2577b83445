// Package ticket reads and verifies tickets: the JWTs with which an application's backend says who
// a user is and what the user may do. Package access holds the keys and enforces the claims.
package ticket

import (
	"bytes"
	"crypto"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// Claims are what a ticket says. They never change.
type Claims struct {
	NS, Owner string
	Expires   time.Time
	Issued    time.Time // without Dated, the earliest time at which a node would have accepted it
	Dated     bool      // it has the claim iat
	Profile   string    // JSON, or ""
	Rooms     uint64    // with a Profile: a hash of Join and Listen, which is the same on every node

	Join, Listen, See Names // services
	Follow, Send      Names // owners
}

// Unverified is a ticket whose claims are well-formed and current, but that anybody may have written.
type Unverified struct {
	claims *Claims
	token  *jwt.Token
	signed string // header and payload, as they were sent
}

// payload is the JSON of a ticket.
type payload struct {
	jwt.RegisteredClaims
	Join, Listen, See, Follow, Send []string
	Profile                         map[string]any
	sendsToFollowed                 bool
}

// claimTypeError names a claim whose value has the wrong type.
type claimTypeError string

func (e claimTypeError) Error() string { return "claim " + string(e) + " has the wrong type" }

// UnmarshalJSON reads the claims by their exact names (RFC 7519, section 10.1.1), and ignores other
// members. With struct tags, encoding/json would take "SUB" for "sub", and a backend may let its
// users choose further claims.
func (p *payload) UnmarshalJSON(data []byte) error {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(data, &members); err != nil {
		return err
	}
	if p.sendsToFollowed = string(members["send"]) == `"follow"`; p.sendsToFollowed {
		delete(members, "send")
	}
	for _, claim := range []struct {
		name string
		into any
	}{
		{"aud", &p.Audience},
		{"sub", &p.Subject},
		{"exp", &p.ExpiresAt},
		{"nbf", &p.NotBefore},
		{"iat", &p.IssuedAt},
		{"join", &p.Join},
		{"see", &p.See},
		{"follow", &p.Follow},
		{"send", &p.Send},
		{"listen", &p.Listen},
		{"public_profile", &p.Profile},
	} {
		if value, found := members[claim.name]; found && json.Unmarshal(value, claim.into) != nil {
			return claimTypeError(claim.name)
		}
	}
	return nil
}

// IsJWT reports whether text has the three parts of a JWT. No token has a dot.
func IsJWT(text string) bool { return strings.HasPrefix(text, "ey") && strings.Count(text, ".") == 2 }

// IsTicket reports whether text is a JWT that names rollcall as its audience, valid or not.
func IsTicket(text string) bool {
	if !IsJWT(text) {
		return false
	}
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.Split(text, ".")[1], "="))
	if err != nil || !bytes.Contains(raw, []byte(wire.TicketAudience)) {
		return false
	}
	var p payload
	_ = p.UnmarshalJSON(raw) // aud is read first, whatever is wrong with other claims
	return slices.ContainsFunc(p.Audience, isOurs)
}

func isOurs(audience string) bool { return strings.HasPrefix(audience, wire.TicketAudience) }

// Parse reads a ticket and checks everything but its signature. Its problems never quote the text.
func Parse(text string, now time.Time) (*Unverified, *wire.Problem) {
	if len(text) > wire.MaxTicketText {
		return nil, Invalid("has %d bytes, and the limit is %d: list fewer names, use patterns such as team-*, or set send to \"follow\"", len(text), wire.MaxTicketText)
	}
	var p payload
	token, _, err := jwt.NewParser().ParseUnverified(text, &p)
	if wrong, ok := errors.AsType[claimTypeError](err); ok {
		return nil, Invalid("has a claim %s of the wrong type: sub is a string, exp a number, public_profile an object, "+
			"and join, listen, see, follow and send are lists of strings", string(wrong))
	}
	if errors.Is(err, jwt.ErrTokenMalformed) {
		return nil, Invalid("is not a well-formed JWT: send what your library returns, with no quotes or other text around it")
	}
	if err != nil || token.Method != jwt.SigningMethodES256 && token.Method != jwt.SigningMethodEdDSA {
		alg, _ := token.Header["alg"].(string)
		return nil, Invalid("has the algorithm %s: sign it with ES256 or EdDSA", problem.Quote(alg))
	}
	if _, critical := token.Header["crit"]; critical {
		return nil, Invalid("has the header crit, and no extensions are supported")
	}
	if refusal := p.checkTimes(now); refusal != nil { // first, so that an expired ticket costs little
		return nil, refusal
	}
	claims, refusal := p.claims()
	if refusal != nil {
		return nil, refusal
	}
	return &Unverified{claims: claims, token: token, signed: text[:strings.LastIndexByte(text, '.')]}, nil
}

func (p *payload) claims() (*Claims, *wire.Problem) {
	audience := slices.DeleteFunc(p.Audience, func(a string) bool { return !isOurs(a) })
	switch {
	case len(audience) != 1 || params.IsName(audience[0][len(wire.TicketAudience):]) != "":
		return nil, Invalid("needs the claim aud with one namespace, such as %q", wire.TicketAudience+wire.DefaultNS)
	case p.Subject == "":
		return nil, Invalid("lacks the claim sub, which names the owner")
	case params.IsOwner(p.Subject) != "":
		return nil, Invalid("has a claim sub that cannot be an owner: %s", params.IsOwner(p.Subject))
	}
	c := &Claims{NS: audience[0][len(wire.TicketAudience):], Owner: p.Subject, Expires: p.ExpiresAt.Time}
	for _, claim := range []struct {
		name    string
		entries []string
		into    *Names
	}{
		{"join", p.Join, &c.Join},
		{"listen", p.Listen, &c.Listen},
		{"see", p.See, &c.See},
		{"follow", p.Follow, &c.Follow},
		{"send", p.Send, &c.Send},
	} {
		var err error
		if *claim.into, err = newNames(claim.entries); err != nil {
			return nil, Invalid("has a bad claim %s: %v", claim.name, err)
		}
	}
	if p.sendsToFollowed {
		c.Send = c.Follow
	}
	if c.Issued, c.Dated = c.Expires.Add(-wire.MaxTicketLife-wire.TicketLeeway), p.IssuedAt != nil; c.Dated {
		c.Issued = p.IssuedAt.Time
	}
	var refusal *wire.Problem
	c.Profile, refusal = encodeProfile(p.Profile)
	if c.Profile != "" {
		c.Rooms = hashRooms(slices.Concat(p.Join, p.Listen))
	}
	return c, refusal
}

func (p *payload) checkTimes(now time.Time) *wire.Problem {
	switch latest := now.Add(wire.TicketLeeway); {
	case p.ExpiresAt == nil:
		return Invalid("lacks the claim exp: set it to a time within the next hour, in seconds since 1970")
	case !now.Before(p.ExpiresAt.Time):
		return Expired(p.ExpiresAt.Time)
	case p.ExpiresAt.After(latest.Add(wire.MaxTicketLife)):
		return Invalid("has a claim exp more than an hour after this node's time, %s: shorten it, and count in seconds, not milliseconds", format(now))
	case p.NotBefore != nil && p.NotBefore.After(latest):
		return Invalid("is not valid yet: its claim nbf is after this node's time, %s", format(now))
	case p.IssuedAt != nil && p.IssuedAt.After(latest):
		return Invalid("has a claim iat after this node's time, %s: check the clocks", format(now))
	}
	return nil
}

// NS returns the namespace whose keys have to verify the ticket.
func (u *Unverified) NS() string { return u.claims.NS }

// Algorithm returns the algorithm that the ticket's header names.
func (u *Unverified) Algorithm() string { return u.token.Method.Alg() }

// Verify returns the claims if the ticket was signed with a key and its algorithm, or else nil.
// The claims do not keep the ticket's text alive.
func (u *Unverified) Verify(algorithm string, key crypto.PublicKey) *Claims {
	if algorithm != u.Algorithm() || u.token.Method.Verify(u.signed, u.token.Signature, key) != nil {
		return nil
	}
	return u.claims
}

// Invalid returns the problem of a bad ticket. The text continues "the ticket ...".
func Invalid(format string, args ...any) *wire.Problem {
	return refuse(wire.ReasonInvalidTicket, "the ticket "+fmt.Sprintf(format, args...))
}

// Expired returns the problem of a ticket whose claim exp has passed.
func Expired(at time.Time) *wire.Problem {
	return refuse(wire.ReasonExpiredTicket, "the ticket expired at "+format(at)+" (claim exp): get a new one from your backend")
}

// Revoked returns the problem of a ticket whose key was revoked.
func Revoked(keyID string) *wire.Problem {
	return refuse(wire.ReasonRevokedTicket, "the ticket was signed with key "+keyID+", which is revoked: get a new one from your backend")
}

func refuse(reason, detail string) *wire.Problem {
	p := wire.NewProblem(wire.CodeUnauthenticated, detail)
	p.Reason = reason
	return p
}

func format(t time.Time) string { return t.UTC().Format(time.RFC3339) }
