package api_test

import (
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestRefusalThatMovesACommandIsNotAudited(t *testing.T) {
	shop := []string{"shop"}
	for name, c := range map[string]struct {
		token           policy.Token
		query, implicit string
		records         int
	}{
		"the command moves":  {policy.Token{Role: wire.RoleAdmin, Namespaces: shop}, "", "true", 0},
		"no header":          {policy.Token{Role: wire.RoleAdmin, Namespaces: shop}, "", "", 1},
		"another team":       {policy.Token{Role: wire.RoleAdmin, Namespaces: shop}, "?ns=bank", "true", 1},
		"several namespaces": {policy.Token{Role: wire.RoleAdmin, Namespaces: []string{"bank", "shop"}}, "", "true", 1},
		"the wrong role":     {policy.Token{Role: wire.RoleReader, Namespaces: shop}, "", "true", 1},
	} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			token := g.addToken(c.token)
			g.do("PUT", "/v1/leases/a"+c.query, "", showing(token), header(apipath.HeaderImplicitNS, c.implicit)).is(403)
			if got := g.auditLines("token", token.ID); len(got) != c.records {
				t.Errorf("%s: got %v, want %d records", name, got, c.records)
			}
		})
	}
}
