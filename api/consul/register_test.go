package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// stored returns a record as the registry has it.
func (n *testNode) stored(key string) *catalog.Record { return n.beginUpdate(key).Stored }

func (n *testNode) revision() (revision uint64) {
	n.View(func(r *registry.Replica, _ time.Duration) { revision = r.Revision() })
	return revision
}

func TestKeysMayBeSnakeCase(t *testing.T) {
	n := newTestNode(t)
	n.want(register+`{"name":"web","enable_tag_override":true,"tagged_addresses":{"wan_1":{"address":"w","port":1}},"meta":{"a_b":"c"}}`, 200)
	n.want("GET agent/service/web", 200, `"EnableTagOverride":true`, `"wan_1":{"Address":"w","Port":1}`, `"a_b":"c"`)
	n.want(`PUT agent/check/register {"name":"c","ServiceID":"","service_id":"web","ttl":"1s","deregister_critical_service_after":"2m"}`, 200)
	n.wantInstances("web?passing", 0)
	if c := n.stored("service/web").FindCheck("c"); c == nil || c.DeregisterAfter != 2*time.Minute {
		t.Errorf("check: %+v", c)
	}
}

func TestMistakesThatWouldLoseACheckAreRefused(t *testing.T) {
	n := newTestNode(t)
	for _, request := range []string{
		register + `{"Name":"web","Check":{"TLL":"1s"}}`,
		register + `{"Name":"web","Checks":[{"TTL":"1s","Deregister":"1m"}]}`,
		register + `{"Name":"web","Chek":{"TTL":"1s"}}`,
		register + `{"Name":"web","HealthChecks":[{"http":"/","interval":"1s"}]}`,
		register + `{"Name":"web","ttl":"1s"}`,
		register + `{"Name":"web","Check":{"Interval":"1s"}}`,
		register + `{"Name":"web","Check":{"Notes":"x"}}`,
		register + `{"Name":"web","Check":{"TTL":""}}`,
		register + `{"Name":"web"} {}`,
		`PUT agent/check/register {"Name":"c","TTL":"1s","Service":"web"}`,
		`PUT catalog/register {"Node":"n","Address":"h","Check":{"Name":"c","TTL":"1s"}}`,
		`PUT catalog/register {"Node":"n","Address":"h","Service":{"Service":"web","Check":{"Name":"c"}}}`,
		`PUT catalog/register {"Node":"n","Address":"h","Check":{"Name":"c","Node":"other"}}`,
		`PUT catalog/deregister {"Node":"n","Service":"web"}`,
	} {
		n.want(request, 400)
	}
	n.wantNoLeases()

	if w := n.send(register + `{"Name":"web","Owner":{"team":"a"},"Check":{"Header":{},"Args":[],"Unknown":null}}`); w.Code != 200 ||
		!strings.Contains(w.Header().Get("Warning"), "Owner") {
		t.Errorf("a harmless key: %d %v", w.Code, w.Header())
	}
}

func TestUnknownKeysBesideAllThatMatterAreIgnored(t *testing.T) {
	n := newTestNode(t)
	for _, request := range []string{
		register + `{"Name":"web","Check":{"TTL":"1m","Owner":"a"}}`,
		`PUT agent/check/register {"Name":"c","TTL":"1m","service_id":"web","Owner":"a"}`,
		`PUT catalog/register {"Node":"n","Address":"h","Service":{"Service":"db"},"Check":{"Name":"c","ServiceID":"db","Status":"passing","Owner":"a"}}`,
		`PUT catalog/deregister {"Node":"n","ServiceID":"db","Owner":"a"}`,
	} {
		if w := n.send(request); w.Code != 200 || !strings.Contains(w.Header().Get("Warning"), "Owner") {
			t.Errorf("%s: %d %s %v", request, w.Code, w.Body, w.Header())
		}
	}
}

