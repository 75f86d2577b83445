package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

// fakeAgent sends the requests of an agent by hand. It does not renew its lease.
type fakeAgent struct {
	*cluster
	via        *runningNode
	name       string
	epoch, seq uint64
}

// startSingleNode starts a cluster of one node that has reached the latest rules.
func (c *cluster) startSingleNode(cfg config.Config) *runningNode {
	cfg.BootstrapExpect = 1
	r := c.startNodeAt(testNodeID(1), testHost(1), cfg)
	c.awaitReady()
	sleep(15 * time.Second)
	return r
}

func (c *cluster) startAgent(via *runningNode, name string, ttl time.Duration) *fakeAgent {
	c.t.Helper()
	var g wire.Grant
	a, err := c.sendRequest(via, "PUT", "/v1/leases/agent:"+name, wire.Registration{Service: "rollcall-agent", TTLMS: ttl.Milliseconds()})
	if err != nil || a.status > 201 {
		c.t.Fatalf("register the agent: %s %v", a.body, err)
	}
	a.decodeInto(c.t, &g)
	agent := &fakeAgent{cluster: c, via: via, name: name, epoch: g.Epoch}
	agent.put(200, "", "node/"+name, `{"Node":{"Address":"10.1.0.1"}}`)
	return agent
}

// put sends keys and records in turn, and checks the status and a part of the response.
func (a *fakeAgent) put(status int, text string, records ...string) (state wire.NodeState) {
	a.t.Helper()
	update := wire.NodeUpdate{Epoch: a.epoch, Seq: a.seq, Records: map[string]json.RawMessage{}}
	for pair := range slices.Chunk(records, 2) {
		update.Records[pair[0]] = json.RawMessage(pair[1])
	}
	got := a.mustRequest(a.via, "PUT", wire.PathCatalogNodes+"/"+a.name, update, status)
	if !strings.Contains(string(got.body), text) {
		a.t.Errorf("got %s, want %s", got.body, text)
	}
	if status == 200 {
		got.decodeInto(a.t, &state)
	}
	return state
}

// relay sends "METHOD path body", and checks the status and a part of the Consul API's response.
func (a *fakeAgent) relay(request string, status int, text string) (result wire.RelayResult) {
	a.t.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	a.mustRequest(a.via, "POST", wire.PathCatalogRelay, wire.Relay{Method: parts[0], Path: "/v1/" + parts[1], Body: parts[2], Node: a.name}, 200).decodeInto(a.t, &result)
	if result.Status != status || !strings.Contains(result.Body, text) {
		a.t.Errorf("%s: %d %s\nwant %d %s", request, result.Status, result.Body, status, text)
	}
	return result
}

func serviceRecord(id, status string) string {
	return fmt.Sprintf(`{"Service":{"ID":%q,"Service":"shop","Port":80},"Checks":[{"ID":"c:%s","Status":%q,"Output":"why"}]}`, id, id, status)
}

func (c *cluster) readCatalog(r *runningNode, query string) (page wire.Catalog) {
	c.t.Helper()
	c.mustRequest(r, "GET", wire.PathCatalog+"?"+query, nil, 200).decodeInto(c.t, &page)
	return page
}

// namesOf returns the keys and ids of entries, with a minus before those that are gone.
func namesOf(entries []wire.CatalogEntry) string {
	var names []string
	for _, e := range entries {
		if names = append(names, e.Key+e.ID); e.Record == nil && e.Lease == nil {
			names[len(names)-1] = "-" + e.Key + e.ID
		}
	}
	return strings.Join(names, " ")
}

func (c *cluster) wantCatalog(r *runningNode, query, want string) wire.Catalog {
	c.t.Helper()
	page := c.readCatalog(r, "consistency=leader&"+query)
	if got := namesOf(page.Entries); got != want {
		c.t.Errorf("the catalog (%s) has %q, want %q", query, got, want)
	}
	return page
}

func after(page wire.Catalog) string { return fmt.Sprint("after=", page.Revision) }

