package consul

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// fedAgent is an agent named "own" whose catalog, contact and records the test sets.
type fedAgent struct {
	*testNode
	Link
	LocalStore
	revision      uint64
	known, leader bool
	silent        bool // the cluster does not answer
	staleness     time.Duration
	own           catalog.Snapshot
}

const fedOrigin = 3_600_000_000_000_000

func runFedAgent(t *testing.T, f func(*fedAgent)) {
	synctest.Test(t, func(t *testing.T) {
		a := &fedAgent{testNode: &testNode{t: t}, revision: fedOrigin}
		a.own = catalog.Snapshot{Version: 1, Records: map[string]*catalog.Record{catalog.NodeKey("own"): nodeRecord("own")}}
		agent, err := NewAgent(Config{Access: a.testNode}, AgentConfig{Name: "own", Local: a, Link: a})
		if err != nil {
			t.Fatal(err)
		}
		a.Server = &Server{frontend: agent.frontend} // for the helpers of testNode
		f(a)
	})
}

func (a *fedAgent) Snapshot() catalog.Snapshot           { return a.own }
func (a *fedAgent) Contact() (bool, time.Duration, bool) { return a.leader, a.staleness, a.known }

func (a *fedAgent) CatchUp(ctx context.Context, _ bool) error {
	if a.silent {
		<-ctx.Done()
		return errors.New("no answer")
	}
	return nil
}

func (a *fedAgent) feed(replace bool, entries ...wire.CatalogEntry) {
	for i := range entries {
		a.revision++
		entries[i].Revision, entries[i].Epoch = a.revision, a.revision
	}
	if !a.known {
		a.known, a.leader = true, true
	}
	a.mirror.applyCatalog(wire.Catalog{Revision: a.revision, FirstRevision: fedOrigin, SharedNode: "common", Entries: entries}, replace)
}

func nodeRecord(name string, checks ...catalog.Check) *catalog.Record {
	return &catalog.Record{OnNode: name, Node: &catalog.Node{Address: "10.0.0.1"}, Checks: checks, ByAgent: true}
}

func webRecord(node string) *catalog.Record {
	check := catalog.Check{ID: "c", Status: catalog.Passing, Type: "http", Interval: 10 * time.Second, Timeout: time.Second}
	return &catalog.Record{OnNode: node, Service: &catalog.Service{ID: "w", Service: "web"}, Checks: []catalog.Check{check}, ByAgent: true}
}

func recordEntry(key string, r *catalog.Record) wire.CatalogEntry {
	encoded, _ := json.Marshal(r)
	return wire.CatalogEntry{Key: key, Record: encoded}
}

func machineEntry(node, heldReason string) wire.CatalogEntry {
	return wire.CatalogEntry{ID: catalog.MachineID(node), Lease: &wire.CatalogLease{Service: catalog.AgentService, HeldReason: heldReason}}
}

// entriesOfAgent returns an agent with the service web, leases first.
func entriesOfAgent(node string) []wire.CatalogEntry {
	return []wire.CatalogEntry{
		machineEntry(node, ""),
		{ID: "w@" + node, Lease: &wire.CatalogLease{Service: "web", Address: "10.0.0.1", Meta: map[string]string{"registered-by": "consul"}, Parent: catalog.MachineID(node)}},
		recordEntry(catalog.ServiceKey(node, "w"), webRecord(node)), recordEntry(catalog.NodeKey(node), nodeRecord(node)),
	}
}

func (a *fedAgent) wantNodes(want string) {
	a.t.Helper()
	var nodes []catalog.Node
	_ = json.Unmarshal(a.send("GET catalog/nodes").Body.Bytes(), &nodes)
	var names []string
	for _, n := range nodes {
		names = append(names, n.Node)
	}
	if got := strings.Join(names, " "); got != want {
		a.t.Errorf("the nodes are %q, want %q", got, want)
	}
}

func TestServicesOfAnAgentFollowItsLease(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		a.feed(true, entriesOfAgent("m1")...)
		a.feed(false, entriesOfAgent("m2")...)
		a.wantInstances("web?passing", 2)
		a.want("GET health/checks/web", 200, `"Interval":"10s","Timeout":"1s"`)
		a.want("GET agent/members", 200, `"Name":"own"`, `"Name":"m1"`, `"Name":"m2"`)
		a.feed(false, machineEntry("m1", "mass expiry"))
		a.wantInstances("web?passing", 1)
		a.want("GET health/state/warning", 200, `"Node":"m1","CheckID":"serfHealth"`, "held: mass expiry")
		a.feed(false, machineEntry("m1", ""))
		a.wantInstances("web?passing", 2)

		a.feed(false, wire.CatalogEntry{ID: catalog.MachineID("m1")}) // its children are still there
		a.wantInstances("web", 1)
		a.wantNodes("m2")
		a.feed(false, wire.CatalogEntry{ID: "w@m2"})
		a.want("GET catalog/services", 200, "{}")
		a.feed(false, wire.CatalogEntry{Key: catalog.NodeKey("m2")})
		a.wantNodes("")
	})
}