func TestStatusCountsOnlyForANewCheck(t *testing.T) {
	runNode(t, func(n *testNode) {
		for id, request := range map[string]string{
			"service:web": register + `{"Name":"web","Check":{"TTL":"5s","Status":"passing"}}`,
			"alone":       `PUT agent/check/register {"Name":"alone","TTL":"5s","Status":"passing"}`,
		} {
			n.want(request, 200)
			n.want("GET health/state/passing", 200, id)
			n.want("PUT agent/check/fail/"+id+"?note="+id, 200)
			n.want(request, 200)
			n.want("GET health/state/critical", 200, `"Output":"`+id)
		}
	})
}

func TestServiceKeepsWhatConsulKeeps(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(register+`{"Name":"db","SocketPath":"/run/db","Check":{"TTL":"5s","OutputMaxSize":3}}`, 200)
		n.want("GET agent/service/db", 200, `"SocketPath":"/run/db"`)
		n.want("PUT agent/check/pass/service:db?note=abcdef", 200)
		n.want("PUT agent/service/maintenance/db?enable=true&reason=first", 200)
		n.want("PUT agent/service/maintenance/db?enable=true&reason=second", 200)
		n.want("GET health/checks/db", 200, `"Output":"abc"`, `"Notes":"first"`)

		n.want(register+`{"Name":"web","Address":"2001:db8::1","Ports":[{"Name":"admin","Port":81},{"Name":"http","Port":80,"Default":true}]}`, 200)
		n.want("GET agent/service/web", 200, `"Name":"admin"`, `"lan_ipv6":{"Address":"2001:db8::1","Port":80}`)
		if l := n.wantLease("web", lease.Alive); l.Spec.Port != 80 {
			n.t.Errorf("the lease has the port %d", l.Spec.Port)
		}
		n.want(`PUT session/create {"LockDelay":5,"Checks":[]}`, 200)
		n.want("GET session/list", 200, `"LockDelay":5000000000`, `"NodeChecks":[]`)
	})
}

func TestServiceWithNamedPortsShowsItsDefaultPort(t *testing.T) {
	runNode(t, func(n *testNode) {
		const ports = `"Ports":[{"Name":"admin","Port":81,"Default":false},{"Name":"http","Port":80,"Default":true}]`
		n.want(register+`{"Name":"web",`+ports+`}`, 200)
		n.want(`PUT catalog/register {"Node":"db1","Address":"10.0.0.1","Service":{"Service":"db",`+ports+`}}`, 200)

		for _, path := range []string{
			"agent/services", "agent/service/web", "agent/health/service/name/web", "health/service/web",
			"health/service/web?filter=Service.Port==80", "health/service/db", "catalog/node/db1", "catalog/node-services/db1",
		} {
			n.want("GET "+path, 200, `"Port":80,`+ports)
		}
		n.want("GET catalog/service/web", 200, `"ServicePort":80,"ServicePorts":[`)

		n.want(register+`{"Name":"web","Port":80,`+ports+`}`, 200) // as it was read
	})
}

func TestNamedPortsFollowConsulsRules(t *testing.T) {
	runNode(t, func(n *testNode) {
		for fields, complaint := range map[string]string{
			`"Ports":[{"Name":"a","Port":1}]`: "exactly one",
			`"Ports":[{"Name":"a","Port":1,"Default":true},{"Name":"b","Port":2,"Default":true}]`: "exactly one",
			`"Ports":[{"Name":"a","Port":1,"Default":true},{"Name":"a","Port":2}]`:                "repeated",
			`"Ports":[{"Name":" ","Port":1,"Default":true}]`:                                      "want a Name",
			`"Ports":[{"Name":"a","Default":true}]`:                                               "above 0",
			`"Port":2,"Ports":[{"Name":"a","Port":1,"Default":true}]`:                             "Port is also given",
		} {
			n.want(register+`{"Name":"web",`+fields+`}`, 400, complaint)
			n.want(`PUT catalog/register {"Node":"db1","Address":"10.0.0.1","Service":{"Service":"db",`+fields+`}}`, 400, complaint)

			if _, err := ParseFileService([]byte(`{"Name":"web",` + fields + `}`)); err == nil {
				t.Errorf("a file with %s: got no error, want one", fields)
			}
		}
	})
}

