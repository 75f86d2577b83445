package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const anyPort = "127.0.0.1:0"

func withDNS(cfg Config) Config {
	cfg.DNS.Addr, cfg.DNS.Zone, cfg.Namespace = anyPort, "consul", wire.DefaultNS
	return cfg
}

// resolve returns the response to a query such as "web.service A", without what is random in it.
func resolve(t *testing.T, network, addr, query string) string {
	t.Helper()
	name, qtype, _ := strings.Cut(query, " ")
	client := dns.Client{Net: network, Timeout: time.Minute}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(name+".consul.", dns.StringToType[qtype]), addr)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	if reply.Truncated {
		return fmt.Sprint("truncated to ", len(reply.Answer))
	}
	var lines []string
	for _, rr := range slices.Concat(reply.Answer, reply.Ns, reply.Extra) {
		lines = append(lines, rr.String())
	}
	slices.Sort(lines)
	return fmt.Sprintf("%s %d\n%s", dns.RcodeToString[reply.Rcode], len(reply.Answer), strings.Join(lines, "\n"))
}

func awaitDNS(t *testing.T, addr, query, want string) {
	t.Helper()
	testenv.Retry(t, time.Minute, func() error {
		if got := resolve(t, "udp", addr, query); !strings.Contains(got, want) {
			return fmt.Errorf("%s: got %s\nwant %s", query, got, want)
		}
		return nil
	})
}

// dnsPair is a server and an agent that both serve DNS.
type dnsPair struct {
	*running
	native, consul string // the server's URLs
	serverDNS      string
}

func startDNSPair(t *testing.T, rules ...config.Protection) *dnsPair {
	log := slog.New(slog.DiscardHandler)
	n, err := node.Open(config.Config{
		NodeID: "n1", DataDir: t.TempDir(), Throwaway: true, Logger: log, HTTPAddr: anyPort, RaftAddr: anyPort, GossipAddr: anyPort,
		DNS: config.DNS{Addr: anyPort, Zone: "consul", Namespaces: []string{wire.DefaultNS}}, Consul: config.Consul{Addr: anyPort}, Protection: rules,
	})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = n.Run(context.Background()) })
	t.Cleanup(func() { n.Kill(); serving.Wait() })
	p := &dnsPair{native: "http://" + n.HTTPAddr()}
	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{p.native}, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	p.running = start(t, withDNS(Config{
		Client: client, Datacenter: "dc1", Node: "m1", Address: "10.0.0.1", Meta: map[string]string{"rack": "a=b"},
		TTL: time.Minute, Dir: t.TempDir(), ConsulAddr: anyPort, Logger: log,
	}))
	var info wire.NodeInfo
	p.send(http.MethodGet, p.native+wire.PathNode, "", &info)
	p.consul, p.serverDNS = fmt.Sprint("http://127.0.0.1:", info.Consul.Port), fmt.Sprint("127.0.0.1:", info.DNS.Port)
	return p
}

