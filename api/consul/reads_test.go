package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// block begins a blocking query with the current index of a path, which has a query. It returns a
// function that tells whether the query has ended since, with an answer that contains the texts.
func (n *testNode) block(path string, texts ...string) (ended func() bool) {
	index := n.want("GET "+path, 200)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if next := n.want("GET "+path+"&index="+index, 200, texts...); number(next) < number(index) {
			n.t.Errorf("%s: the index went from %s to %s", path, index, next)
		}
	}()
	synctest.Wait()
	return func() bool {
		select {
		case <-done:
			return true
		case <-time.After(5 * time.Second):
			return false
		}
	}
}

func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

func TestNamesIgnoreCase(t *testing.T) {
	runNode(t, func(n *testNode) {
		ended := n.block("health/service/orderservice?stale", "OrderService")
		n.want(`PUT catalog/register {"Node":"host","Address":"10.0.0.1","Service":{"Service":"OrderService"},"Check":{"Name":"disk"}}`, 200)
		if !ended() {
			n.t.Error("the query was not woken")
		}
		n.grant("b", "orderService", 80)
		n.wantInstances("ORDERSERVICE", 2)
		n.wantInstances("orderservice?tag=PROD", 1)
		n.want("GET health/connect/orderservice", 200, "[]")
		n.want("GET catalog/node-services/other", 200, `{"Node":null,"Services":null}`)
		n.want("GET catalog/services", 200, `{"OrderService":[],"orderService":["prod"]}`)
		n.want("GET catalog/service/orderservice?filter=ServicePort==80", 200, `"ServiceID":"b"`)
		n.want("GET health/checks/orderservice", 200, "service:b")
		n.want("GET catalog/node/HOST", 200, "OrderService")
		n.want("GET catalog/node-services/HOST", 200, "OrderService")
		n.want("GET health/node/HOST", 200, "disk")
		n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "b"})
		n.want("GET catalog/services", 200, `{"OrderService":[]}`)
		n.wantInstances("orderService", 1)
	})
}

func TestAFilteredQueryWakesOnlyForItsAnswer(t *testing.T) {
	for path, filter := range map[string]string{
		"catalog/service/web": "ServicePort != 1", "health/service/web": "Service.Port != 1", "health/state/passing": "ServiceID == a",
	} {
		runNode(t, func(n *testNode) {
			n.grant("a", "web", 80)
			ended := n.block(path + "?filter=" + url.QueryEscape(filter))
			n.grant("b", "web", 1)
			if ended() {
				n.t.Errorf("%s was woken without a change", path)
			}
			if n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "a"}); !ended() {
				n.t.Errorf("%s was not woken", path)
			}
		})
	}
}

func TestAFilterSeesOnlyWhatHasChanged(t *testing.T) {
	n := newTestNode(t)
	for i := range 50 {
		n.grant(fmt.Sprint(i), "web", 80)
	}
	const query = "GET health/state/any?filter=ServiceName==web"
	n.want(query, 200)
	evaluated := 0
	for _, kept := range n.answers.selections.byKey {
		matches := kept.value.filter.Matches
		kept.value.filter.Matches = func(row any) bool {
			evaluated++
			return matches(row)
		}
	}
	n.grant("7", "db", 80)
	if w := n.send(query); evaluated != 1 || strings.Count(w.Body.String(), "CheckID") != 49 {
		t.Errorf("%d rows were evaluated for %s", evaluated, w.Body)
	}
}

// Another node may have shown the client an instance that came and went while nobody asked here.
func TestAnIndexFromAnotherNodeLosesNoChange(t *testing.T) {
	runNode(t, func(n *testNode) {
		const query = "GET health/service/web?filter=Service.Port==80"
		n.want(query, 200)
		there := n.grant("a", "web", 80)
		n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "a"})
		n.want(query, 200)
		if index := n.want(fmt.Sprint(query, "&index=", there), 200, "[]"); number(index) <= there {
			n.t.Errorf("the index is %s, want more than %d", index, there)
		}
	})
}

