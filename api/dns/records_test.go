package dns

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/api"
	records "github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func (f *fixture) putRecord(key string, r records.Record) {
	data, err := json.Marshal(r)
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(&registry.Grant{NS: records.RecordNS(f.server.cfg.ConsulNamespace), ID: key, Spec: lease.Spec{Address: string(data)}, TTL: 10_000})
}

func (f *fixture) putNode(name, address string, checks ...records.Check) {
	f.putRecord(records.NodeKey(name), records.Record{OnNode: name, Node: &records.Node{Address: address}, Checks: checks})
}

// expectWithParents also checks that QNAME minimisation reaches the name.
func (f *fixture) expectWithParents(name, want string) {
	f.t.Helper()
	f.expect(name+" A", want)
	for _, start := range dns.Split(name) {
		if reply := f.exchange("udp", newQuery(name[start:]+" A")); reply.Rcode != dns.RcodeSuccess {
			f.t.Errorf("%s, a parent of %s: %s", name[start:], name, dns.RcodeToString[reply.Rcode])
		}
	}
}

func TestNamesWithTheDatacenterMeanTheConsulNamespace(t *testing.T) {
	for _, dc := range []string{"dc1", "EU.west"} {
		f := startServer(t, Config{Zone: "consul", ConsulDatacenter: dc, ConsulNamespace: "Prod"})
		f.register("default", "web", "10.0.0.1")
		f.register("prod", "web", "10.0.0.2")
		f.register(dc, "web", "10.0.0.3")
		f.register("Prod", "web", "10.0.0.4", "blue", "v1.2")
		for name, want := range map[string]string{
			"web.service":           "10.0.0.1",
			"web.service.prod.ns.@": "10.0.0.2",
			"web.service.@.ns":      "10.0.0.3",
			"Web.service.@":         "10.0.0.4",
			"web.service.@.dc":      "10.0.0.4",
			"v1.2.web.service.@":    "10.0.0.4",
			"_web._tcp.@":           "10.0.0.4",
			"_web._blue.@":          "10.0.0.4",
			"_web._blue.service.@":  "10.0.0.4",
			"0a000009.addr.@":       "10.0.0.9",
			"rollcall.node.@":       "127.0.0.1",
		} {
			f.expectWithParents(strings.ReplaceAll(name, "@", dc)+".consul", want)
		}
		for _, name := range []string{"web.service.dc2", "web.service.dc2.dc", "red.web.service." + dc, "web." + dc} {
			f.expect(name+".consul A", "NXDOMAIN")
		}
	}
}

func TestTheConsulNamespaceIsServedOnlyIfItIsNamed(t *testing.T) {
	for served, want := range map[string]string{"prod": "10.0.0.1", "Prod": "REFUSED", "other": "REFUSED"} {
		f := startServer(t, Config{Zone: "consul", Secured: true, Namespaces: []string{served}, ConsulNamespace: "prod"})
		f.register("prod", "web", "10.0.0.1")
		f.putNode("n1", "10.0.0.1")
		for _, name := range []string{"web.service", "_web._tcp", "web.service.dc1", "n1.node"} {
			f.expect(name+".consul A", want)
		}
	}
}

