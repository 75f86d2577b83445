package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"net/http"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// access admits the clients of the agent's port. They act with the agent's token in the cluster.
type access struct {
	token   string // "" admits everybody, whatever token they have kept from Consul
	metrics *metrics
}

// AuthorizeRequest implements consul.Access.
func (a *access) AuthorizeRequest(_ context.Context, _ *http.Request, token, _, _, _ string) (string, error) {
	got, want := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(a.token))
	if a.token != "" && subtle.ConstantTimeCompare(got[:], want[:]) == 0 {
		return "", wire.NewProblem(wire.CodeForbidden, "send the content of the agent's --consul-token-file in the header X-Consul-Token")
	}
	return "", nil
}

// RecordRefusal counts a request that package consul has refused.
func (a *access) RecordRefusal(_ *http.Request, err error) {
	a.metrics.refusals.WithLabelValues(string(cmp.Or(transport.CodeOf(err), wire.CodeInternal))).Inc()
}