func (p *dnsPair) send(method, url, body string, into any) {
	p.t.Helper()
	req, _ := http.NewRequestWithContext(p.t.Context(), method, url, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusBadRequest || into != nil && json.NewDecoder(res.Body).Decode(into) != nil {
		p.t.Fatalf("%s %s: %s", url, body, res.Status)
	}
}

func (p *dnsPair) grant(id string, ttl time.Duration, fields string) {
	p.t.Helper()
	p.send(http.MethodPut, p.native+"/v1/leases/"+id, fmt.Sprintf(`{"ttl_ms":%d,%s}`, ttl.Milliseconds(), fields), nil)
}

func (p *dnsPair) awaitBoth(query, want string) {
	p.t.Helper()
	awaitDNS(p.t, p.serverDNS, query, want)
	awaitDNS(p.t, p.dns.Addr(), query, want)
}

func (p *dnsPair) compare(names string) {
	p.t.Helper()
	for name := range strings.FieldsSeq(names) {
		for _, qtype := range []string{"A", "AAAA", "SRV", "TXT", "ANY"} {
			for _, network := range []string{"udp", "tcp"} {
				query := name + " " + qtype
				if got, want := resolve(p.t, network, p.dns.Addr(), query), resolve(p.t, network, p.serverDNS, query); got != want {
					p.t.Errorf("%s over %s\nagent: %s\nserver: %s", query, network, got, want)
				}
			}
		}
	}
}

func TestDNSOfAnAgentEqualsThatOfAServer(t *testing.T) {
	t.Parallel()
	p := startDNSPair(t)
	long := strings.Repeat("x", 70)
	names := `web.service WEB.Service blue.web.service v1.2.web.service 2.web.service a\032b.web.service red.web.service
		_web._tcp.service _web._blue.service _web._udp _tcp.service service web.service.dc1 web.service.dc1.dc web.service.dc2
		web.service.default.ns web.service.prod.ns billing.api.service api.service x.billing.api.service warm.service down.service
		alias.service db.service shared.service sick.service many.service url.service my\032app.service 0123456789ab.service
		m1.node M1.node.dc1 db.example.node example.node sick.node rollcall.node m2.node node 0a000001.addr 0a000001.addr.dc1 web.query ` +
		catalog.LeaseService("My App") + ".service x." + catalog.LeaseService(long) + ".service"
	p.compare(names)

	for _, service := range []string{
		`"Name":"web","Port":80,"Tags":["Blue","v1.2","a b"],"Weights":{"Passing":7,"Warning":2}`,
		`"Name":"Web","ID":"six","Port":81,"Address":"fd00::1","Meta":{"weight":"9"}`,
		`"Name":"billing.api","Tags":["x"]`, `"Name":"My App","Port":1`, `"Name":"` + long + `","Tags":["x"]`,
		`"Name":"warm","Port":80,"Weights":{"Passing":7,"Warning":2},"Check":{"TTL":"1h","Status":"warning"}`,
		`"Name":"down","Check":{"TTL":"1h"}`, `"Name":"alias","Port":80,"Address":"web.service.consul"`,
	} {
		p.want("PUT /v1/agent/service/register {"+service+"}", 200, "")
	}
	p.want(`PUT /v1/catalog/register {"Node":"DB.example","Address":"db.example.com","Check":{"Name":"disk","Status":"warning"},
		"Service":{"Service":"db","Port":5432,"Weights":{"Passing":5,"Warning":3}}}`, 200, "")
	p.want(`PUT /v1/catalog/register {"Node":"sick","Address":"10.0.0.7","Check":{"Name":"disk","Status":"critical"},"Service":{"Service":"sick"}}`, 200, "")
	p.send(http.MethodPut, p.consul+"/v1/agent/service/register", `{"Name":"shared","Port":80}`, nil)
	for i := range 40 {
		p.grant(fmt.Sprint("many", i), time.Hour, fmt.Sprintf(`"service":"many","address":"10.1.0.%d","port":80`, i))
	}
	p.grant("url", time.Hour, `"service":"url","address":"http://10.0.0.9/"`)
	p.grant("native", time.Hour, `"service":"web","address":"10.0.0.9:90","tags":["blue"],"meta":{"weight":"4"}`)
	p.awaitBoth("web.service SRV", "NOERROR 3")
	p.awaitBoth("alias.service A", "CNAME")
	p.awaitBoth("many.service A", "truncated")
	p.compare(names)

	p.want(`PUT /v1/catalog/register {"Node":"rollcall","Address":"10.0.0.8"}`, 200, "")
	p.want("PUT /v1/agent/maintenance?enable=true", 200, "")
	for _, name := range []string{"warm", "alias", "billing.api"} {
		p.awaitBoth(name+".service A", "NXDOMAIN")
	}
	p.awaitBoth("web.service SRV", "NOERROR 1")
	p.compare(names)
}

func TestDNSOverLoopbackHoldsALargeServiceAndDiffersByMachine(t *testing.T) {
	t.Parallel()
	p := startDNSPair(t)
	for i := range 60 {
		p.grant(fmt.Sprint("web", i), time.Hour, fmt.Sprintf(`"service":"web","address":"10.1.0.%d","port":80`, i))
	}
	var small []string // the DNS addresses of two more agents
	for _, name := range []string{"m2", "m3"} {
		cfg := p.cfg
		cfg.Node, cfg.Dir, cfg.DNS.UDPSize = name, t.TempDir(), 512
		small = append(small, start(t, cfg).dns.Addr())
	}
	// targets queries as HAProxy does.
	targets := func(addr string) (names []string) {
		awaitAll := func() bool { return strings.HasPrefix(resolve(t, "tcp", addr, "web.service SRV"), "NOERROR 60") }
		testenv.Eventually(t, time.Minute, "DNS has all instances", awaitAll)
		query := new(dns.Msg).SetQuestion("_web._tcp.service.consul.", dns.TypeSRV).SetEdns0(8192, false)
		reply, _, err := (&dns.Client{Timeout: time.Minute}).Exchange(query, addr)
		if err != nil {
			t.Fatal(err)
		}
		for _, rr := range reply.Answer {
			names = append(names, rr.(*dns.SRV).Target)
		}
		return slices.Sorted(slices.Values(names))
	}

	if agent, server := len(targets(p.dns.Addr())), len(targets(p.serverDNS)); agent != 60 || server != 60 {
		t.Errorf("the agent lists %d instances and the server %d, want 60", agent, server)
	}
	first, again, other := targets(small[0]), targets(small[0]), targets(small[1])
	if len(first) != 10 || !slices.Equal(first, again) || slices.Equal(first, other) {
		t.Errorf("want the same ten targets twice, and others on another machine:\n%v\n%v\n%v", first, again, other)
	}
}

func TestDNSFallsBackOnHeldInstances(t *testing.T) {
	t.Parallel()
	web := config.Protection{NS: wire.DefaultNS, Service: "web", Threshold: 0.01, MinPopulation: 2, MaxHold: time.Hour, Fallback: true}
	db := web
	db.Service, db.Fallback = "db", false
	p := startDNSPair(t, web, db)
	p.grant("alive", time.Hour, `"service":"web","address":"10.0.0.2","port":80`)
	p.grant("replica", time.Hour, `"service":"db","address":"10.0.0.2"`)
	p.grant("primary", time.Second, `"service":"db","address":"10.0.0.3","tags":["primary"]`)
	const held = `{"Name":"web","Tags":["blue"],"Port":80,"Weights":{"Passing":7,"Warning":2},"ID":%q,"Address":%[1]q,"Check":{"TTL":"1s","Status":%q}}`
	for i, status := range []string{"critical", "passing"} {
		p.send(http.MethodPut, p.consul+"/v1/agent/service/register", fmt.Sprintf(held, fmt.Sprint("10.0.0.", 3+i), status), nil)
	}
	p.await("GET /v1/health/checks/db", 200, "held")
	p.await("GET /v1/health/checks/web", 200, "held")
	p.awaitBoth("blue.web.service SRV", "1 7 80 0a000004")
	p.awaitBoth("blue.web.service A", "NOERROR 1")
	p.awaitBoth("web.service A", "NOERROR 1")
	p.awaitBoth("primary.db.service A", "NXDOMAIN")
	p.compare("web.service blue.web.service")
}

func TestConsulServiceLeadsToTheRespondingProcess(t *testing.T) {
	t.Parallel()
	p := startDNSPair(t)
	for resolver, api := range map[string]string{p.dns.Addr(): p.Addr(), p.serverDNS: p.consul} {
		awaitDNS(t, resolver, "consul.service.dc1 SRV", api[strings.LastIndex(api, ":")+1:]+" 7f000001.")
	}
	p.awaitBoth("blue.consul.service A", "NXDOMAIN")
	p.want(`PUT /v1/agent/service/register {"Name":"consul"}`, 200, "")
	p.awaitBoth("consul.service A", "10.0.0.1")
}

func TestDNSWithoutTheCluster(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	start(t, configOf(t, server, "m2")).want(`PUT /v1/agent/service/register {"Name":"web"}`, 200, "")
	cfg := withDNS(configOf(t, server, "m1"))
	server.Disconnect(cfg.Client)
	a, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = a.Run(t.Context()) })
	t.Cleanup(serving.Wait)
	r, addr := &running{Agent: a, t: t}, a.dns.Addr()
	awaitDNS(t, addr, "web.service A", "SERVFAIL")
	awaitDNS(t, addr, "m2.node A", "SERVFAIL")
	awaitDNS(t, addr, "consul.service A", "127.0.0.1")

	server.Reconnect(cfg.Client)
	r.await("GET /v1/catalog/services", 200, "web")
	server.Disconnect(cfg.Client)
	defer server.Reconnect(cfg.Client)
	r.await("GET /readyz", 503, "")
	awaitDNS(t, addr, "web.service A", "10.0.0.1")

	_, port, _ := net.SplitHostPort(addr)
	r.want("GET /v1/agent/self", 200, `"udp://`+addr+`"],"DNSPort":`+port)
	r.want("GET /metrics", 200, `rollcall_dns_queries_total{code="SERVFAIL"`)
	cfg.DNS.Addr, cfg.Dir = addr, t.TempDir()
	if _, err := Open(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "choose another --dns-addr") {
		t.Errorf("on a busy port: %v", err)
	}
}

