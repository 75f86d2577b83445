package api_test

import (
	"fmt"
	"net/url"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

// wantMatches compares kind:name of each match. An exact one ends in !, and one from another
// namespace begins with that.
func (c *client) wantMatches(query, want string, options ...option) {
	c.t.Helper()
	found := into[wire.Matches](c.do("GET", "/v1/search?"+query, "", options...).is(200))
	var got string
	for _, m := range found.Matches {
		if m.NS != "default" {
			got += m.NS + "/"
		}
		if got += m.Kind + ":" + m.ID; m.ID == "" {
			got += m.Text
		}
		if m.Exact {
			got += "!"
		}
		got += " "
	}
	if got += fmt.Sprint("of ", found.Total); got != want {
		c.t.Errorf("%s:\n got %s\nwant %s", query, got, want)
	}
}

func (n *node) contendIn(ns, id string) {
	n.do(&registry.Contend{Grant: registry.Grant{NS: ns, ID: id, TTL: 60_000}, Limit: 1})
}

func TestSearchPutsExactMatchesFirst(t *testing.T) {
	s := newStage(t, registry.Retention{})
	for _, id := range []string{"pay-11", "pay-1", "pay-100", "pay-10", "repay-1"} {
		s.start(id, lease.Spec{Service: "pay"})
	}
	s.start("tab", lease.Spec{Service: "Gone", Owner: "Ann+x@example.com", Tags: []string{"eu", "Größe ÜBER"}})
	s.put("pay-1", "expired")
	s.put("pay-10", "left")
	s.put("tab", "failed")
	s.sendTo("default", "payroll")
	s.contendIn("default", "payday:x")
	for q, want := range map[string]string{
		"pay-1":             "id:pay-1! id:pay-11 id:pay-100 id:pay-10 id:repay-1 of 5",
		"\u200b PAY-11\t\n": "id:pay-11! of 1",
		"pay":               "service:pay! lock:payday id:pay-11 id:pay-100 id:payday:x mailbox:payroll id:pay-1 id:pay-10 id:repay-1 of 9",
		"gone":              "service:Gone! of 1",
		"ann x@example.com": "owner:tab! of 1",
		"ße über":           "tag:tab of 1",
		"nothing":           "of 0",
	} {
		s.wantMatches("q="+url.QueryEscape(q), want)
	}
}

func TestSearchFindsAddressesInAnyNotation(t *testing.T) {
	s := newStage(t, registry.Retention{})
	for _, l := range []struct {
		id, address string
		port        uint16
	}{
		{"old", "10.0.0.1", 80},
		{"p", "10.0.0.1", 8080},
		{"q", "10.0.0.11", 80},
		{"r", "110.0.0.1", 0},
		{"s", "2001:DB8:0:0::1", 443},
		{"t", "2001:db8::11", 443},
		{"u", "Db.Internal:5432", 0},
	} {
		s.start(l.id, lease.Spec{Address: l.address, Port: l.port})
	}
	s.put("old", "expired")
	for q, want := range map[string]string{
		"10.0.0.1":                  "address:p! address:old! address:q address:r of 4",
		"10.0.0.1:80":               "address:old! address:p of 2",
		" 10.0.0.1 : 8080 ":         "address:p! of 1",
		"http://10.0.0.1:8080/path": "address:p! of 1",
		"::ffff:10.0.0.11":          "address:q! of 1",
		"110.0.0.1:9100":            "address:r of 1",
		":8080":                     "address:p of 1",
		"2001:db8::1":               "address:s! address:t of 2",
		"[2001:0db8::0001]:443":     "address:s! of 1",
		"[2001:db8::11]":            "address:t! of 1",
		"db.internal":               "address:u! of 1",
		"10.0.0.1:http":             "of 0",
	} {
		s.wantMatches("q="+url.QueryEscape(q), want)
	}
	got := into[wire.Matches](s.client.do("GET", "/v1/search?q=old", "").is(200)).Matches[0]
	if got != (wire.Match{Kind: "id", Text: "old", Exact: true, NS: "default", ID: "old", State: "expired", Address: "10.0.0.1", Port: 80}) {
		t.Errorf("got %+v", got)
	}
}

func TestCommonTagDoesNotCrowdOutTheExactID(t *testing.T) {
	s := newStage(t, registry.Retention{})
	for i := range 10_000 {
		s.start(fmt.Sprint("a", i), lease.Spec{Tags: []string{"prod"}})
	}
	s.start("prod", lease.Spec{})
	s.put("prod", "left")
	s.wantMatches("q=prod&limit=3", "id:prod! tag:a0! tag:a1! of 10001")
	s.wantMatches("q=prod&limit=1&everywhere=true&ns=other", "id:prod! of 10001")
}

func TestSearchFindsEveryLock(t *testing.T) {
	s := newStage(t, registry.Retention{})
	for i := range 2100 {
		s.contendIn([]string{"a", "default"}[min(i%20, 1)], fmt.Sprintf("l%d:x", i))
	}
	s.wantMatches("q=l&limit=1", "lock:l1 of 3990") // and as many ids
	s.wantMatches("q=l&limit=1&everywhere=true", "lock:l1 of 4200")
}

func TestSearchShowsOnlyWhatTheTokenCovers(t *testing.T) {
	testGuarded(t, api.Config{}, func(_ *testing.T, g *guardedServer) {
		for _, ns := range []string{"default", "b", "secret"} {
			g.node.do(&registry.Grant{NS: ns, ID: "x-id", TTL: 60_000})
			g.node.sendTo(ns, "x-1")
		}
		g.node.sendTo("default", "x-2")
		g.node.contendIn("secret", "x-lock:1")
		g.node.do(&registry.Grant{NS: "secret", ID: "x-dead", TTL: 60_000, Spec: lease.Spec{Service: "x-service"}})
		g.node.do(&registry.Evict{NS: "secret", ID: "x-dead"})
		both := []string{"b", "default"}
		reader := showing(g.addToken(policy.Token{Role: wire.RoleReader, Namespaces: both}))
		operator := showing(g.addToken(policy.Token{Role: wire.RoleOperator, Namespaces: both, IDs: []string{"x-1*"}}))
		g.wantMatches("ns=default&q=x&everywhere=true", "id:x-id b/id:x-id of 2", reader)
		g.wantMatches("ns=default&q=x&everywhere=true", "id:x-id mailbox:x-1 b/id:x-id b/mailbox:x-1 of 4", operator)
		g.wantMatches("q=x", "id:x-id mailbox:x-1 mailbox:x-2 of 3", showing(g.first))
		g.wantMatches("q=x&everywhere=true&limit=1", "id:x-id of 11", showing(g.first))
		g.do("GET", "/v1/search?q=x&ns=secret", "", reader).refuses(wire.CodeForbidden)
	})
}

func TestBrowsingRefusesBadParameters(t *testing.T) {
	_, c := newServer(t)
	for path, field := range map[string]string{
		"instances?state=gone": "state", "instances?since=yesterday": "since", "instances?offset=-1": "offset", "instances?service=a%0Ab": "service",
		"instances?limit=1001": "limit", "instances?since=9999-12-31T23:59:59-10:00": "since",
		"events?type=crashed": "type", "events?id=a,b": "id", "events?since=" + atSecond(2) + "&until=" + atSecond(1): "until",
		"search": "q", "search?q=+": "q", "search?q=%ff": "q", "search?q=" + strings.Repeat("x", wire.MaxSearch+1): "q", "search?q=a&everywhere=1": "everywhere",
	} {
		c.do("GET", "/v1/"+path, "").invalid(field)
	}
}

// stuckNode blocks its next views until release is closed.
type stuckNode struct {
	*node
	stuck   atomic.Int64
	release chan struct{}
}

func (n *stuckNode) View(f func(*registry.Replica, time.Duration)) {
	if n.stuck.Add(-1) >= 0 {
		<-n.release
	}
	n.node.View(f)
}

func TestScansBeyondTheLimitAreRefusedWhileRenewalsContinue(t *testing.T) {
	const limit = 12 // of one client
	synctest.Test(t, func(t *testing.T) {
		n := &stuckNode{node: newNode(), release: make(chan struct{})}
		_, c := servePipes(t, api.Config{Node: n})
		epoch := c.register("a", "").Epoch
		n.stuck.Store(int64(min(limit, max(1, runtime.GOMAXPROCS(0)/2)))) // the other scans wait for their turn
		done := make(chan int, limit)
		for range limit {
			go func() { done <- c.do("GET", "/v1/search?q=a", "").StatusCode }()
		}
		synctest.Wait()
		for _, path := range []string{"/v1/search?q=a", "/v1/instances", "/v1/events"} {
			c.do("GET", path, "").refuses(wire.CodeOverloaded)
		}
		c.beat("a", epoch, 1).is(200)
		close(n.release)
		for range limit {
			if status := <-done; status != 200 {
				t.Errorf("an admitted search got %d", status)
			}
		}
		c.do("GET", "/v1/instances", "").is(200)
	})
}
