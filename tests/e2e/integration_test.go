//go:build e2e && clients

package e2e_test

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// TestIntegrationsFollowFailovers kills the leader before each change, and leaves it dead
// until all clients know of the change. web-1 lives throughout, so no list may ever lack it.
// Each step has a list of its own, so that an old answer cannot pass for a new one.
func TestIntegrationsFollowFailovers(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startNodes()
	first := s.leader(t) // the clients begin at the node that is killed first
	s.writeResolverFiles(append(cluster{first}, s.others(first)...)...)

	s.addInstance("web-1", time.Hour)
	s.addInstance("web-2", time.Hour)

	consumers, vmagentURL := s.startClients("")
	for _, p := range s.cluster {
		consumers = slices.AppendSeq(consumers, maps.Values(s.directConsumers(p, nil)))
	}
	v := startSurvey(t, consumers)
	v.await("start", "web-1 web-2")
	v.require("web-1")

	s.killLeader()
	const ttl = 5 * time.Second
	mortal := &fleet{ttl: ttl, every: ttl / 10, cancel: func() {}}
	mortal.holders = []*holder{{id: "web-3", epoch: s.addInstance("web-3", ttl), acked: time.Now()}}
	mortal.restartAt(s.endpoints())
	t.Cleanup(mortal.land)
	v.await("appears", "web-1 web-2 web-3")

	s.killLeader().must(t, "drain", "web-2")
	v.await("drains", "web-1 web-3")

	mortal.checkAlive(t)
	mortal.land()
	survivor := s.killLeader()[0]
	eventually(t, 40*time.Second, "web-3 expires", func() bool {
		var page wire.AlivePage
		return get(survivor.endpoint(), wire.PathAlive, &page).ok() &&
			!slices.ContainsFunc(page.Alive, func(l wire.Lease) bool { return l.ID == "web-3" })
	})
	v.await("dies", "web-1")

	eventually(t, 30*time.Second, "vmagent scrapes the address that each integration gave it", func() bool {
		targets, _ := scrapeTargets(vmagentURL)
		return len(targets) == 3 && !slices.ContainsFunc(targets, func(target scrapeTarget) bool { return target.Health != "up" })
	})

	v.require("")
	s.must(t, "evict", "web-1")
	v.await("the last instance ends", "nobody")
}

// killLeader brings all nodes back, kills the leader, and returns the other nodes.
func (s *site) killLeader() cluster {
	s.t.Helper()
	s.startNodes()
	leader := s.leader(s.t)
	leader.kill()
	return s.others(leader)
}

func TestIntegrationsRefuseUntilTheNodeKnows(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	lone := s.cluster[0]
	s.writeResolverFiles(lone)
	s.copySnippet("prometheus.yml")
	direct := s.directConsumers(lone, nil)
	checkRefusals := func() {
		t.Helper()
		for name, code := range map[string]string{
			"Prometheus": "503", "Traefik": "503", "Consul health": "500", "Consul catalog": "500",
			"DNS by UDP": "SERVFAIL", "DNS by TCP": "SERVFAIL",
		} {
			direct[name].awaitRefusal(t, "error: "+code)
		}
		s.dig().awaitRefusal(t, "status: SERVFAIL")
		s.promtool("prometheus.yml").awaitRefusal(t, "HTTP status 503")
	}

	t.Log("a node waits for the others to found the cluster")
	lone.start()
	checkRefusals()

	t.Log("the registry is known to be empty")
	s.startNodes()
	for _, c := range direct {
		c.awaitList(t, "nobody")
	}

	t.Log("the node misses a registration, and comes back alone")
	lone.stop()
	s.addInstance("web-1", time.Hour)
	for _, p := range s.others(lone) {
		p.kill()
	}
	lone.start()
	checkRefusals()

	t.Log("the node catches up")
	v := startSurvey(t, slices.Collect(maps.Values(direct)))
	v.require("web-1")
	s.startNodes()
	for _, c := range direct {
		c.awaitList(t, "web-1")
	}
}

func TestIntegrationsServeASecuredCluster(t *testing.T) {
	t.Parallel()
	s, secret := newSite(t), newSecret(t)
	s.useSecret(t, secret)
	for _, p := range s.cluster {
		p.args = append(p.args, "--secret-file", secret.path, "--dns-namespaces", "default")
		trustNode(t, s.consulAddr(p), secret.caPEM, "")
	}
	s.startNodes()
	reader := s.createToken(t, "--role", "reader", "--ns", "default")
	foreign := s.createToken(t, "--role", "reader", "--ns", "shop")
	s.writeResolverFiles(s.cluster...)
	s.writeFile("ca.pem", secret.caPEM)
	s.writeFile("reader.token", reader.Token)
	p := s.cluster[0]
	if _, a := register(p.endpoint(), "hidden?ns=shop", wire.Registration{Service: "web", Address: "127.0.0.1", Port: clustertest.Port(t), TTLMS: 3_600_000}); !a.ok() {
		t.Fatalf("register in shop: %s", a)
	}

	consumers, _ := s.startClients("-secured")
	v := startSurvey(t, consumers)
	v.await("start", "nobody")
	s.addInstance("web-1", time.Hour)
	v.await("the first instance appears", "web-1")
	v.require("web-1")

	for _, c := range s.directConsumers(p, bearer(reader.Token)) {
		c.awaitList(t, "web-1")
	}
	consulHeader := http.Header{"Authorization": nil, "X-Consul-Token": {reader.Token}}
	s.directConsumers(p, consulHeader)["Consul health"].awaitList(t, "web-1")
	for name, code := range map[string]string{"Prometheus": "401", "Traefik": "401", "Consul health": "403", "Consul catalog": "403"} {
		s.directConsumers(p, bearer(""))[name].awaitRefusal(t, "error: "+code)
		s.directConsumers(p, bearer(foreign.Token))[name].awaitRefusal(t, "error: 403")
	}
	consumer{name: "DNS for shop", list: s.listByDNS(p, "udp", "web.service.shop.ns.rollcall.")}.awaitRefusal(t, "error: REFUSED")

	s.killLeader()
	s.addInstance("web-2", time.Hour)
	v.await("a second instance appears", "web-1 web-2")
}

func (c consumer) awaitList(t *testing.T, want string) {
	t.Helper()
	eventually(t, 30*time.Second, c.name+" lists "+want, func() bool { return c.describe() == want })
}

// awaitRefusal waits for an error with this text. A list before it fails the test.
func (c consumer) awaitRefusal(t *testing.T, want string) {
	t.Helper()
	eventually(t, 30*time.Second, c.name+" gets "+want, func() bool {
		got := c.describe()
		if !c.mayHaveFailed(got) {
			t.Fatalf("%s lists %s, want %s", c.name, got, want)
		}
		return strings.Contains(got, want)
	})
}
