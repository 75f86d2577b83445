package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

// evaluate commits the incidents, as a new leader would.
func (n *node) evaluate() {
	evaluator.NewLeader(evaluator.Config{
		Source: evaluator.NewSource(n.View, 0), Term: func() uint64 { return 1 },
		Commit: func(_ context.Context, c registry.Command) (registry.Result, error) { return n.do(c), nil },
	}).Tick(context.Background())
}

// kill registers an id and evicts it.
func (n *node) kill(ns, id, service string) {
	n.do(&registry.Grant{NS: ns, ID: id, TTL: 60_000, Spec: lease.Spec{Service: service}})
	n.do(&registry.Evict{NS: ns, ID: id})
}

// testIncidents runs a test on a server that takes requests with and without a token.
func testIncidents(t *testing.T, test func(*testing.T, *guardedServer)) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		test(t, g)
	})
}

func (c *client) incidents(query string) wire.Incidents {
	c.t.Helper()
	return into[wire.Incidents](c.do("GET", wire.PathIncidents+query, "").is(200))
}

func TestIncidentsAreFilteredAndPaged(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		for _, lease := range [][3]string{{"default", "a+b", ""}, {"default", "web-1", "web"}, {"default", "agent:db1", "rollcall-agent"}, {"default", "pay-1", "pay"}, {"shop", "web-1", "web"}} {
			g.node.kill(lease[0], lease[1], lease[2])
		}
		g.node.evaluate()
		g.do("POST", fmt.Sprintf("/v1/incidents/%d/dismiss", g.incidents("?service=pay").Incidents[0].ID), "").is(200)
		for query, want := range map[string]string{
			"":                                      "db1 web a+b: 3, 3 open",
			"?state=ended":                          "pay: 1, 3 open",
			"?state=all":                            "db1 web a+b pay: 4, 3 open",
			"?state=all&offset=2&limit=1":           "a+b: 4, 3 open",
			"?state=all&offset=9":                   ": 4, 3 open",
			"?state=all&service=pay":                "pay: 1, 0 open",
			"?subject=DB1":                          "db1: 1, 1 open",
			"?subject=agent:db1":                    "db1: 1, 1 open",
			"?subject=a+b":                          "a+b: 1, 1 open",
			"?ns=shop&state=all":                    "web: 1, 1 open",
			"?state=all&since=2099-01-01T00:00:00Z": "db1 web a+b: 3, 3 open",
		} {
			page := g.incidents(query)
			var names []string
			for _, in := range page.Incidents {
				names = append(names, in.Subject.Name)
			}
			if got := fmt.Sprintf("%s: %d, %d open", strings.Join(names, " "), page.Total, page.Open); got != want || !page.Replicated {
				t.Errorf("%s: got %q, want %q; replicated is %v", query, got, want, page.Replicated)
			}
		}
	})
}

func TestFullStoreShowsAsAnIncident(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		for i := range incident.DefaultMaxOpenPer + 5 {
			g.node.kill("default", fmt.Sprint("job-", i), "")
		}
		g.node.evaluate()
		if page := g.incidents("?limit=1"); page.Open != incident.DefaultMaxOpenPer+1 || page.Incidents[0].Cause != wire.IncidentOverflow {
			t.Errorf("got %+v", page)
		}
	})
}

func TestDismissalHasTheTokenAsItsAuthor(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		g.node.kill("shop", "web-1", "web")
		g.node.evaluate()
		ann := showing(g.addToken(policy.Token{Name: "ann", Role: wire.RoleOperator, Namespaces: []string{"shop"}}))
		lab := showing(g.addToken(policy.Token{Role: wire.RoleOperator, Namespaces: []string{"lab"}}))
		web := showing(g.addToken(policy.Token{Role: wire.RoleOperator, Services: []string{"web"}}))
		g.do("GET", "/v1/incidents/1?ns=lab", "", lab).refuses(wire.CodeNotFound)
		g.do("POST", "/v1/incidents/1/dismiss?ns=lab", "", lab).refuses(wire.CodeNotFound)
		g.do("POST", "/v1/incidents/1/dismiss?ns=shop", "", web).refuses(wire.CodeForbidden)

		for i, body := range []string{`{"author":"bob","reason":"scaled down"}`, `{"reason":"again"}`, ""} {
			in := into[wire.Incident](g.do("POST", "/v1/incidents/1/dismiss?ns=shop", body, ann).is(200))
			if in.Outcome != wire.OutcomeDismissed || in.Dismissal.Author != "ann" || in.Dismissal.Reason != "scaled down" {
				t.Errorf("after %s: %+v, %+v", body, in, in.Dismissal)
			}
			if i == 1 {
				g.node.evaluate() // the last request finds it in the history
			}
		}
		if lines := g.auditLines("action", "dismiss"); len(lines) != 1 || lines[0]["subject"] != "service web" {
			t.Errorf("audit log: %v", lines)
		}
	})
}

