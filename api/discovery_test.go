package api_test

import (
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
)

type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

func (c *client) targetGroups(query string) []targetGroup {
	c.t.Helper()
	return into[[]targetGroup](c.do("GET", wire.PathPrometheus+query, "").is(200))
}

// expectTargets compares the targets for Prometheus, joined by spaces.
func (c *client) expectTargets(query, want string) {
	c.t.Helper()
	var got []string
	for _, g := range c.targetGroups(query) {
		got = append(got, g.Targets...)
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("targets of %q: %q, want %q", query, got, want)
	}
}

// expectTraefik compares the bytes for Traefik. Each service is a name and its URLs, joined by spaces.
func (c *client) expectTraefik(query string, services ...string) {
	c.t.Helper()
	want := "{}\n"
	for i, service := range services {
		words := strings.Fields(service)
		for j, url := range words[1:] {
			words[j+1] = `{"url":"` + url + `"}`
		}
		services[i] = fmt.Sprintf(`%q:{"loadBalancer":{"servers":[%s]}}`, words[0], strings.Join(words[1:], ","))
	}
	if len(services) > 0 {
		want = `{"http":{"services":{` + strings.Join(services, ",") + "}}}\n"
	}
	if got := c.do("GET", wire.PathTraefik+query, "").is(200).body; string(got) != want {
		c.t.Errorf("services of %q:\n got %swant %s", query, got, want)
	}
}

func webAt(address string) string {
	return fmt.Sprintf(`{"service":"web","address":%q,"port":80}`, address)
}