func TestNodesResolveInAnyCase(t *testing.T) {
	f := startServer(t, Config{Zone: "consul", ConsulNode: "Shared.Name"})
	f.expect("win1.node.consul A", "NXDOMAIN")
	f.putNode("n1", "10.0.0.1:80")
	f.putNode("WIN1", "10.0.0.2")
	f.putNode("n3.Example.test", "fd00::3")
	f.putNode("db", "DB.example.test")
	f.expectWithParents("N1.node.consul", "10.0.0.1")
	f.expectWithParents("Win1.node.dc1.consul", "10.0.0.2")
	f.expectWithParents("n3.example.test.node.consul", "NODATA")
	f.expectWithParents("shared.name.node.consul", "127.0.0.1")
	f.expect("n3.example.test.node.consul AAAA", "fd00::3")
	f.expect("db.node.consul A", "db.example.test.")
	f.expect("n1.node.consul SRV", "NODATA")
	f.expect("n1.node.consul TXT", "NODATA")

	f.putNode("", "10.0.0.9")
	f.expect("shared.name.node.consul A", "10.0.0.9")
	f.putNode("n1", "10.0.0.5")
	f.expect("n1.node.consul ANY", "10.0.0.5")
	f.apply(&registry.Evict{NS: "consul:default", ID: "node/WIN1"})
	f.expect("win1.node.consul A", "NXDOMAIN")

	f.setStatus(api.Status{})
	f.expect("win1.node.consul A", "SERVFAIL")
	f.expect("n1.node.consul A", "10.0.0.5")
	f.setStatus(api.Status{NeverCaughtUp: true})
	f.expect("n1.node.consul A", "SERVFAIL")
}

func TestTheMetaOfANodeIsItsTXTRecords(t *testing.T) {
	f := startServer(t, Config{})
	long := strings.Repeat("x", 252)
	f.putRecord("node/n1", records.Record{OnNode: "n1", Node: &records.Node{Address: "10.0.0.1", Meta: map[string]string{
		"a=b": "c`\"", "empty": "", "l": long + `\\y`, "rfc1035-note": "as it is",
	}}})
	f.expect("n1.node.rollcall TXT", "\"a`=b=c``\\\"\", "+`"as it is", "empty=", "l=`+long+`\\" "\\y"`)
}

func TestAnAliasInTheZoneIsFollowed(t *testing.T) {
	f := startServer(t, Config{Zone: "consul"})
	f.putNode("n1", "10.0.0.1")
	f.putNode("n2", "n1.node.consul")
	f.register("default", "web", "N2.node.consul")
	f.register("default", "loop", "loop.service.consul")
	f.register("default", "lost", "n9.node.consul")
	f.expect("web.service.consul A", "10.0.0.1, n1.node.consul., n2.node.consul.")
	f.expect("web.service.consul CNAME", "n2.node.consul.")
	f.expect("Loop.service.consul A", "loop.service.consul.")
	f.expect("lost.service.consul A", "n9.node.consul.")
}

func TestWeightsFollowTheChecksOfServiceAndNode(t *testing.T) {
	f := startServer(t, Config{Zone: "z"})
	warning := records.Check{ID: "c", Status: records.Warning}
	web := &records.Service{ID: "web", Service: "web", Port: 80, Weights: records.Weights{Passing: 70_000, Warning: 3}}
	putService := func(checks ...records.Check) {
		f.putRecord(records.ServiceKey("N1", "web"), records.Record{OnNode: "N1", Service: web, Checks: checks})
	}
	expect := func(weight string) {
		t.Helper()
		f.expect("web.service.z SRV", "1 "+weight+" 80 n1.test.")
	}
	f.apply(&registry.Grant{NS: "default", ID: "web@N1", Spec: web.LeaseSpec("n1.test"), TTL: 10_000})
	expect("1")
	putService()
	expect("65535")
	putService(warning)
	expect("3")
	web.Weights.Passing = 10
	putService()
	expect("10")
	f.putNode("N1", "n1.test", warning)
	expect("3")
	web.Meta = map[string]string{weightKey: "7"}
	f.apply(&registry.Grant{NS: "default", ID: "web@N1", Spec: web.LeaseSpec("n1.test"), TTL: 10_000})
	expect("7")
}

func TestTheLogSaysWhyConsulNamesDoNotResolve(t *testing.T) {
	for want, cfg := range map[string]Config{"--dns-zone consul": {}, "--dns-namespaces": {Zone: "consul", ConsulNamespace: "prod"}} {
		var log strings.Builder
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		f := startServer(t, cfg)
		for range 2 {
			f.server.answerPacket(packQuery(t, newQuery("web.service.Consul A")), remoteClient)
		}
		if strings.Count(log.String(), want) != 1 {
			t.Errorf("want one line with %s, got %q", want, &log)
		}
	}
}