func TestLeaseLosesTheHostWithItsService(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(register+`{"Name":"web","Meta":{"rollcall_host":"db1"}}`, 200)
		n.want(register+`{"Name":"web"}`, 200)

		l := n.wantLease("web", lease.Alive)
		if got := l.Spec.MetaValue("rollcall_host"); got != "" {
			t.Errorf("host: got %q, want none", got)
		}
	})
}

func TestServiceMayHaveANameThatNoLeaseHas(t *testing.T) {
	runNode(t, func(n *testNode) {
		for _, name := range []string{"providers:org.example.Orders:1.0", strings.Repeat("x", 65), "é"} {
			n.want(register+`{"ID":"a","Name":"`+name+`"}`, 200)
			n.want("GET catalog/services", 200, `"`+name+`"`)
			n.wantInstances(name, 1)
			if l := n.wantLease("a", lease.Alive); params.IsName(l.Spec.Service) != "" || len(l.Spec.Service) > 63 {
				n.t.Errorf("%s has a lease of the service %q", name, l.Spec.Service)
			}
		}
	})
}

// countingNode counts commands.
type countingNode struct {
	*testNode
	commands int
}

func (c *countingNode) Do(ctx context.Context, cmd registry.Command, opts api.CommitOptions) (registry.Result, error) {
	c.commands++
	return c.testNode.Do(ctx, cmd, opts)
}

func TestCatalogRegistrationIsAtomic(t *testing.T) {
	const web = `PUT catalog/register {"Node":"n","Address":"192.0.2.7","Service":{"Service":"web"},`
	n := newTestNode(t)
	n.want(web+`"Check":{"Name":"c","ServiceID":"other"}}`, 404)
	var checks []string
	for i := range catalog.MaxChecks + 1 {
		checks = append(checks, fmt.Sprintf(`{"Name":"c%d","ServiceID":"web"}`, i))
	}
	n.want(web+`"Checks":[`+strings.Join(checks, ",")+`]}`, 400, "too large")
	n.wantNoLeases()

	counter := &countingNode{testNode: n}
	n.node = counter
	n.want(web+`"Check":{"Name":"c"}}`, 200)
	if u := n.beginUpdate("service/web@n"); counter.commands != 1 || !drains(u.readLease(u.public())) {
		t.Errorf("%d commands left the lease %+v", counter.commands, u.readLease(u.public()))
	}
	n.want(web+`"Check":{"Name":"c","ServiceID":"web","Status":"passing"}}`, 200)
	if n.wantInstances("web?passing", 1); len(n.stored("node/n").Checks) > 0 {
		t.Error("the check has not moved from the node to the service")
	}
}

func TestNodeNamesIgnoreCase(t *testing.T) {
	runNode(t, func(n *testNode) {
		for _, names := range [][3]string{{"Ext1", "ext1", "EXT1"}, {"ext1", "Ext1", "eXt1"}, {"rollcall", "RollCall", "ROLLCALL"}} {
			for _, name := range names[:2] {
				n.want(`PUT catalog/register {"Node":"`+name+`","Address":"h","Service":{"Service":"db"}}`, 200)
			}
			n.wantInstances("db", 1)
			n.want(`PUT catalog/deregister {"Node":"`+names[2]+`","ServiceID":"db"}`, 200)
			n.want(`PUT catalog/deregister {"Node":"`+names[2]+`"}`, 200)
			n.wantNoLeases()
		}
	})
}

// A record that was stored below rules level 3 lacks the tag by which its node is found in any case.
func TestNodesFromBeforeAnUpgradeAreFoundInAnyCase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t)
		n.want(`PUT catalog/register {"Node":"Ext1","Address":"h","Service":{"Service":"db"}}`, 200)
		stored, _ := n.Replica.Leases().Get(n.cfg.recordNS(), catalog.NodeKey("Ext1"))
		if r := n.apply(&registry.Patch{NS: stored.NS, ID: stored.ID, Epoch: stored.Epoch, Tags: &[]string{}}); r.Code != core.OK {
			t.Fatalf("removing the tag: got code %v, want OK", r.Code)
		}

		go n.Run(t.Context())
		<-time.After(2 * upkeepEvery)
		n.want(`PUT catalog/deregister {"Node":"ext1"}`, 200)
		n.wantNoLeases()
	})
}