func TestPrometheusLabels(t *testing.T) {
	_, c := newServer(t)
	c.register("w", `{"service":"web","address":"web-1","port":80,"tags":["eu","x,prod","5%"],
		"meta":{"a-b":"1","a.b":"2","a_b":"3","a_b.2":"4","é\"":"\"\n\u0000","__address__":"other"}}`)
	want := make(map[string]string)
	for name, value := range map[string]string{
		"ns": "default", "service": "web", "id": "w", "state": "alive", "address": "web-1", "port": "80", "tags": ",eu,x%2Cprod,5%25,",
		"meta_a_b_3": "1", "meta_a_b_4": "2", "meta_a_b": "3", "meta_a_b_2": "4", "meta___": "\"\n\x00", "meta___address__": "other",
	} {
		want["__meta_rollcall_"+name] = value
	}
	if got := c.targetGroups(""); len(got) != 1 || !maps.Equal(got[0].Labels, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

func TestOnlyHostsBecomeTargets(t *testing.T) {
	n, c := newServer(t)
	for i, address := range []string{
		"10.0.0.9", "2001:DB8::7", "[2001:db8::8]", "web_1.example.", "::ffff:10.0.0.9",
		"", "a/b", "u@a", "a?b", "a#b", "a b", "a%2f", `a"`, `a\b`, "a:b", "u@a:80", "http://a:80", ":80", "0.0.0.0:80", "http://a", "[a]", "[]", "[", ".", "a..b", "é", "fe80::1%eth0", "0.0.0.0", "::",
	} {
		// Past the API, which would fill in the unspecified hosts.
		spec := lease.Spec{Service: "web", Address: address, Port: 80}
		n.do(&registry.Grant{NS: wire.DefaultNS, ID: fmt.Sprint("w", i), TTL: 10_000, Spec: spec})
	}
	c.register("no-port", `{"service":"web","address":"a"}`)
	c.expectTargets("", "10.0.0.9:80 [2001:db8::7]:80 [2001:db8::8]:80 web_1.example.:80 10.0.0.9:80")
	c.expectTraefik("", "web http://10.0.0.9:80 http://[2001:db8::7]:80 http://[2001:db8::8]:80 http://web_1.example.:80")
}

func TestTargetFilters(t *testing.T) {
	_, c := newServer(t)
	c.register("a", `{"service":"web","address":"a","port":1,"tags":["eu","prod"],"meta":{"scheme":"https"}}`)
	c.register("b", `{"service":"api","address":"b","port":2,"tags":["eu"],"meta":{"scheme":"http://other/#"}}`)
	c.register("c", `{"address":"c","port":3}`)
	c.register("d?ns=shop", webAt("d"))
	for query, want := range map[string]string{
		"": "a:1 b:2 c:3", "?service=&tag=": "a:1 b:2 c:3", "?service=api": "b:2", "?tag=eu": "a:1 b:2",
		"?tag=eu&tag=prod": "a:1", "?service=eu": "", "?ns=shop": "d:80",
	} {
		c.expectTargets(query, want)
	}
	c.expectTraefik("", "api http://b:2", "web https://a:1")
	c.expectTraefik("?tag=prod", "web https://a:1")
	c.expectTraefik("?ns=shop", "web http://d:80")
	for _, path := range []string{wire.PathPrometheus, wire.PathTraefik} {
		for field, value := range map[string]string{"service": "a%22", "ns": "a/b", "state": "dead", "tag": "%ff", "limit": "1"} {
			c.do("GET", path+"?"+field+"="+value, "").invalid(field)
		}
	}
}

func TestTargetsFollowTheirLeases(t *testing.T) {
	n, c := newServer(t)
	a, b := c.register("a", webAt("a")), c.register("b", webAt("b"))
	drain := func(id string, g wire.Grant) {
		c.do("PATCH", "/v1/leases/"+id, fmt.Sprintf(`{"epoch":%d,"state":"draining"}`, g.Epoch)).is(200)
	}
	c.expectTraefik("", "web http://a:80 http://b:80")
	n.do(&registry.Hold{Term: 1, NS: "default", Service: "web", Reason: "1 of 2", MaxMS: 1000, Expirations: []expiry.Expiration{{Epoch: b.Epoch}}})
	c.expectTraefik("", "web http://a:80")
	c.expectTraefik("?state=alive,held", "web http://a:80 http://b:80")
	drain("a", a)
	c.expectTraefik("", "web http://b:80")
	c.expectTargets("", "a:80 b:80")
	c.expectTargets("?state=alive", "")
	c.beat("b", b.Epoch, 1).is(200)
	c.expectTargets("?state=alive", "b:80")
	drain("b", b)
	c.expectTraefik("", "web")
	n.advance(time.Minute)
	c.expectTraefik("")
	c.expectTraefik("?service=web", "web")
	c.expectTargets("", "")
}

func TestStaleNodeNeverListsNobody(t *testing.T) {
	n, c := newServer(t)
	c.register("a", webAt("a"))
	for _, step := range []struct {
		status       api.Status
		known, other int
	}{
		{api.Status{StalenessKnown: true, Staleness: 2 * time.Second}, 200, 200}, // a failover
		{api.Status{StalenessKnown: true, Staleness: time.Minute}, 200, 503},
		{api.Status{}, 200, 503}, // restarted
		{api.Status{NeverCaughtUp: true}, 503, 503},
	} {
		n.becomes(step.status)
		for _, path := range []string{wire.PathPrometheus, wire.PathTraefik} {
			c.do("GET", path+"?service=web", "").is(step.known)
			c.do("GET", path+"?service=api", "").is(step.other)
			c.do("GET", path, "").is(step.other)
			c.do("GET", path+"?consistency=leader", "").is(200)
		}
	}
}

func TestReadsOfAPausedNodeMentionItsDisk(t *testing.T) {
	n, c := newServer(t)
	n.becomes(api.Status{NeverCaughtUp: true, Behind: true})
	for _, path := range []string{wire.PathAlive, wire.PathAlive + "?min_revision=1", wire.PathPrometheus} {
		if body := string(c.do("GET", path, "").is(503).body); !strings.Contains(body, `"too_stale"`) || !strings.Contains(body, "disk is full") {
			t.Errorf("%s: %s", path, body)
		}
	}
}

func TestTargetsOfAnotherReplicaAreNotServed(t *testing.T) {
	n, c := newServer(t)
	c.register("a", webAt("a"))
	c.expectTargets("", "a:80")
	n.Mu.Lock()
	n.Replica = registry.NewReplica("n1")
	n.Mu.Unlock()
	c.expectTargets("", "")
}

// viewCounter counts how often the replica is locked.
type viewCounter struct {
	*node
	views atomic.Int64
}

func (n *viewCounter) View(f func(*registry.Replica, time.Duration)) {
	n.views.Add(1)
	n.node.View(f)
}

func TestLongListsArePagedSharedAndLimited(t *testing.T) {
	n := &viewCounter{node: newNode()}
	c := serve(t, api.Config{Node: n})
	addLeases := func(service string, count int) {
		for i := range count {
			n.do(&registry.Grant{NS: "default", ID: fmt.Sprint(service, i), TTL: 10_000, Spec: lease.Spec{Service: service, Address: "a", Port: 80}})
		}
	}
	first := c.register("first", webAt("a"))
	addLeases("web", 2499)
	addLeases("api", 97_500)
	n.views.Store(0)
	c.expectTraefik("", "api http://a:80", "web http://a:80")
	if views := n.views.Load(); views < 100 {
		t.Errorf("100,000 leases were read in %d views", views)
	}
	c.beat("first", first.Epoch, 1).is(200)
	n.views.Store(0)
	c.expectTraefik("", "api http://a:80", "web http://a:80")
	if views := n.views.Load(); views != 1 {
		t.Errorf("%d views after a renewal, want 1", views)
	}
	addLeases("db", 1)
	c.do("GET", wire.PathTraefik, "").invalid("query")
	if got := len(c.targetGroups("?service=web")); got != 2500 {
		t.Errorf("%d groups, want 2500", got)
	}
}

func TestAHoldDoesNotBringADrainedServerBackToTraefik(t *testing.T) {
	n, c := newServer(t)
	a := c.register("a", webAt("a"))
	c.do("PATCH", "/v1/leases/a", fmt.Sprintf(`{"epoch":%d,"state":"draining"}`, a.Epoch)).is(200)
	n.do(&registry.Hold{Term: 1, NS: "default", Service: "web", Reason: "1 of 1", MaxMS: 1000, Expirations: []expiry.Expiration{{Epoch: a.Epoch}}})
	c.expectTargets("?state=held", "a:80")
	c.expectTraefik("", "web")
}

func TestPortOfTheLeaseReplacesThePortInItsAddress(t *testing.T) {
	_, c := newServer(t)
	for i, address := range []string{"10.0.0.5:80", "[fd00::5]:81", "a:81"} {
		c.register(fmt.Sprint("w", i), webAt(address))
	}
	c.register("no-port", `{"service":"web","address":"b:80"}`)
	c.expectTargets("", "10.0.0.5:80 [fd00::5]:80 a:80")
	c.expectTraefik("", "web http://10.0.0.5:80 http://[fd00::5]:80 http://a:80")
	for _, text := range []string{"a:80", "a:81"} {
		if body := c.do("GET", "/v1/search?q="+text, "").is(200).body; !strings.Contains(string(body), `"id":"w2"`) {
			t.Errorf("search for %s: %s", text, body)
		}
	}
}

func TestTargetsFallBackWithinTheirQuery(t *testing.T) {
	n, c := newServer(t)
	const eu = `{"service":"web","address":%q,"port":80,"tags":["eu"]}`
	c.register("a", webAt("a"))
	b, d := c.register("b", fmt.Sprintf(eu, "b")), c.register("d", fmt.Sprintf(eu, "d"))
	c.do("PATCH", "/v1/leases/d", fmt.Sprintf(`{"epoch":%d,"state":"draining"}`, d.Epoch)).is(200)
	n.holdLeases(b.Epoch, d.Epoch)
	c.expectTraefik("", "web http://a:80")
	c.expectTraefik("?tag=eu", "web http://b:80")
	c.expectTargets("?tag=eu&state=alive,held", "b:80 d:80")
}
