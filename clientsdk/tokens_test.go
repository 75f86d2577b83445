package clientsdk

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestCreateTokenIsRepeatedOnlyIfItHadNoEffect(t *testing.T) {
	created := answer{201, wire.CreatedToken{ID: "a1", Token: "text"}}
	for name, e := range map[string]struct {
		first modelNode
		tries int
	}{
		"down":        {modelNode{down: true}, 2},
		"limited":     {modelNode{script: []answer{problem(429, wire.CodeRateLimited)}}, 2},
		"lost answer": {modelNode{script: []answer{created}, lose: 1}, 1},
		"no leader":   {modelNode{noLeader: true}, 1},
	} {
		bubble(t, func(t *testing.T, b *bench) {
			b.all(func(n *modelNode) { n.script = []answer{created} })
			b.node("n1", func(n *modelNode) { *n = e.first })
			got, err := b.client.CreateToken(t.Context(), wire.NewToken{Role: wire.RoleReader})
			tries := len(b.record(http.MethodPost))
			if tries != e.tries || (got.Token == "text") != (tries == 2) || err != nil && !strings.Contains(err.Error(), "token list") {
				t.Errorf("%s: %d tries, %v, %v", name, tries, got, err)
			}
		})
	}
}

func TestTokenCallsHaveNoNamespace(t *testing.T) {
	var asked journal[string]
	node := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		asked.add(r.Method + " " + r.RequestURI)
		w.Write([]byte(`{"tokens":[{"id":"a1"}],"mode":"open","truncated":true}`))
	})
	c, ctx := openClient(t, Config{Endpoints: []string{node.Host}, Namespace: "acme"}), t.Context()
	if orPanic(c.Tokens(ctx))[0].ID != "a1" || orPanic(c.Access(ctx)).Mode != "open" ||
		!orPanic(c.UnsecuredClients(ctx)).Truncated || c.RevokeToken(ctx, "a1") != nil {
		t.Error("an answer was not returned")
	}
	if err := c.RevokeToken(ctx, pinnedToken()); !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("a whole token as the id: %v", err)
	}
	if want := []string{"GET /v1/tokens", "GET /v1/access", "GET /v1/access/unsecured", "DELETE /v1/tokens/a1"}; !slices.Equal(asked.all(), want) {
		t.Errorf("asked %q", asked.all())
	}
}
