package api_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

const foreignAddress = "cfo@shop.example"

// troubledCluster has lost the voter n3, and its receiver mail fails. A team's instances of those names are dead, too.
type troubledCluster struct {
	*guardedServer
	admin, team option
}

func testTroubledCluster(t *testing.T, test func(*testing.T, *troubledCluster)) {
	describe := func(info *wire.NodeInfo) {
		info.Failing = &[]wire.FailingTask{{Task: "notify", Subject: "mail", Problem: "cannot send", Cause: foreignAddress, Cure: "check it"}}
	}
	testGuarded(t, api.Config{Describe: describe}, func(t *testing.T, g *guardedServer) {
		g.node.members.Nodes = []wire.Node{
			{ID: "n1", Role: "leader", Gossip: "alive"}, {ID: "n2", Role: "voter", Gossip: "alive"}, {ID: "n3", Role: "voter", Gossip: "dead"},
		}
		c := &troubledCluster{g, showing(g.first), showing(g.addToken(policy.Token{Role: wire.RoleAdmin, Namespaces: []string{wire.DefaultNS}}))}

		g.node.kill(wire.DefaultNS, "n3", "")
		g.node.kill(wire.DefaultNS, "mail", "")
		leader := c.elect()
		for range 3 {
			leader.Tick(t.Context())
			g.node.pass(incident.DefaultGrace)
			g.node.do(&registry.Check{}) // brings the wall time
		}
		c.wantSilenced("")
		test(t, c)
	})
}

func (c *troubledCluster) elect() *evaluator.Leader {
	return evaluator.NewLeader(evaluator.Config{
		Source: evaluator.NewSource(c.node.View, 0), Term: func() uint64 { return 1 },
		Commit: func(_ context.Context, cmd registry.Command) (registry.Result, error) { return c.node.do(cmd), nil },
		Nodes: func() map[string]incident.Node {
			return map[string]incident.Node{"n1": {Voter: true, Reached: true}, "n2": {Voter: true, Reached: true}, "n3": {Voter: true}}
		},
		Receivers: func() map[string]incident.Finding {
			return map[string]incident.Finding{"mail": {Source: wire.SourceReceiver, Text: "is failing: 550 " + foreignAddress}}
		},
	})
}

func (c *troubledCluster) open() []wire.Incident {
	return into[wire.Incidents](c.do("GET", wire.PathIncidents, "", c.admin).is(200)).Incidents
}

// wantSilenced lets a new leader evaluate the incidents, and compares the silenced ones.
func (c *troubledCluster) wantSilenced(want string) {
	c.t.Helper()
	c.elect().Tick(c.t.Context())

	var silenced []string
	open := c.open()
	for _, in := range open {
		if in.Silenced {
			silenced = append(silenced, in.Thing.Kind+" "+in.Thing.Name)
		}
	}
	slices.Sort(silenced)
	if got := strings.Join(silenced, ", "); got != want || len(open) != 4 {
		c.t.Errorf("%d incidents are open, and these are silenced: %q; want 4 and %q", len(open), got, want)
	}
}

func (c *troubledCluster) silence(who option, members string) *reply {
	return c.do("POST", wire.PathSilences, "{"+members+"}", who)
}

func TestBoundSilenceCoversOnlyTheTeamsThings(t *testing.T) {
	testTroubledCluster(t, func(t *testing.T, c *troubledCluster) {
		for _, match := range []string{wire.MatchAny, wire.MatchID, wire.MatchService, wire.MatchMachine, wire.MatchTag} {
			for _, name := range []string{"n3", "mail", "default", "node", "receiver"} {
				for _, plan := range []string{"", `,"schedule":"* * * * *"`} {
					s := into[wire.Silence](c.silence(c.team, fmt.Sprintf(`"match":%q,"name":%q,"for_ms":3600000%s`, match, name, plan)).is(200))
					if s.SparesCluster != (match == wire.MatchAny) {
						t.Errorf("set %+v", s)
					}
				}
			}
		}
		c.wantSilenced("instance mail, instance n3")

		c.silence(c.admin, `"name":"n3","for_ms":60000`).is(200) // shorter than the team's window
		c.silence(c.admin, `"name":"mail","for_ms":60000`).is(200)
		c.wantSilenced("instance mail, instance n3, node n3, receiver mail")
	})
}

