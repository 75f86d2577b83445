package api_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestAliasIsTheSameRoute(t *testing.T) {
	queries := map[string]string{wire.PathThings: "?ns=default", wire.PathDescribe: "?ns=default&kind=room&name=lobby", wire.PathReceivers: "?ns=default"}
	for path, query := range queries {
		alias := apipath.Alias(path)
		if !strings.HasPrefix(alias, wire.PathOverview+"/") {
			t.Fatalf("%s has the alias %q, which a proxy may refuse, or expose to all clients", path, alias)
		}

		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			stranger := g.addToken(policy.Token{Role: wire.RoleAdmin, Namespaces: []string{"other"}})
			callers := map[int]option{200: showing(g.addRole(wire.RoleReader)), 401: header("Accept", wire.TypeJSON), 403: showing(stranger)}
			for status, caller := range callers {
				got := g.getAlias(alias+query, caller).is(status)
				if status == http.StatusForbidden && len(g.auditLines("token", stranger.ID)) != 1 {
					t.Errorf("%s: the audit log has\n%s", alias, g.audit.String())
				}

				if want := g.do("GET", path+query, "", caller).is(status); status == http.StatusOK && string(got.body) != string(want.body) {
					t.Errorf("%s responds with %s, want %s", alias, got.body, want.body)
				}
				g.expectMetric(fmt.Sprintf(`rollcall_http_requests_total{code="%d",route="GET %s"} 2`, status, path))
			}
		})
	}
}

// getAlias is do without the check against docs/openapi.yaml, which has no operations for aliases.
func (c *client) getAlias(path string, caller option) *reply {
	c.t.Helper()
	req, _ := http.NewRequest(http.MethodGet, c.base+path, nil)
	caller(req)

	resp, err := c.http.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return &reply{resp, c.t, body}
}
