package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"strings"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// PingKeyIDPrefix begins the id of a ping key, and of no token.
const PingKeyIDPrefix = "pk"

// NewPingKey returns a random key. Its text is shorter than a token's, since devices limit their URLs.
func NewPingKey() (id, text string, hash [32]byte) {
	id = PingKeyIDPrefix + strings.ToLower(rand.Text()[:10])
	text = wire.PingKeyPrefix + id + "_" + strings.ToLower(rand.Text())
	return id, text, sha256.Sum256([]byte(text))
}

// AdmitPingKey returns the caller with the key that has this text, and the key's namespace, if the key may ping
// a job. Like healthchecks.io, it refuses with 404.
func (g *Guard) AdmitPingKey(ctx context.Context, who Caller, text, job string) (_ Caller, ns string, _ error) {
	id, _, _ := strings.Cut(strings.TrimPrefix(text, wire.PingKeyPrefix), "_")
	hash := sha256.Sum256([]byte(text))
	key, reason := g.readToken(id, hash)
	if reason == wire.ReasonUnknownToken {
		if wait, ok := g.Rates.AllowRefusal(who.Address); !ok {
			g.auditRefusal(who, string(wire.CodeRateLimited))
			return who, "", problem.RateLimited(wait, "this address has sent too many unknown keys, and this one is unknown too: check the URL")
		}
	}
	if key.ID == "" || g.isLagging() { // it may be new, or revoked
		if err := g.catchUp(ctx); err != nil {
			return who, "", err
		}
		key, reason = g.readToken(id, hash)
	}
	if reason == wire.ReasonUnknownToken || !key.IsPingKey() {
		g.auditRefusal(who, wire.ReasonUnknownToken)
		return who, "", wire.NewProblem(wire.CodeNotFound, "this cluster does not know the ping key: want /ping/KEY/JOB, with a key from rollcall ping-key create")
	}
	who.Token, ns = &knownToken{Token: key}, key.Namespaces[0]
	who.Token.checked.Store(new(tokenCheck))
	switch {
	case reason != "":
		g.auditRefusal(who, reason)
		return who, ns, wire.NewProblem(wire.CodeNotFound, "ping key "+id+" was revoked: get a new one with rollcall ping-key create")
	case !who.Token.coversID(job):
		g.auditRefusal(who, string(wire.CodeForbidden), "ns", ns, "id", job)
		return who, ns, wire.NewProblem(wire.CodeNotFound, "ping key "+id+" does not name the job "+problem.Quote(job)+": rollcall ping-key list shows its jobs")
	}
	g.noteUnsecured(who, job)
	return who, ns, g.chargeRequest(who.Token, OpRegister)
}