func TestAnAgentListsTheSharedNodeWhileItHasSomething(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		a.feed(true, entriesOfAgent("m1")...)
		a.wantNodes("m1")
		a.feed(false, wire.CatalogEntry{ID: "x", Lease: &wire.CatalogLease{Service: "db", Address: "10.0.0.2", Draining: true, HeldReason: "why"}})
		a.wantNodes("common m1")
		a.want("GET health/service/db", 200, `"Node":"common","Address":"10.0.0.2"`, "draining")
		a.feed(false, wire.CatalogEntry{ID: "x"})
		a.wantNodes("m1")
	})
}

func TestALeaseWaitsForItsRecord(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		entries := entriesOfAgent("m1")
		machine, lease, service, node := entries[0], entries[1], entries[2], entries[3]
		a.feed(true, machine, node)
		before := a.want("GET catalog/nodes", 200)
		a.feed(false, lease, service)
		a.wantInstances("web", 1)
		a.feed(false, wire.CatalogEntry{Key: service.Key}, wire.CatalogEntry{ID: lease.ID})
		if index := a.want("GET catalog/nodes", 200); index != before {
			t.Errorf("the index of the nodes moved from %s to %s", before, index)
		}
		lease.Lease.Parent = ""
		a.feed(false, lease) // as if a client had set the marker
		a.want("GET health/service/web", 200, `"Node":"common"`)
	})
}

func TestAFilterSeesAllChecksOfANode(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		r := nodeRecord("m1")
		for i := range 64 {
			r.Checks = append(r.Checks, catalog.Check{ID: fmt.Sprint("c", i), Status: catalog.Passing})
		}
		a.feed(true, machineEntry("m1", ""), recordEntry(catalog.NodeKey("m1"), r))
		a.want("GET health/node/m1?filter=CheckID==c63", 200, `[{"Node":"m1","CheckID":"c63"`)
	})
}

func TestAnAgentLosesNoChangeAtANodeThatLags(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		a.revision += 1000
		a.feed(true, entriesOfAgent("m1")...)
		if index := a.want("GET health/service/web", 200); len(index) > 14 {
			t.Errorf("the index is %s", index)
		}
		a.revision -= 500
		for _, replace := range []bool{true, false} {
			node := fmt.Sprint("m", replace)
			plain, filtered := a.block("health/service/web?stale", node), a.block("health/service/web?filter=Service.ID==w", node)
			if a.feed(replace, entriesOfAgent(node)...); !plain() || !filtered() {
				t.Errorf("replace=%v woke nobody", replace)
			}
		}
		a.wantNodes("mfalse mtrue")
	})
}

func TestAnAgentServesItsLastView(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		a.want("GET catalog/services", 500, "No cluster leader")
		a.feed(true, entriesOfAgent("m1")...)
		wantHeaders := func(path, want string, after time.Duration) {
			t.Helper()
			began := time.Now()
			w := a.send("GET " + path)
			h := w.Header()
			got := fmt.Sprint(w.Code, " ", h.Get("X-Consul-KnownLeader"), " ", h.Get("X-Consul-LastContact"), " ", h.Get("X-Consul-Effective-Consistency"))
			if got != want || time.Since(began) != after {
				t.Errorf("%s: %s after %v, want %s after %v", path, got, time.Since(began), want, after)
			}
		}
		wantHeaders("catalog/services", "200 true 0 leader", 0)
		a.silent, a.staleness = true, time.Second
		wantHeaders("catalog/services", "200 false 1000 stale", askLeaderFor)
		a.leader, a.staleness = false, time.Hour
		for _, path := range []string{"catalog/services", "health/service/web", "health/service/none", "health/state/any?max_stale=2h"} {
			wantHeaders(path, "200 false 3600000 stale", 0)
		}
		a.want("GET catalog/services?consistent", 500, "No cluster leader")
		a.want("GET catalog/services?max_stale=1m", 500, "No cluster leader")
		for _, params := range []string{"max_stale=x", "max_stale=1s&consistent", "cached&consistent"} {
			a.want("GET catalog/services?"+params, 400)
		}
	})
}

func TestAnAgentDescribesItselfWithoutTheCluster(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		a.silent = true
		a.own.Records[catalog.ServiceKey("own", "w")] = webRecord("own")
		a.want("GET agent/self", 200, `"NodeName":"own"`, `"Server":false`, `"build":"1.16.0:`, `"DNSAddrs":[]`, `"Stats":{"build":{`)
		a.want("GET agent/services?index=9", 200, `{"w":{"ID":"w"`)
		a.want("GET agent/service/w", 200, `"Service":"web"`)
		a.want("GET agent/service/x", 404)
		a.want("GET agent/checks?node-meta=a:b&filter=Type==http", 200, `{"c":{"Node":"own"`)
		a.want("GET agent/health/service/name/web", 200, `[{"AggregatedStatus":"passing"`)
		a.want("GET agent/health/service/name/db", 404, "[]")
		a.want("GET agent/health/service/id/x", 404, `{"AggregatedStatus":"critical","Service":null`)
		a.own.Records[catalog.NodeKey("own")] = nodeRecord("own", catalog.Check{ID: catalog.NodeMaintenance, Status: catalog.Critical})
		a.own.Version++
		a.want("GET agent/health/service/id/w?format=text", 503, "maintenance")
	})
}