func TestSilencesAreReplacedAndEnd(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		list := func() []wire.Silence { return into[wire.Silences](g.do("GET", wire.PathSilences, "").is(200)).Silences }
		g.node.kill("default", "agent:db1", "rollcall-agent")
		g.do("POST", wire.PathSilences, `{"match":"machine","name":"db1","for_ms":60000}`).is(200)
		set := into[wire.Silence](g.do("POST", wire.PathSilences, `{"match":"machine","name":"DB1","for_ms":1000,"author":"ann"}`).is(200))
		g.node.evaluate()
		if got := list(); len(got) != 1 || got[0] != set || set.Author != "ann" || set.Until-set.CreatedAt != 1000 || !g.incidents("").Incidents[0].Silenced {
			t.Errorf("set %+v, listed %+v", set, got)
		}
		g.node.advance(2 * time.Second)
		g.do("DELETE", "/v1/silences?match=machine&name=db1", "").refuses(wire.CodeNotFound)

		g.do("POST", wire.PathSilences, `{"match":"tag","name":"eu west/1","for_ms":1000}`).is(200)
		g.do("POST", wire.PathSilences, `{"name":"a+b","for_ms":1000}`).is(200)
		g.do("DELETE", "/v1/silences?ns=shop&name=a+b", "").refuses(wire.CodeNotFound)
		g.do("DELETE", "/v1/silences?match=tag&name=eu+west/1", "").is(200)
		g.do("DELETE", "/v1/silences?name=a+b", "").is(200)
		if got := list(); len(got) != 0 || len(g.auditLines("action", "silence")) != 4 || len(g.auditLines("action", "silence_end")) != 2 {
			t.Errorf("listed %+v; audit log: %s", got, g.audit.String())
		}

		for i := range ledger.MaxSilencesPerNS {
			g.node.do(ledger.Silence(wire.Silence{NS: "shop", Match: wire.MatchID, Name: fmt.Sprint(i)}))
		}
		g.do("POST", "/v1/silences?ns=shop", `{"name":"a","for_ms":1000}`).refuses(wire.CodeQuotaExceeded)
		g.do("POST", "/v1/silences?ns=shop", `{"match":"id","name":"1","for_ms":1000}`).is(200)
	})
}

func TestDeclaringAgainRestartsNoGrace(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		declare := func(body string) wire.Declared {
			return into[wire.Declared](g.do("POST", wire.PathExpectations, body).is(200))
		}
		g.do("POST", "/v1/expectations?ns=shop", `{"expectations":[{"subject":{"kind":"lock","name":"cron"}}]}`).is(200)
		first := declare(`{"expectations":[{"subject":{"kind":"machine","name":"DB1"}},{"subject":{"kind":"job","name":"backup"}},
			{"subject":{"kind":"service","name":"web"},"min":3}]}`)
		g.node.advance(2 * time.Second)
		if again := declare(string(g.do("GET", wire.PathExpectations, "").is(200).body)); first.Changed != 3 || again.Changed != 0 || len(again.Expectations) != 3 {
			t.Errorf("first %+v, then %+v", first, again)
		}
		next := declare(`{"expectations":[{"subject":{"kind":"instance","name":"agent:db1"}},{"subject":{"kind":"service","name":"web"},"min":2}],"prune":true}`)
		if next.Expectations[0] != first.Expectations[0] || next.Expectations[1].CreatedAt <= first.Expectations[2].CreatedAt ||
			next.Changed != 1 || fmt.Sprint(next.Deleted) != "[{job backup}]" {
			t.Errorf("first %+v, then %+v", first, next)
		}
		g.do("DELETE", "/v1/expectations?kind=job&name=backup", "").refuses(wire.CodeNotFound)
		g.do("DELETE", "/v1/expectations?kind=machine&name=DB1", "").is(200)
		g.do("DELETE", "/v1/expectations?ns=shop&kind=lock&name=cron", "").is(200)
		if lines := g.auditLines("action", "expect"); len(lines) != 3 || lines[1]["subject"] != "machine db1, job backup, service web" {
			t.Errorf("audit log: %v", lines)
		}
	})
}

