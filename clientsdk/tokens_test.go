package clientsdk

import (
	"net/http"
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