func TestTheConsulPortAcceptsItsOwnNamesInDNS(t *testing.T) {
	t.Parallel()
	p := startDNSPair(t)
	cfg := configOf(t, rollcalltest.New(t), "m2")
	cfg.DNS.Addr, cfg.DNS.Zone = anyPort, "Corp.Internal."
	agent, server, other := "http://"+p.Addr(), p.consul, "http://"+start(t, cfg).Addr()
	for host, ports := range map[string][]string{
		"consul.service.consul:8500":       {agent, server, other},
		"Consul.service.DC1.consul.":       {agent, server, other},
		"consul.service.dc1.dc.consul":     {agent, server, other},
		"consul.service.default.ns.consul": {agent, server, other},
		"7f000001.addr.consul":             {agent, server, other},
		"7f000001.2134.addr.consul:8500":   {agent, server, other},
		"0a000001.2134.addr.dc1.consul":    {agent, other},
		"0a000002.2134.addr.consul":        nil,
		"0a000001.addr.dc1.consul":         {agent, other},
		"m1.node.consul":                   {agent},
		"rollcall.node.dc1.consul":         {server},
		"m2.node.corp.internal":            {other},
		"consul.service.corp.internal":     {other},

		"web.service.consul": nil, "consul.service.dc2.consul": nil, "0a000002.addr.consul": nil, "consul.service.consul.example.com": nil, "consul": nil,
	} {
		for _, port := range []string{agent, server, other, p.native} {
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, port+"/v1/agent/services", nil)
			req.Host, req.Close = host, true
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if (res.StatusCode != http.StatusForbidden) != slices.Contains(ports, port) {
				t.Errorf("Host %s at %s: %s; want it accepted at %v", host, port, res.Status, ports)
			}
		}
	}
}

func TestServiceWithNamedPortsIsFoundAtItsDefaultPort(t *testing.T) {
	p := startDNSPair(t)
	agent := "http://" + p.Addr()

	p.send(http.MethodPut, agent+"/v1/agent/service/register",
		`{"Name":"web","Ports":[{"Name":"admin","Port":81},{"Name":"http","Port":8080,"Default":true}]}`, nil)
	p.awaitBoth("web.service SRV", " 8080 ")

	var own catalog.Service
	p.send(http.MethodGet, agent+"/v1/agent/service/web", "", &own)
	if own.Port != 8080 || len(own.Ports) != 2 {
		t.Errorf("the agent's own service: got %+v, want port 8080 and 2 named ports", own)
	}

	for _, base := range []string{agent, p.consul} {
		testenv.Retry(t, time.Minute, func() error {
			var entries []struct{ Service catalog.Service }
			p.send(http.MethodGet, base+"/v1/health/service/web", "", &entries)
			if len(entries) != 1 || entries[0].Service.Port != 8080 {
				return fmt.Errorf("%s: got %+v, want one instance with port 8080", base, entries)
			}
			return nil
		})
	}
}