func TestTheServicesOfAnAgentFollowTheirChecksAndNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{})
		a := c.startAgent(r, "m1", time.Hour)
		state := a.put(200, "", "service/web@m1", serviceRecord("web", "passing"), "service/db@m1", serviceRecord("db", "critical"))
		if want := []string{"node/m1", "service/db@m1", "service/web@m1"}; !slices.Equal(state.Keys, want) {
			t.Errorf("keys %v, want %v", state.Keys, want)
		}
		web := c.readLease(r, "web@m1")
		if web.State != "alive" || web.Address != "10.1.0.1" || web.Parent == nil || web.Parent.Epoch != a.epoch {
			t.Errorf("the lease of the service: %+v", web)
		}
		c.wantLeaseState("db@m1", "draining")
		if again := a.put(200, "", "service/db@m1", serviceRecord("db", "critical")); again.Revision != state.Revision {
			t.Errorf("an equal record moved the revision from %d to %d", state.Revision, again.Revision)
		}

		a.put(200, "", "node/m1", `{"Node":{"Address":"10.1.0.2"},"Checks":[{"ID":"_node_maintenance"}]}`)
		if moved := c.readLease(r, "web@m1"); moved.State != "draining" || moved.Address != "10.1.0.2" || moved.Epoch != web.Epoch {
			t.Errorf("the service of a node in maintenance: %+v", moved)
		}
		a.put(200, "", "node/m1", `{"Node":{"Address":"10.1.0.2"}}`)
		c.wantLeaseState("web@m1", "alive")
		c.wantLeaseState("db@m1", "draining")

		c.mustRequest(r, "PATCH", "/v1/leases/web@m1", map[string]any{"epoch": web.Epoch, "state": "draining"}, 200)
		a.put(200, "", "service/web@m1", serviceRecord("web", "critical"))
		a.put(200, "", "service/web@m1", serviceRecord("web", "passing"))
		c.wantLeaseState("web@m1", "draining")

		c.mustRequest(r, "PATCH", "/v1/leases/web@m1", map[string]any{"epoch": web.Epoch, "state": "alive"}, 200)
		c.mustRequest(r, "DELETE", "/v1/leases/web@m1?evict=true", nil, 200)
		sleep(5 * time.Second)
		a.put(200, "", "service/web@m1", serviceRecord("web", "passing"), "service/db@m1", "null")
		c.wantLeaseState("web@m1", "alive")
		c.wantCatalog(r, "", "node/m1 service/web@m1 agent:m1 web@m1")
	})
}

func TestAServiceThatWasCriticalForTooLongLeavesAsFailed(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{})
		c.startConsul(r) // its upkeep must leave the records alone
		a := c.startAgent(r, "m1", time.Hour)
		record := func(id, output string) string {
			return `{"Service":{"Service":"` + id + `"},"Checks":[{"ID":"` + id + `","Output":"` + output + `","DeregisterAfter":60000000000}]}`
		}
		a.put(200, "", "service/early@m1", record("early", ""), "service/late@m1", record("late", ""))
		sleep(30 * time.Second)
		a.put(200, "", "service/early@m1", "null", "service/late@m1", record("late", "still down"))
		sleep(45 * time.Second)
		c.wantLeaseState("late@m1", "draining")
		a.put(200, "", "service/late@m1", "null")
		for id, failed := range map[string]bool{"early@m1": false, "late@m1": true} {
			if got := c.mustRequest(r, "GET", "/v1/leases/"+id, nil, 200).body; strings.Contains(string(got), "critical for too long") != failed {
				t.Errorf("the end of %s: %s", id, got)
			}
		}
	})
}

