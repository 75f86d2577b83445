package api_test

import (
	"net/url"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestThingsComeInPagesWithTheCallersRights(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.node.grantInstance("default", "api", "api-1")
		g.node.grantInstance("default", "pay", "pay-1")
		g.node.grantInstance("other", "web", "web-1")
		g.node.do(&registry.Evict{NS: "default", ID: "pay-1"})
		g.do("PUT", "/v1/leases/valve", `{"owner":"valve","service":"valves"}`).is(201)
		g.do("POST", "/v1/owners/valve/messages", `{"body":"open"}`).is(201)
		g.do("POST", "/v1/mailboxes/valve/messages", `{"body":"close"}`).is(201)

		list := func(query string, options ...option) (text string, last wire.Thing) {
			for cursor := ""; ; {
				page := into[wire.Things](g.do("GET", "/v1/things?limit=1&"+query+cursor, "", options...).is(200))
				for _, last = range page.Things {
					text += last.Name + " " + last.State + "; "
				}
				if cursor = "&cursor=" + page.NextCursor; page.NextCursor == "" {
					return text, last
				}
			}
		}
		for query, want := range map[string]string{
			"":                             "pay down; api up; valve online; ",
			"trouble=true":                 "pay down; ",
			"kind=service,device&state=up": "api up; ",
			"everywhere=true&kind=service": "pay down; api up; web up; ",
			"name=api-1":                   "api-1 up; ",
			"q=A&kind=device":              "valve online; ",
		} {
			if got, _ := list(query); got != want {
				t.Errorf("%s: got %q, want %q", query, got, want)
			}
		}

		bound := showing(g.addToken(policy.Token{Role: wire.RoleReader, Namespaces: []string{"other"}}))
		for _, query := range []string{"ns=other&everywhere=true", "everywhere=true"} {
			if got, _ := list(query, bound); got != "web up; " {
				t.Errorf("%s: a bound token sees %q", query, got)
			}
		}

		for role, want := range map[string]int{wire.RoleReader: 0, wire.RoleAdmin: 2} {
			token := showing(g.addRole(role))
			_, listed := list("kind=device", token)
			described := into[wire.Description](g.do("GET", "/v1/describe?kind=device&name=valve", "", token).is(200))
			if listed.Waiting != want || described.Waiting != want || len(described.Mailboxes) != min(want, 1) {
				t.Errorf("the role %s counts %d, and is told %+v", role, listed.Waiting, described)
			}
		}

		cursor := into[wire.Things](g.do("GET", "/v1/things?limit=1", "").is(200)).NextCursor
		for _, query := range []string{"kind=lease", "state=gone", "trouble=yes", "name=a%0Ab", "kind=job&cursor=" + cursor} {
			g.do("GET", "/v1/things?"+query, "").is(400)
		}
	})
}

func TestDescriptionTakesAnyName(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		for kind, state := range map[string]string{"lock": "free", "room": "empty", "person": "offline", "device": "offline"} {
			const name = "org/42 + josé"
			got := into[wire.Description](g.do("GET", "/v1/describe?kind="+kind+"&name="+url.QueryEscape(name), "").is(200))
			if want := (wire.ThingRef{Kind: kind, Name: name, State: state}); got.ThingRef != want {
				t.Errorf("got %+v, want %+v", got.ThingRef, want)
			}
		}

		for query, status := range map[string]int{"kind=service&name=web": 404, "kind=job&name=web": 404, "kind=service": 400, "name=web": 400, "kind=job,lock&name=a": 400} {
			g.do("GET", "/v1/describe?"+query, "").is(status)
		}
	})
}

func TestOverviewHasOnlyServices(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.node.grantInstance("default", "postgres", "pg-1")
		g.node.grantInstance("default", "rollcall-agent", "agent:db1")
		g.node.grantInstance("default", "", "lone")
		g.do("PUT", "/v1/leases/tab", `{"owner":"ann","service":"lobby"}`).is(201)
		g.do("POST", "/v1/leases/backup/ping?service=postgres", "").is(201)
		g.node.do(&registry.Evict{NS: "default", ID: "pg-1"})

		got := into[wire.Overview](g.do("GET", "/v1/overview?things=true", "").is(200))
		if got.Statuses != (wire.StatusCounts{Down: 1}) || got.Services[0].Thing.State != "down" {
			t.Errorf("of things: %+v", got)
		}
		if got := into[wire.Overview](g.do("GET", "/v1/overview", "").is(200)); len(got.Services) != 1 || got.Services[0].Thing != nil {
			t.Errorf("got %+v without things=true, want the same service without its thing", got)
		}

		listed := into[wire.Namespaces](g.do("GET", "/v1/namespaces?things=true", "").is(200)).Namespaces
		if len(listed) != 1 || len(*listed[0].Kinds) != 6 {
			t.Errorf("namespaces: %+v", listed)
		}
	})
}