// setState does what `rollcall drain` does, without letting the upkeep work.
func (n *testNode) setState(id string, state lease.State) *lease.Lease {
	patch := &registry.Patch{NS: wire.DefaultNS, ID: id, State: &state}
	n.View(func(r *registry.Replica, _ time.Duration) {
		l, _ := r.Leases().Get(patch.NS, id)
		patch.Epoch = l.Epoch
		catalog.CompleteDrain(r, patch)
	})
	return n.apply(patch).Lease
}

func TestOperatorsDrainLastsUntilItIsLifted(t *testing.T) {
	endTTL := func(n *testNode) { n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "a"}) }
	send := func(request string) func(*testNode) { return func(n *testNode) { n.want(request, 200) } }
	for name, c := range map[string]struct {
		before string
		after  func(*testNode)
	}{
		"end of the TTL at once": {passWeb, endTTL},
		"end of the TTL":         {passWeb, func(n *testNode) { n.advance(0); endTTL(n); n.advance(0) }},
		"critical":               {failWeb, send(failWeb)},
		"maintenance":            {"PUT agent/service/maintenance/a?enable=true", send("PUT agent/service/maintenance/a?enable=false")},
		"registration":           {passWeb, send(registerWeb)},
		"other TTL and name":     {failWeb, send(register + `{"ID":"a","Name":"db","Check":{"TTL":"1m"}}`)},
	} {
		t.Run(name, func(t *testing.T) {
			runNode(t, func(n *testNode) {
				n.want(registerWeb, 200)
				n.want(c.before, 200)
				n.setState("a", lease.Draining)
				c.after(n)
				n.want(passWeb, 200)
				n.wantCheck("a", "planned")
				n.want("GET agent/health/service/id/a", 503, "Drained by an operator")

				n.setState("a", lease.Alive)
				n.wantLease("a", lease.Alive)
				endTTL(n)
				n.want(passWeb, 200)
				n.want("GET agent/health/service/id/a", 200)
			})
		})
	}
}

func TestLiftingADrainDoesNotListACriticalService(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(registerWeb, 200)
		n.setState("a", lease.Draining)
		n.want(failWeb+"down", 200)
		if l := n.setState("a", lease.Alive); !drains(l) {
			n.t.Error("the lease is alive")
		}
		n.wantCheck("a", "down")
		n.want(passWeb, 200)
		n.wantLease("a", lease.Alive)
	})
}

func TestDrainOutlastsTheLeaseOfAnAgent(t *testing.T) {
	runNode(t, func(n *testNode) {
		start := func() {
			machine := n.apply(&registry.Grant{NS: wire.DefaultNS, ID: "agent:m", TTL: 10_000, Spec: lease.Spec{Service: catalog.AgentService}})
			records := map[string]json.RawMessage{"node/m": []byte(`{"Node":{"Address":"h"}}`), "service/a@m": []byte(`{"Service":{"Service":"a"}}`)}
			_, err := n.UpdateNode(httptest.NewRequest("PUT", "/", nil), wire.DefaultNS, "m", wire.NodeUpdate{Epoch: machine.Lease.Epoch, Records: records})
			if err != nil {
				n.t.Fatal(err)
			}
		}
		for _, state := range []lease.State{lease.Draining, lease.Alive} {
			start()
			n.setState("a@m", state)
			n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "agent:m"})
			n.wantNoLeases()
			start()
			n.wantLease("a@m", state)
		}
	})
}

func TestDeregistrationEndsADrain(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(register+`{"Name":"a"}`, 200)
		n.setState("a", lease.Draining)
		n.want("PUT agent/service/deregister/a", 200)
		n.want(register+`{"Name":"a"}`, 200)
		n.wantLease("a", lease.Alive)
	})
}