func TestBadNodeUpdatesWriteNothing(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{MaxBody: 4096, Quotas: config.Quotas{Leases: 8}})
		c.startConsul(r).want(`PUT agent/service/register {"ID":"shared@m1","Name":"shared"}`, 200, "")
		c.grantLease(r, "native@m1", time.Hour)
		a := c.startAgent(r, "m1", time.Hour)
		before := c.readCatalog(r, "")
		good := []string{"service/good@m1", serviceRecord("good", "passing")}
		for _, bad := range []struct {
			status            int
			text, key, record string
		}{
			{400, "the key of this record", "service/web@m2", serviceRecord("web", "passing")},
			{400, "the key of this record", "node/m2", `{"OnNode":"m2","Node":{"Address":"h"}}`},
			{400, "either a Service or a Node", "session/1", `{"Session":{}}`},
			{400, "only a service", "node/m1", "null"},
			{400, "an address", "node/m1", `{"Node":{"Address":"0.0.0.0"}}`},
			{400, "Invalid check status", "service/web@m1", serviceRecord("web", "fine")},
			{400, "Missing service name", "service/web@m1", `{"Service":{"ID":"web"}}`},
			{400, "repeated", "service/web@m1", `{"Service":{"Service":"web"},"Checks":[{"ID":"a"},{"ID":"a"}]}`},
			{400, "at most 16 checks", "service/web@m1", `{"Service":{"Service":"web"},"Checks":[{}` + strings.Repeat(",{}", 16) + `]}`},
			{400, "at most 65536 bytes", "service/web@m1", `{"Service":{"Service":"web","Tags":["` + strings.Repeat("x", 65536) + `"]}}`},
			{400, "cannot unmarshal", "service/web@m1", `[]`},
			{413, "too_large", "service/web@m1", `"` + strings.Repeat("x", wire.MaxCatalogBody) + `"`},
			{400, "another lease", "service/native@m1", serviceRecord("native", "passing")},
			{400, "another lease", "service/shared@m1", serviceRecord("shared", "passing")},
		} {
			a.put(bad.status, bad.text, append(good, bad.key, bad.record)...)
		}
		var many []string
		for i := range 6 {
			many = append(many, fmt.Sprintf("service/s%d@m1", i), serviceRecord(fmt.Sprint("s", i), "passing"))
		}
		a.put(429, "namespace-leases", many...)
		a.put(200, "", "service/shared@m1", "null", "service/native@m1", "null")
		(&fakeAgent{cluster: c, via: r, name: "RollCall", epoch: a.epoch}).put(400, "shared node")
		(&fakeAgent{cluster: c, via: r, name: "M1", epoch: a.epoch}).put(400, "lower case")
		(&fakeAgent{cluster: c, via: r, name: "m2", epoch: a.epoch}).put(404, "lease_not_found")
		(&fakeAgent{cluster: c, via: r, name: "m2", epoch: c.grantLease(r, "agent:m2", time.Hour).Epoch}).put(400, "rollcall-agent")
		c.wantCatalog(r, after(before), "")

		a.put(200, "", "service/web@m1", `{"OnNode":"m2","Drained":true,"Host":"h","Service":{"Service":"web","Meta":{"large":"`+strings.Repeat("x", 60_000)+`"}},`+
			`"Checks":[{"ID":"c","Status":"passing","TTL":1000000000,"Probe":{"HTTP":"http://secret"}}]}`)
		stored := string(c.wantCatalog(r, after(before), "web@m1 service/web@m1").Entries[1].Record)
		if want := `{"OnNode":"m1","Service":`; !strings.HasPrefix(stored, want) || !strings.HasSuffix(stored, `"Checks":[{"ID":"c","Name":"","Status":"passing"}],"ByAgent":true}`) {
			t.Errorf("stored: %s", strings.ReplaceAll(stored, "xxxxxxxxxx", ""))
		}
	})
}

func TestALateNodeUpdateIsRefused(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{})
		a := c.startAgent(r, "m1", time.Hour)
		a.put(200, "", "service/web@m1", serviceRecord("web", "critical"))
		late, before := *a, c.readCatalog(r, "")
		a.seq = 7
		a.put(200, "", "service/web@m1", serviceRecord("web", "critical"))
		late.put(409, `"current_seq":7`, "service/web@m1", serviceRecord("web", "passing"))
		c.wantCatalog(r, after(before), "")

		next := c.startAgent(r, "m1", time.Hour)
		a.put(409, "superseded", "service/web@m1", serviceRecord("web", "passing"))
		c.wantCatalog(r, "", "node/m1 agent:m1")
		c.mustRequest(r, "DELETE", fmt.Sprint("/v1/leases/agent:m1?epoch=", next.epoch), nil, 200)
		next.put(410, "lease_ended")
		c.wantCatalog(r, "", "")
	})
}