func TestPruningMakesUpForNewExpectationsAtTheLimit(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		var full []wire.Expectation
		for i := range ledger.MaxExpectationsPerNS {
			full = append(full, wire.Expectation{Subject: wire.Subject{Kind: wire.SubjectLock, Name: fmt.Sprint(i)}})
		}
		g.node.do(ledger.Declare("default", full, nil))
		const list = `{"expectations":[{"subject":{"kind":"lock","name":"0"},"tolerate":1},{"subject":{"kind":"lock","name":"new"}}]`
		g.do("POST", wire.PathExpectations, list+"}").refuses(wire.CodeQuotaExceeded)
		g.do("POST", wire.PathExpectations, list+`,"dry_run":true}`).refuses(wire.CodeQuotaExceeded)
		if d := into[wire.Declared](g.do("POST", wire.PathExpectations, list+`,"prune":true}`).is(200)); d.Changed != 2 || len(d.Deleted) != len(full)-1 {
			t.Errorf("changed %d, deleted %d", d.Changed, len(d.Deleted))
		}
	})
}

func TestInvalidRequestsAboutIncidentsNameTheField(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		const silence, expect, web = "POST /v1/silences ", `POST /v1/expectations {"expectations":[`, `{"subject":{"kind":"service","name":"web"}`
		for line, field := range map[string]string{
			"GET /v1/incidents?state=dead":             "state",
			"GET /v1/incidents?state=open&state=ended": "state",
			"GET /v1/incidents/web":                    "id",
			`POST /v1/incidents/1/dismiss {"reason":"` + strings.Repeat("r", wire.MaxNote+1) + `"}`: "reason",
			`POST /v1/incidents/1/dismiss {"reason":"` + g.first.Text() + `"}`:                      "reason",
			`POST /v1/incidents/1/dismiss {"author":"a\u001b[2J"}`:                                  "author",

			silence + `{"name":"web"}`:                                 "for_ms",
			silence + `{"name":"web","for_ms":2592000001}`:             "for_ms",
			silence + `{"name":"web-*","for_ms":1000}`:                 "name",
			silence + `{"match":"host","name":"web","for_ms":1000}`:    "match",
			silence + `{"match":"service","name":"a:b","for_ms":1000}`: "name",
			"DELETE /v1/silences":                                      "name",

			`POST /v1/expectations {"prune":true}`:        "expectations",
			expect + strings.Repeat("{},", 2000) + `{}]}`: "expectations",
			expect + `{}]}`: "expectations[0].subject",
			expect + `{"subject":{"kind":"node","name":"n1"}}]}`:        "expectations[0].subject.kind",
			expect + `{"subject":{"kind":"lock","name":"a"},"min":2}]}`: "expectations[0].min",
			expect + web + `}]}`:                                  "expectations[0].min",
			expect + web + `,"min":1,"ns":"shop"}]}`:              "expectations[0].ns",
			expect + web + `,"min":1},` + web + `,"min":2}]}`:     "expectations[1].subject",
			"DELETE /v1/expectations?kind=namespace&name=default": "kind",
		} {
			r := parseUnread(line)
			g.do(r.method, r.target, r.body).invalid(field)
		}
	})
}

func TestDismissalDoesNotCoverALaterExpectation(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		g.node.kill("default", "web-1", "web")
		g.node.evaluate()
		g.do("POST", "/v1/incidents/1/dismiss", "").is(200)
		g.node.advance(100 * time.Millisecond)
		g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"service","name":"web"},"min":1,"grace_ms":1}]}`).is(200)
		for range 3 {
			g.node.advance(100 * time.Millisecond)
			g.node.evaluate()
		}
		if page := g.incidents(""); page.Open != 1 || page.Incidents[0].Cause != wire.IncidentMissing {
			t.Errorf("got %+v", page)
		}
	})
}