func TestBoundTokenCannotChangeASilenceOfTheCluster(t *testing.T) {
	testTroubledCluster(t, func(t *testing.T, c *troubledCluster) {
		list := func() []wire.Silence {
			return into[wire.Silences](c.do("GET", "/v1/silences?planned=true", "", c.team).is(200)).Silences
		}

		for _, name := range []string{"n2", "n3", "mail"} {
			for plan, query := range map[string]string{"": "", `,"schedule":"@yearly"`: "&schedule=@yearly"} {
				target := "/v1/silences?name=" + name + query
				operators := into[wire.Silence](c.silence(c.admin, fmt.Sprintf(`"name":%q,"for_ms":3600000%s`, name, plan)).is(200))
				teams := fmt.Sprintf(`"name":%q,"for_ms":1000%s`, name, plan)

				c.silence(c.team, teams).is(200)
				c.do("DELETE", target, "", c.team).is(200)
				c.do("DELETE", target, "", c.team).refuses(wire.CodeForbidden)
				if got := list(); !slices.Equal(got, []wire.Silence{operators}) {
					t.Errorf("%s: got %+v, want only %+v", target, got, operators)
				}

				c.silence(c.team, teams).is(200)
				c.do("DELETE", target, "", c.admin).is(200)
				if got := list(); len(got) > 0 {
					t.Errorf("%s: the operator has left %+v", target, got)
				}
			}
		}

		// Other names have one silence, whoever sets it.
		for _, who := range []option{c.admin, c.team, c.admin} {
			set := into[wire.Silence](c.silence(who, `"name":"web","for_ms":60000`).is(200))
			if got := list(); !slices.Equal(got, []wire.Silence{set}) {
				t.Errorf("got %+v, want only %+v", got, set)
			}
		}
		c.do("DELETE", "/v1/silences?name=web", "", c.team).is(200)
	})
}

func TestSilenceOfAnEarlierReleaseStillCoversANode(t *testing.T) {
	testTroubledCluster(t, func(_ *testing.T, c *troubledCluster) {
		until := wire.Time(time.Now().AddDate(100, 0, 0).UnixMilli())
		c.node.do(ledger.Silence(wire.Silence{NS: wire.DefaultNS, Match: wire.MatchAny, Name: "n3", Until: until, Author: "team"}))
		c.wantSilenced("instance n3, node n3")
	})
}

func TestOnlyUnboundTokenDismissesAnIncidentOfTheCluster(t *testing.T) {
	testTroubledCluster(t, func(_ *testing.T, c *troubledCluster) {
		for _, in := range c.open() {
			path := fmt.Sprintf("/v1/incidents/%d/dismiss", in.ID)
			if in.Subject.Kind != wire.SubjectNode {
				c.do("POST", path, "", c.team).is(200)
				continue
			}
			c.do("POST", path, "", c.team).refuses(wire.CodeForbidden)
			c.do("POST", path, "", showing(c.addRole(wire.RoleOperator, "*"))).refuses(wire.CodeForbidden)
			c.do("POST", path, "", c.admin).is(200)
		}
	})
}

func TestNoRouteShowsABoundTokenTheErrorOfAReceiver(t *testing.T) {
	testTroubledCluster(t, func(t *testing.T, c *troubledCluster) {
		open := c.open()
		failing := open[slices.IndexFunc(open, func(in wire.Incident) bool { return in.Source == wire.SourceReceiver })]
		revealing := []string{
			"/v1/incidents?state=all", fmt.Sprint("/v1/incidents/", failing.ID), "/v1/things", "/v1/things?name=mail",
			"/v1/things?everywhere=true&trouble=true", "/v1/describe?kind=receiver&name=mail", "/v1/node",
		}
		targets := slices.Concat(revealing, []string{"/v1/search?q=mail", "/v1/overview?things=true", "/v1/namespaces?things=true"})
		ofLeases := []string{wire.PathWatch, wire.PathSession, wire.PathCatalog} // streams, which have no incidents
		for _, route := range api.Routes() {
			if route.Method == http.MethodGet && !strings.Contains(route.Path, "{") && !slices.Contains(ofLeases, route.Path) {
				targets = append(targets, route.Path)
			}
		}

		for name, who := range map[string]option{
			"namespace": c.team,
			"id":        showing(c.addRole(wire.RoleOperator, "web-*")),
			"service":   showing(c.addToken(policy.Token{Role: wire.RoleReader, Services: []string{"web"}})),
		} {
			for _, target := range targets {
				if body := string(c.do("GET", target, "", who).body); strings.Contains(body, foreignAddress) {
					t.Errorf("%s shows a token that is bound by %s: %s", target, name, body)
				}
			}
		}

		for _, target := range revealing {
			c.do("GET", target, "", c.team).is(200)
			if body := string(c.do("GET", target, "", c.admin).is(200).body); !strings.Contains(body, foreignAddress) {
				t.Errorf("%s hides the error from the admin: %s", target, body)
			}
		}
	})
}