func TestALargeCatalogComesInPages(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{})
		a := c.startAgent(r, "m1", time.Hour)
		start := c.readCatalog(r, "")
		var records []string
		for i := range wire.MaxNodeRecords {
			records = append(records, fmt.Sprintf("service/s%d@m1", i), fmt.Sprintf(`{"Service":{"ID":"s%d","Service":"shop"}}`, i))
		}
		a.put(429, "a node has at most", records...)
		a.put(200, "", records[:2*700]...)
		a.put(200, "", "node/m1", `{"Node":{"Address":"10.1.0.2"}}`)

		follow := func(first string, next func(wire.Catalog) string) map[string]wire.CatalogEntry {
			all, pages := map[string]wire.CatalogEntry{}, 0
			for page := (wire.Catalog{More: true}); page.More; first, pages = next(page), pages+1 {
				page = c.readCatalog(r, first)
				for _, e := range page.Entries {
					all[e.Key+e.ID] = e
				}
			}
			delete(all, "agent:m1") // it is older than the changes
			if len(all) != 1401 || pages < 2 {
				t.Errorf("%d entries on %d pages", len(all), pages)
			}
			return all
		}
		listed := follow("", func(page wire.Catalog) string { return "cursor=" + page.NextCursor })
		if !maps.EqualFunc(listed, follow(after(start), after), func(a, b wire.CatalogEntry) bool {
			return a.Revision == b.Revision && string(a.Record) == string(b.Record) && (a.Lease == nil || a.Lease.Address == "10.1.0.2")
		}) {
			t.Error("the changes and the listing differ, or a service did not follow its node")
		}
		c.mustRequest(r, "GET", wire.PathCatalog+"?cursor=x", nil, 400)
		c.mustRequest(r, "GET", wire.PathCatalog+"?cursor=x&"+after(start), nil, 400)
	})
}

func TestAPollOfTheCatalogWaitsForWhatConcernsIt(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{MaxWatches: 1})
		start := c.readCatalog(r, "")
		var polling sync.WaitGroup
		var page wire.Catalog
		polling.Go(func() { page = c.wantCatalog(r, after(start)+"&wait_ms=15000", "web-1") })
		sleep(time.Second)
		c.mustRequest(r, "GET", wire.PathCatalog+"?wait_ms=1000&"+after(start), nil, 503)
		offer := wire.Registration{Service: "web", Address: "10.1.0.1"}
		c.mustRequest(r, "PUT", "/v1/leases/device", wire.Registration{Service: "room", Owner: "ann"}, 201)
		c.mustRequest(r, "PUT", "/v1/leases/web-0?ns=other", offer, 201)
		sleep(time.Second)
		began := time.Now()
		c.mustRequest(r, "PUT", "/v1/leases/web-1", offer, 201)
		if polling.Wait(); time.Since(began) > time.Second {
			t.Errorf("the poll took %v after the change", time.Since(began))
		}
		c.wantCatalog(r, "ns=other", "web-0")
		c.mustRequest(r, "PUT", "/v1/leases/web-1", wire.Registration{Service: "web"}, 200)
		page = c.wantCatalog(r, after(page), "-web-1")

		polling.Go(func() { c.wantCatalog(r, after(page)+"&wait_ms=300000", "") })
		sleep(time.Second)
		r.stopAndCheck(t)
		polling.Wait()
	})
}

