package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// grantMachine grants the leases of an agent with the service web, which nobody renews.
func (c *cluster) grantMachine(node, address string, ttl time.Duration) (web *lease.Lease) {
	c.t.Helper()
	id := catalog.MachineID(node)
	spec := (&catalog.Service{Service: "web", Port: 80}).LeaseSpec(address)
	spec.Parent = lease.Parent{ID: id, Epoch: c.registerInstance(id, catalog.AgentService, ttl).Epoch}
	granted, err := c.awaitLeader().Do(c.t.Context(), &registry.Grant{NS: wire.DefaultNS, ID: "web@" + node, Spec: spec}, api.CommitOptions{})
	if err != nil || granted.Code != core.OK {
		c.t.Fatalf("grant of web@%s: %v, %v", node, granted.Code, err)
	}
	return granted.Lease
}

func TestReadersSeeTheServicesOfAgentsAsInstances(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		sdk, err := clientsdk.New(clientsdk.Config{Transport: c.client.Transport, Endpoints: []string{"http://10.0.0.1:7700"}})
		if err != nil {
			c.t.Fatal(err)
		}
		defer sdk.Close()
		view, err := sdk.View(c.t.Context(), clientsdk.Query{Service: "web"})
		if err != nil {
			c.t.Fatal(err)
		}
		defer view.Close()
		expect := func(status string, counts wire.Counts, expired float64, want ...string) {
			c.t.Helper()
			sleep(time.Second)
			c.wantOnAll(samples{aliveOf("web"): float64(len(want)), expiredOf("web"): expired})
			for _, path := range []string{wire.PathPrometheus + "?service=web&state=alive", wire.PathTraefik} {
				body := string(c.mustRequest(r, "GET", path, nil, 200).body)
				if strings.Count(body, `:80"`) != len(want) || slices.ContainsFunc(want, func(a string) bool { return !strings.Contains(body, a) }) {
					c.t.Errorf("%s: want %v, got %s", path, want, body)
				}
			}
			var ready []string
			leases, _ := view.List()
			for i := range leases {
				if address := clientsdk.ReadyAddress(&leases[i]); address != "" {
					ready = append(ready, address)
				}
			}
			if !slices.Equal(ready, want) {
				c.t.Errorf("a view has %v, want %v", ready, want)
			}
			var shown wire.Availability
			c.mustRequest(r, "GET", wire.PathAvailability+"?service=web", nil, 200).decodeInto(c.t, &shown)
			if shown.Health.Status != status || shown.Health.Counts != counts {
				c.t.Errorf("the dashboard shows %s with %+v, want %s with %+v", shown.Health.Status, shown.Health.Counts, status, counts)
			}
		}

		c.grantMachine("a", "10.1.0.1", time.Minute)
		web := c.grantMachine("b", "10.1.0.2", 2*time.Minute)
		expect(wire.StatusOK, wire.Counts{Alive: 2}, 0, "10.1.0.1:80", "10.1.0.2:80")
		fail := &registry.Patch{NS: web.NS, ID: web.ID, Epoch: web.Epoch, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true}}
		if _, err := r.Do(c.t.Context(), fail, api.CommitOptions{}); err != nil {
			c.t.Fatal(err)
		}
		sleep(10 * time.Second)
		expect(wire.StatusDegraded, wire.Counts{Alive: 1, Critical: 1}, 0, "10.1.0.1:80")
		sleep(2 * time.Minute)
		expect(wire.StatusDown, wire.Counts{Missing: 2}, 2)
	})
}

func TestTheServicesOfAgentsAreHeldWithTheirMachines(t *testing.T) {
	for service, want := range map[string]int{catalog.AgentService: 4, "": 4, "web": 0} {
		runInBubble(t, func(c *cluster) {
			rule := config.Protection{Service: service, Threshold: 0.1, MinPopulation: 2}
			r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Protection: []config.Protection{rule}})
			c.awaitReady()
			for i := range 4 {
				c.grantMachine(fmt.Sprint("m", i), fmt.Sprint("10.1.0.", i), 15*time.Second)
			}
			sleep(30 * time.Second)
			if got := strings.Count(string(c.mustRequest(r, "GET", "/v1/alive?service=web", nil, 200).body), `"state":"held"`); got != want {
				c.t.Errorf("a rule for %q holds %d instances of web, want %d", service, got, want)
			}
			sleep(3 * time.Minute)
			c.wantOnAll(samples{aliveOf("web"): 0, expiredOf("web"): 4})
		})
	}
}
