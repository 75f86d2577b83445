package interop

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/hashicorp/consul/api"
)

// springRegistration is the body that Spring Cloud Consul 5.0 sends. The ID is the same on every
// machine, the address is a host name, and every member without a value is null.
func springRegistration(name string, a *app) string {
	return fmt.Sprintf(`{"ID":"%[1]s-8080","Name":%[1]q,"Tags":[],"Address":"localhost","Meta":{"secure":"false"},
		"Port":%[2]d,"EnableTagOverride":null,"Check":{"Args":null,"DockerContainerID":null,"Shell":null,"Interval":"10s",
		"TTL":null,"HTTP":"http://localhost:%[2]d/actuator/health","Method":null,"Header":{},"TCP":null,"Timeout":null,
		"DeregisterCriticalServiceAfter":null,"TLSSkipVerify":null,"Status":null,"GRPC":null,"GRPCUseTLS":null},"Checks":null}`,
		name, a.port)
}

// spring4Registration is the body of Spring Cloud Consul 4.3, which leaves the nulls out.
func spring4Registration(name string, a *app) string {
	return fmt.Sprintf(`{"ID":"%[1]s-8080","Name":%[1]q,"Tags":[],"Address":"localhost","Meta":{"secure":"false"},"Port":%[2]d,
		"Check":{"Interval":"10s","HTTP":"http://localhost:%[2]d/actuator/health","Header":{}}}`, name, a.port)
}

// replaySpring runs the application shop with version 5.0 on m1, and with 4.3 on m2. That version
// puts its empty token into the URL.
func (s *site) replaySpring(t *testing.T) {
	first, second := startApp(t), startApp(t)
	index := indexOf(t, s.m1.get(t, "/v1/catalog/services?wait=2s", nil))
	s.m1.put(t, "/v1/agent/service/register", springRegistration("shop", first))
	s.m2.put(t, "/v1/agent/service/register?token=", spring4Registration("shop", second))

	retry(t, patience, func() error { // the catalog watch
		var services map[string][]string
		next := indexOf(t, s.m1.get(t, fmt.Sprint("/v1/catalog/services?wait=2s&index=", index), &services))
		if services["shop"] == nil || next <= index {
			return fmt.Errorf("after the index %d the catalog has the index %d and %v", index, next, services)
		}
		return nil
	})
	var leader string // the health indicator
	if s.m2.get(t, "/v1/status/leader", &leader); leader == "" {
		t.Error("status/leader names no leader")
	}
	s.waitForDNS(t, "shop", first, second)
	for i, entry := range s.m2.waitForNodes(t, "/v1/health/service/shop?passing=false&token=", "m1", "m2") {
		got, port := entry.Service, []int{first.port, second.port}[i]
		if got.ID != "shop-8080" || got.Address != "localhost" || got.Port != port || got.Meta["secure"] != "false" {
			t.Errorf("the instance on %s is %+v", entry.Node.Node, got)
		}
	}

	// The actuator takes one instance out of service and back.
	s.m1.put(t, "/v1/agent/service/maintenance/shop-8080?enable=true", "")
	s.waitForDNS(t, "shop", second)
	retry(t, patience, func() error {
		var checks []api.HealthCheck
		s.m1.get(t, "/v1/health/checks/shop", &checks)
		if !slices.ContainsFunc(checks, func(c api.HealthCheck) bool {
			return c.ServiceID == "shop-8080" && c.Name == "Service Maintenance Mode"
		}) {
			return fmt.Errorf("no check shows the maintenance: %+v", checks)
		}
		return nil
	})
	s.m1.put(t, "/v1/agent/service/maintenance/shop-8080?enable=false", "")
	s.waitForDNS(t, "shop", first, second)

	// The instance that registered last fails. Spring's own lookup includes critical instances.
	second.failing.Store(true)
	s.waitForDNS(t, "shop", first)
	s.m1.waitForNodes(t, "/v1/health/service/shop?passing=true", "m1")
	entries := s.m1.waitForNodes(t, "/v1/health/service/shop?passing=false", "m1", "m2")
	if status := entries[1].Checks.AggregatedStatus(); status != api.HealthCritical {
		t.Errorf("the failed instance is %s", status)
	}

	s.m2.put(t, "/v1/agent/service/deregister/shop-8080?token=", "")
	s.m1.waitForNodes(t, "/v1/health/service/shop?passing=false", "m1")
	s.waitForDNS(t, "shop", first)
}

// replaySpringConfig reads properties from an empty key-value store. Spring decodes the body of a
// 404 as JSON, and needs an index for its watch.
func (s *site) replaySpringConfig(t *testing.T) {
	for _, context := range []string{"shop,default", "shop", "application,default", "application"} {
		path := "/v1/kv/config/" + context + "/?recurse"
		first := s.m2.expect(t, http.StatusNotFound, "GET", path, "")
		// Spring waits for 55 s.
		watch := s.m2.expect(t, http.StatusNotFound, "GET", fmt.Sprint(path, "&wait=1s&index=", indexOf(t, first.header)), "")
		if first.body != "" || watch.body != "" {
			t.Errorf("%s has the bodies %q and %q", path, first.body, watch.body)
		}
	}
}

func indexOf(t testing.TB, header http.Header) uint64 {
	t.Helper()
	index, err := strconv.ParseUint(header.Get("X-Consul-Index"), 10, 64)
	if err != nil || index == 0 {
		t.Fatalf("X-Consul-Index is %q", header.Get("X-Consul-Index"))
	}
	return index
}