func TestNothingOfAnAgentOutlivesItsLease(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		sleep(15 * time.Second)
		leader, follower := c.awaitLeader(), c.anyFollower()
		a := c.startAgent(follower, "m1", 20*time.Second)
		a.put(200, "", "service/web@m1", serviceRecord("web", "passing"))
		var session struct{ ID string }
		if err := json.Unmarshal([]byte(a.relay("PUT session/create", 200, "ID").Body), &session); err != nil {
			t.Fatal(err)
		}
		a.relay("PUT session/renew/"+session.ID, 200, `"Node":"m1"`)
		whole := "node/m1 service/web@m1 session/" + session.ID + " agent:m1 web@m1"
		page, backup := c.wantCatalog(leader, "", whole), c.takeBackup(leader)
		for _, path := range []string{"search?everywhere=true&q=m1", "search?everywhere=true&q=tied", "namespaces", "alive?parent=agent:m1", "instances?parent=agent:m1", "events"} {
			if body := string(c.mustRequest(leader, "GET", "/v1/"+path, nil, 200).body); strings.Contains(body, "consul:") || strings.Contains(body, `"tied"`) {
				t.Errorf("%s shows hidden leases: %s", path, body)
			}
		}

		c.killNode(leader)
		c.awaitLeader()
		sleep(time.Second)
		a.put(200, "", "service/web@m1", serviceRecord("web", "critical"))
		page = c.wantCatalog(follower, after(page), "web@m1 service/web@m1")
		sleep(30 * time.Second)
		page = c.wantCatalog(follower, after(page), "-agent:m1 -node/m1 -web@m1 -service/web@m1 -session/"+session.ID)
		c.wantLeaseState("web@m1", "expired")
		if metrics := string(c.mustRequest(follower, "GET", wire.PathMetrics, nil, 200).body); !strings.Contains(metrics, "\nrollcall_leases_expired_total 2\n") {
			t.Error("the agent and its service do not count as two expired leases")
		}

		c.restoreBackup(follower, "", backup)
		c.mustRequest(follower, "GET", wire.PathCatalog+"?"+after(page), nil, 410)
		if restored := c.wantCatalog(follower, "", whole); restored.FirstRevision <= page.Revision || restored.FirstRevision > restored.Revision {
			t.Errorf("the restored catalog begins at %d, and has revision %d; before: %d", restored.FirstRevision, restored.Revision, page.Revision)
		}
		sleep(30 * time.Second)
		c.wantCatalog(follower, "", "")

		c.isolateNode(follower)
		sleep(10 * time.Second)
		c.mustRequest(follower, "GET", wire.PathCatalog, nil, 503)
	})
}

func TestTheCatalogAPIRespectsTheNodesOfAgents(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{}) // without the Consul port
		other := c.startAgent(r, "m2", time.Hour)
		other.relay("GET status/leader", 200, r.host)
		other.relay(`PUT catalog/register {"Node":"m1","Address":"h","Service":{"Service":"old"}}`, 200, "true")
		other.relay(`PUT catalog/register {"Node":"m1","Address":"h","Service":{"ID":"web","Service":"shop"}}`, 200, "true")
		a := c.startAgent(r, "m1", time.Hour)
		a.put(200, "", "service/web@m1", serviceRecord("web", "passing"))
		sleep(5 * time.Second)
		before := c.wantCatalog(r, "", "node/m1 node/m2 service/web@m1 agent:m1 agent:m2 web@m1")

		for _, write := range []string{
			`register {"Node":"m1","Address":"h"}`, `register {"Node":"m1","SkipNodeUpdate":true,"Service":{"Service":"new"}}`,
			`deregister {"Node":"m1","ServiceID":"web"}`, `deregister {"Node":"m1","CheckID":"c:web"}`,
		} {
			other.relay("PUT catalog/"+write, 409, "belongs to a rollcall agent")
		}
		other.relay(`PUT session/create {"Node":"m3"}`, 400, "Invalid Node")
		for _, refused := range []wire.Relay{
			{Method: "PUT", Path: "/v1/agent/service/register"},
			{Method: "GET", Path: "/v1/catalog/register"},
			{Method: "PUT", Path: "/v1/session/renew/../../agent/service/register"},
			{Method: "GET", Path: "status/leader"},
		} {
			c.mustRequest(r, "POST", wire.PathCatalogRelay, refused, 400)
		}
		if got := c.mustRequest(r, "POST", wire.PathCatalogRelay+"?ns=other", wire.Relay{Method: "PUT", Path: "/v1/session/create"}, 400); !strings.Contains(string(got.body), "--ns default") {
			t.Errorf("a write in another namespace: %s", got.body)
		}
		c.wantCatalog(r, after(before), "")

		result := other.relay(`PUT catalog/deregister {"Node":"m1"}`, 200, "true")
		if page := c.wantCatalog(r, "", "node/m2 agent:m2"); page.Revision != result.Revision {
			t.Errorf("the relay names revision %d, the catalog %d", result.Revision, page.Revision)
		}
		a.put(410, "lease_ended")
	})
}