func TestKeptSelectionsEqualNewOnes(t *testing.T) {
	n, random := newTestNode(t), rand.New(rand.NewPCG(1, 2))
	queries := []string{
		"catalog/services?filter=ServicePort!=1", "catalog/service/s0?filter=NodeMeta.rack==r1", "health/state/any?filter=Status==critical",
		"health/service/s1?passing&filter=Service.Port!=2", "health/node/h1?filter=CheckID!=c0", "health/checks/s0?filter=Node!=h0",
	}
	last := make(map[string][2]string)
	for step := range 400 {
		id, other := random.IntN(4), random.IntN(3)
		switch random.IntN(6) {
		case 0:
			n.apply(&registry.Evict{NS: wire.DefaultNS, ID: fmt.Sprint(id)})
		case 1:
			n.want(fmt.Sprintf(`PUT catalog/register {"Node":"h%d","Address":"10.0.0.1","NodeMeta":{"rack":"r%d"},"Service":{"Service":"s%d"}}`, id, other, other), 200)
		case 2:
			n.want(fmt.Sprintf(`PUT catalog/register {"Node":"h%d","Address":"10.0.0.1","Check":{"Name":"c%d"}}`, id, other), 200)
		case 3:
			n.send(fmt.Sprintf(`PUT catalog/deregister {"Node":"h%d"}`, id))
		default:
			n.grant(fmt.Sprint(id), fmt.Sprint("s", other), uint16(random.IntN(3)))
		}
		query := queries[random.IntN(len(queries))]
		// Spaces make it a filter that has no selection yet.
		kept, anew := n.send("GET "+query), n.send("GET "+query+strings.Repeat("+", step+1))
		now := [2]string{kept.Body.String(), kept.Header().Get("X-Consul-Index")}
		if kept.Code != 200 || now[0] != anew.Body.String() {
			t.Fatalf("step %d, %s:\n%s\nwant\n%s", step, query, now[0], anew.Body)
		}
		if now[0] != last[query][0] && number(now[1]) <= number(last[query][1]) {
			t.Fatalf("step %d, %s: another answer with the index %s after %s", step, query, now[1], last[query][1])
		}
		last[query] = now
	}
}

func TestCachesKeepTheirLimits(t *testing.T) {
	c := cache[int]{limit: 10_000}
	for i := range 100 {
		key := cacheKey{request: fmt.Sprint(i % 50)}
		if c.put(key, &i, 1000); c.bytes > c.limit || c.get(key) != &i {
			t.Fatalf("%d bytes", c.bytes)
		}
	}
	if len(c.byKey) != 7 {
		t.Errorf("%d values are kept, want 7", len(c.byKey))
	}
	n := newTestNode(t)
	for _, want := range []string{"MISS", "HIT"} {
		if got := n.send("GET catalog/services?cached").Header().Get("X-Cache"); got != want {
			t.Errorf("X-Cache is %q, want %s", got, want)
		}
	}
}

func TestShortIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t)
		n.want("GET catalog/services?index=3.6826594197709e+15", 400, "--consul-short-indexes")
		n.cfg.ShortIndexes = true
		go n.Run(t.Context())
		n.want(registerWeb, 200)
		var last uint64
		for restore := range int64(3) {
			n.Mu.Lock()
			n.Replica.Restart(registry.Restoration{At: registry.Position{Index: n.Replica.Index() + 1, Term: 1}, Revision: registry.FirstRevision(1.8e12 + restore*1e11)})
			n.Mu.Unlock()
			n.grant(fmt.Sprint(restore), "web", 80)
			w := n.send("GET health/service/web")
			index := number(w.Header().Get("X-Consul-Index"))
			if last >= index || index >= 1e14 {
				t.Errorf("the index is %d after %d", index, last)
			}
			last = index
			shown := w.Body.String() + n.send("GET health/state/any").Body.String()
			var session struct{ ID string }
			_ = json.Unmarshal(n.send(`PUT session/create {"TTL":"1m"}`).Body.Bytes(), &session)
			shown += n.send("PUT session/renew/"+session.ID).Body.String() + n.send("GET session/list").Body.String()
			if long := regexp.MustCompile(`Index":\d{15}`).FindString(shown); long != "" {
				t.Errorf("%s in %s", long, shown)
			}
		}
		for index, want := range map[string]time.Duration{"3682659419770900": foreignWait, "3.6826594197709e+15": foreignWait, fmt.Sprint(last + 100): time.Minute} {
			began := time.Now()
			if n.want("GET health/service/web?wait=1m&index="+index, 200); time.Since(began).Truncate(want) != want {
				t.Errorf("the index %s blocked for %v, want %v", index, time.Since(began), want)
			}
		}
	})
}

// closedNode refuses every token, and counts how often it is asked for the cluster.
type closedNode struct {
	*testNode
	asked int
}

func (*closedNode) AuthorizeRequest(context.Context, *http.Request, string, string, string, string) (string, error) {
	return "", &wire.Problem{Status: http.StatusUnauthorized}
}

func (n *closedNode) Cluster(context.Context) (wire.Cluster, error) {
	n.asked++
	return wire.Cluster{Leader: n.status.Leader, Nodes: []wire.Node{{ID: "n1", Role: "leader", RaftAddr: "a:1"}, {ID: "n2", Role: "voter", RaftAddr: "b:1"}}}, nil
}

func TestTheStatusNeedsNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &closedNode{testNode: newTestNode(t)}
		n.Server, _ = New(Config{Node: n, Access: n})
		for request, body := range map[string]string{"status/leader": `"a:1"`, "status/peers": `["a:1","b:1"]`, "catalog/datacenters": `["dc1"]`} {
			if index := n.want("GET "+request+"?index=100", 200, body); index != "100" {
				t.Errorf("%s has the index %q", request, index)
			}
		}
		if n.asked != 1 {
			t.Errorf("the cluster was asked %d times, want once", n.asked)
		}
		n.status.Leader = "n2"
		n.want("GET status/leader", 200, `"b:1"`)
		n.want("GET agent/members", 403)
		n.status.Staleness = time.Hour
		n.want("GET status/leader", 200, `""`)
		for path := range queries {
			n.want("GET "+strings.Replace(path, "{name...}", "x", 1), 403)
		}
		n.cfg.Access = n.testNode
		n.want("GET agent/members", 200, `"Name":"n2"`)
		n.status.Staleness = 0
		began := time.Now()
		if n.want("GET catalog/datacenters?index=100&wait=1m", 200, "dc1"); time.Since(began) < time.Minute {
			t.Error("catalog/datacenters does not block")
		}
		n.want("GET agent/self", 200, `"Server":true`, `"role":"consul"`)
	})
}

func TestAServiceBlocksOnItsHash(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.grant("a", "web", 80)
		hash := n.send("GET agent/service/a").Header().Get("X-Consul-ContentHash")
		n.want("GET agent/service/a?hash=other", 200, `"ContentHash":"`+hash)
		time.AfterFunc(time.Second, func() { n.grant("b", "web", 80) })
		time.AfterFunc(time.Minute, func() { n.grant("a", "web", 81) })
		n.want("GET agent/service/a?hash="+hash, 200, `"Port":81`)
	})
}

func TestACriticalNodeMovesTheIndexOnce(t *testing.T) {
	runNode(t, func(n *testNode) {
		const register = `PUT catalog/register {"Node":"far","Address":"10.1.0.1",`
		n.want(register+`"Service":{"Service":"web"}}`, 200)
		n.wantLease("web@far", lease.Alive)
		n.want(register+`"Check":{"Name":"disk","Status":"critical"}}`, 200)
		before := n.want("GET health/service/web", 200)
		n.wantLease("web@far", lease.Draining)
		if index := n.want("GET health/service/web", 200); index != before {
			t.Errorf("the drain of the lease moved the index from %s to %s", before, index)
		}
	})
}

// Earlier releases stored nodes whose names differ only in case.
func TestNodesThatDifferInCaseStayApart(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		var entries []wire.CatalogEntry
		for _, name := range []string{"Host", "host"} {
			host, web := nodeRecord(name), webRecord(name)
			host.ByAgent, web.Service.ID = false, name
			entries = append(entries, recordEntry(catalog.NodeKey(name), host), recordEntry(catalog.ServiceKey(name, name), web),
				wire.CatalogEntry{ID: name + "@" + name, Lease: &wire.CatalogLease{Meta: map[string]string{"registered-by": "consul"}}})
		}
		a.feed(true, entries...)
		for asked, want := range map[string]string{"Host": "Host", "host": "host", "HOST": "Host"} {
			for _, path := range []string{"catalog/node/", "catalog/node-services/"} {
				body := a.send("GET " + path + asked).Body.String()
				if !strings.Contains(body, `"Node":"`+want) || strings.Contains(body, `"Host"`) == strings.Contains(body, `"host"`) {
					t.Errorf("%s%s: %s", path, asked, body)
				}
			}
		}
	})
}

// The children of a machine end over several entries, so a lease may outlast its record.
func TestAServiceOfADeadMachineDoesNotComeBack(t *testing.T) {
	n := newTestNode(t)
	n.Replica.LimitCascade(1)
	machine := n.apply(&registry.Grant{NS: wire.DefaultNS, ID: catalog.MachineID("m"), TTL: 10_000, Spec: lease.Spec{Service: catalog.AgentService}})
	for _, name := range []string{"old", "web"} { // the new name brings a lease that is younger than its record
		service := webRecord("m")
		service.Service.Service, service.Service.Address, service.Service.Weights = name, "10.0.0.1", catalog.DefaultWeights
		records := map[string]json.RawMessage{catalog.NodeKey("m"): recordEntry("", nodeRecord("m")).Record, catalog.ServiceKey("m", "w"): recordEntry("", service).Record}
		if _, err := n.UpdateNode(httptest.NewRequest("PUT", "/", nil), wire.DefaultNS, "m", wire.NodeUpdate{Epoch: machine.Lease.Epoch, Records: records}); err != nil {
			t.Fatal(err)
		}
	}
	n.wantInstances("web", 1)
	for range 6 {
		n.apply(&registry.Evict{NS: wire.DefaultNS, ID: catalog.MachineID("m")})
		n.wantInstances("web", 0)
	}
	n.wantNoLeases()

	runFedAgent(t, func(a *fedAgent) {
		a.feed(true, entriesOfAgent("m1")[1]) // only the lease is left
		a.wantInstances("web", 0)
	})
}
