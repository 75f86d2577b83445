package api_test

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

func (n *node) grantInstance(ns, service, id string) {
	spec := lease.Spec{Service: service, Port: 80, Meta: []lease.Pair{{Key: "zone", Value: "a"}}}
	n.do(&registry.Grant{NS: ns, ID: id, TTL: 60_000, Spec: spec})
}

func TestOverviewNamesWhatIsDown(t *testing.T) {
	config := tokensOptional
	config.Voters = func() wire.Voters { return wire.Voters{Total: 3, Missing: 1} }
	testGuarded(t, config, func(t *testing.T, g *guardedServer) {
		overview := func(query string) wire.Overview {
			return into[wire.Overview](g.do("GET", "/v1/overview"+query, "").is(200))
		}
		if got := overview(""); len(got.Services) != 0 || got.Voters != config.Voters() {
			t.Errorf("an empty namespace: %+v", got)
		}
		g.node.grantInstance("default", "api", "api-1")
		overview("") // it has some work, so a pause follows
		g.node.grantInstance("default", "pay", "pay-1")
		g.node.grantInstance("other", "web", "web-1")
		g.node.do(&registry.Evict{NS: "default", ID: "pay-1"})
		if got := overview(""); len(got.Services) != 1 {
			t.Errorf("a request ended the pause: %+v", got)
		}
		time.Sleep(time.Microsecond)
		got := overview("?consistency=leader")
		if got.Statuses != (wire.StatusCounts{Down: 1, OK: 1}) || got.Counts != (wire.Counts{Alive: 1, Missing: 1}) || len(got.Services) != 2 {
			t.Fatalf("%+v", got)
		}
		pay := got.Services[0]
		if pay.Service != "pay" || pay.LastDeath.Cause != "evicted" || pay.LastDeath.Meta != nil || len(pay.Instances) != 1 || pay.Instances[0].State != "evicted" {
			t.Errorf("the first service: %+v", pay)
		}
		for _, query := range []string{"?status=ok,stopped", "?offset=1&limit=1"} {
			if got := overview(query); len(got.Services) != 1 || got.Services[0].Service != "api" || got.Statuses.Down != 1 {
				t.Errorf("%s: %+v", query, got)
			}
		}
		for _, query := range []string{"status=dead", "since=yesterday", "limit=1001", "offset=-1"} {
			g.do("GET", "/v1/overview?"+query, "").is(400)
		}
	})
}

func TestAvailabilityListsOutages(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.node.grantInstance("default", "pay", "pay-1")
		g.node.grantInstance("default", "", "lone")
		g.node.do(&registry.Evict{NS: "default", ID: "pay-1"})
		g.node.pass(time.Minute) // a shortage within its grace period is no outage
		g.node.evaluate()
		since := url.QueryEscape(time.Now().Add(-24 * time.Hour).Format(time.RFC3339))
		got := into[wire.Availability](g.do("GET", "/v1/availability?service=pay&since="+since, "").is(200))
		if got.Health.Status != wire.StatusDown || got.OutageCount != 1 || got.Outages[0].Deaths != 1 || got.Outages[0].To != 0 {
			t.Errorf("%+v", got)
		}
		for query, status := range map[string]int{"service=": 400, "service=web": 404, "service=pay&ns=other": 404, "": 400, "service=a%0Ab": 400} {
			g.do("GET", "/v1/availability?"+query, "").is(status)
		}
	})
}

func TestNamespacesAreThoseOfTheToken(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		for _, ns := range []string{"a", "b", "c"} {
			g.node.grantInstance(ns, "web", "web-1")
		}
		g.node.do(&registry.Evict{NS: "c", ID: "web-1"})
		list := func(options ...option) (names string) {
			got := into[wire.Namespaces](g.do("GET", "/v1/namespaces", "", options...).is(200))
			for _, n := range got.Namespaces {
				names += n.NS + " "
			}
			return fmt.Sprint(names, got.Total)
		}
		bound := g.addToken(policy.Token{Role: wire.RoleReader, Namespaces: []string{"b"}})
		if all, own := list(), list(showing(bound)); all != "c a b 3" || own != "b 1" {
			t.Errorf("all: %q; with a bound token: %q", all, own)
		}
	})
}