func TestNodesWithoutTheConsulPortDoItsUpkeep(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{})
		server, err := consul.New(consul.Config{Node: r.Node, Access: r.api}) // which never runs
		if err != nil {
			t.Fatal(err)
		}
		consulClient{t: t, server: server}.want(`PUT agent/service/register {"Name":"web","Check":{"TTL":"1h","DeregisterCriticalServiceAfter":"1m"}}`, 200, "")
		c.wantCatalog(r, "", "service/web web")
		sleep(70 * time.Second)
		c.wantCatalog(r, "", "")
	})
}

func TestATokenOfAnAgentWritesOnlyItsNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		token := s.createToken(wire.NewToken{Role: wire.RoleService, IDs: []string{"agent:m1"}})
		want := func(request, body string, status int, text string) answer {
			t.Helper()
			a := s.admin.send(token.Token, request, body)
			if a.status != status || !strings.Contains(string(a.body), text) {
				t.Errorf("%s %s: %d %s\nwant %d %s", request, body, a.status, a.body, status, text)
			}
			return a
		}
		var own, foreign wire.Grant
		const machine = `{"service":"rollcall-agent","ttl_ms":3600000}`
		want("PUT /v1/leases/agent:m1", machine, 201, "").decodeInto(t, &own)
		s.mustAdmin("PUT /v1/leases/agent:m2", machine, &foreign)
		const update = `{"epoch":%d,"records":{"node/%s":{"Node":{"Address":"h"}},"service/web@%[2]s":{"Service":{"Service":"web"}}}}`
		want("PUT /v1/catalog/nodes/m1", fmt.Sprintf(update, own.Epoch, "m1"), 200, "service/web@m1")
		want("PUT /v1/catalog/nodes/m2", fmt.Sprintf(update, foreign.Epoch, "m2"), 403, "forbidden")

		const relay = `{"method":"PUT","path":"/v1/%s","body":%q,"node":%q}`
		want("POST /v1/catalog/relay", fmt.Sprintf(relay, "session/create", "", "m1"), 200, `"status":200`)
		want("POST /v1/catalog/relay", fmt.Sprintf(relay, "session/create", "", "m2"), 200, `"status":403`)
		want("POST /v1/catalog/relay", fmt.Sprintf(relay, "catalog/register", `{"Node":"x","Address":"h"}`, "m1"), 200, `"status":403`)
		want("POST /v1/catalog/relay", fmt.Sprintf(relay, "catalog/deregister", `{"Node":"m2"}`, "m1"), 200, `"status":403`)

		var page wire.Catalog
		want("GET /v1/catalog", "", 200, "web@m1").decodeInto(t, &page)
		var polling sync.WaitGroup
		polling.Go(func() { want("GET /v1/catalog?wait_ms=300000&"+after(page), "", 401, "revoked") })
		sleep(time.Second)
		s.mustAdmin("DELETE "+wire.PathTokens+"/"+token.ID, "", nil)
		revoked := time.Now()
		if polling.Wait(); time.Since(revoked) > 5*time.Second {
			t.Errorf("the poll outlived its token by %v", time.Since(revoked))
		}
	})
}

func TestInvalidConsulSettingsStopOnlyANodeWithThatPort(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		settings := config.Consul{Datacenter: "eu west"}
		r := c.startSingleNode(config.Config{Consul: settings})
		c.grantLease(r, "web-1", time.Hour)
		if got := c.mustRequest(r, "GET", wire.PathCatalog, nil, 404); !strings.Contains(string(got.body), "consul-datacenter") {
			t.Errorf("an agent is told: %s", got.body)
		}
		settings.Addr = "127.0.0.1:0"
		if _, err := Open(config.Config{NodeID: "n2", DataDir: t.TempDir(), Consul: settings}); !errors.Is(err, config.ErrInvalid) || !strings.Contains(err.Error(), "consul-datacenter") {
			t.Errorf("with the port: %v", err)
		}
	})
}
