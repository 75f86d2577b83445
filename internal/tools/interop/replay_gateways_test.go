package interop

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"testing"

	"github.com/hashicorp/consul/api"
)

// replayOcelot registers a service as Consul.NET does, and looks it up as Ocelot does. Ocelot
// connects to the name of an instance's node, and skips an instance without an address.
func (s *site) replayOcelot(t *testing.T) {
	apps := map[string]*app{"m1": startApp(t), "m2": startApp(t)}
	for _, m := range []*machine{s.m1, s.m2} {
		m.put(t, "/v1/agent/service/register", fmt.Sprintf(`{"ID":"orders","Name":"OrderService","Port":%d,"Address":"127.0.0.1",
			"EnableTagOverride":false,"Check":{"Interval":"10s","Timeout":"5s","HTTP":"http://%s/health","TLSSkipVerify":false,
			"GRPCUseTLS":false,"DeregisterCriticalServiceAfter":"30s"}}`, apps[m.name].port, apps[m.name].addr))
	}
	const lookup = "/v1/health/service/orderservice?passing=1"
	for _, entry := range s.m1.waitForNodes(t, lookup, "m1", "m2") {
		if entry.Service.Address == "" {
			t.Errorf("the instance on %s has no address", entry.Node.Node)
		}
		// As a resolver with the search domain node.consul would.
		ips, err := s.resolver().LookupIP(t.Context(), "ip4", entry.Node.Node+".node.consul.")
		check(t, err)
		if !ips[0].IsLoopback() {
			t.Fatalf("%s resolves to %s", entry.Node.Node, ips)
		}
		reached, err := fetch("http://"+net.JoinHostPort(ips[0].String(), strconv.Itoa(entry.Service.Port)), "")
		if want := apps[entry.Node.Node].addr; err != nil || reached != want {
			t.Errorf("the instance on %s leads to %q, want %s: %v", entry.Node.Node, reached, want, err)
		}
	}
	var nodes []api.Node
	for _, header := range []http.Header{s.m1.get(t, lookup, nil), s.m1.get(t, "/v1/catalog/nodes", &nodes)} {
		indexOf(t, header) // Consul.NET throws an exception if it cannot parse one of these
		_, err := strconv.ParseUint(header.Get("X-Consul-LastContact"), 10, 64)
		if known := header.Get("X-Consul-KnownLeader"); err != nil || known != "true" {
			t.Errorf("the headers are %v", header)
		}
	}
	var names []string
	for _, node := range nodes {
		names = append(names, node.Node)
	}
	check(t, sameElements("catalog/nodes", names, []string{"m1", "m2"}))
}

// luaIndex returns the index of a response as APISIX sends it back: Lua has only floating-point
// numbers, and prints 14 digits.
func luaIndex(t *testing.T, header http.Header) string {
	t.Helper()
	// APISIX decodes no body of another type, and a charset makes it another.
	if kind := header.Get("Content-Type"); kind != "application/json" {
		t.Errorf("Content-Type is %q", kind)
	}
	index := indexOf(t, header)
	printed := fmt.Sprintf("%.14g", float64(index))
	if printed != fmt.Sprint(index) {
		t.Fatalf("Lua prints the index %d as %s", index, printed)
	}
	return printed
}

// apisix follows the service search at one agent. It blocks on some lists at once, and reads the
// service again only when one of their indexes has changed.
type apisix struct {
	*machine
	indexes map[string]string // by path
	lookup  string            // the path of the instances
}

// waitForChange returns when any query does, and abandons the others.
func (a *apisix) waitForChange(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	results := make(chan error, len(a.indexes))
	for path, index := range a.indexes {
		go func() {
			r, err := a.send(ctx, "GET", path+"?wait=60s&index="+index, "")
			if err == nil && (r.status != http.StatusOK || r.header.Get("X-Consul-Index") == index) {
				err = fmt.Errorf("%s did not move from the index %s: status %d: %.200s", path, index, r.status, r.body)
			}
			results <- err
		}()
	}
	check(t, <-results)
}

func (a *apisix) waitForUpstream(t *testing.T, want ...string) {
	t.Helper()
	retry(t, patience, func() error {
		a.waitForChange(t)
		for path := range a.indexes {
			a.indexes[path] = luaIndex(t, a.get(t, path, nil))
		}
		var entries []struct {
			Service        api.AgentService // in health/service
			ServiceAddress string           // in catalog/service
			ServicePort    int
		}
		luaIndex(t, a.get(t, a.lookup, &entries))
		var got []string
		for _, entry := range entries {
			got = append(got, fmt.Sprint(cmp.Or(entry.Service.Address, entry.ServiceAddress), ":", cmp.Or(entry.Service.Port, entry.ServicePort)))
		}
		return sameElements("the upstream", got, want)
	})
}

func (s *site) replayAPISIX(t *testing.T) {
	t.Run("3.3", s.replayOldAPISIX)
	t.Run("3.4", s.replayNewAPISIX)
}

// replayOldAPISIX blocks only on the list of services, as Gloo and Spring Boot Admin do, too. The
// body of that list stays the same from the first registration to the last deregistration.
func (s *site) replayOldAPISIX(t *testing.T) {
	gateway := &apisix{s.m1, map[string]string{"/v1/catalog/services": "0"}, "/v1/catalog/service/search"}
	const register, body = "/v1/agent/service/register", `{"Name":"search","Address":"127.0.0.1","Port":%d}`
	s.m1.put(t, register, fmt.Sprintf(body, 8001))
	gateway.waitForUpstream(t, "127.0.0.1:8001")
	s.m2.put(t, register, fmt.Sprintf(body, 8002))
	gateway.waitForUpstream(t, "127.0.0.1:8001", "127.0.0.1:8002")
	s.m2.put(t, register, fmt.Sprintf(body, 8003))
	gateway.waitForUpstream(t, "127.0.0.1:8001", "127.0.0.1:8003")
	s.m1.put(t, "/v1/agent/service/deregister/search", "")
	gateway.waitForUpstream(t, "127.0.0.1:8003")
	s.m2.put(t, "/v1/agent/service/deregister/search", "")
	gateway.waitForUpstream(t)
}

func (s *site) replayNewAPISIX(t *testing.T) {
	gateway := &apisix{s.m1, map[string]string{"/v1/catalog/services": "0", "/v1/health/state/any": "0"}, "/v1/health/service/search?passing"}
	gateway.waitForUpstream(t)
	s.m1.put(t, "/v1/agent/service/register", `{"Name":"search","Address":"127.0.0.1","Port":8001}`)
	gateway.waitForUpstream(t, "127.0.0.1:8001")
	s.m2.put(t, "/v1/agent/service/register", `{"Name":"search","Address":"127.0.0.1","Port":8002,"Check":{"TTL":"10m","Status":"passing"}}`)
	gateway.waitForUpstream(t, "127.0.0.1:8001", "127.0.0.1:8002")
	s.m2.put(t, "/v1/agent/check/fail/service:search", "")
	gateway.waitForUpstream(t, "127.0.0.1:8001")
	// This changes the body of neither list: the name stays, and the instance has no check.
	s.m1.put(t, "/v1/agent/service/deregister/search", "")
	gateway.waitForUpstream(t)
}
