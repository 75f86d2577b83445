package consul

import (
	"fmt"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

const (
	register    = "PUT agent/service/register "
	registerWeb = register + `{"name":"web","id":"a","port":80,"tags":["prod"],"meta":{"zone":"x"},"check":{"ttl":"10s"}}`
	passWeb     = "PUT agent/check/pass/service%3Aa"
)

func TestALeaseDrainsWhileAnyCheckIsCritical(t *testing.T) {
	runNode(t, func(n *testNode) {
		for _, step := range []struct {
			request string
			state   lease.State
			passing int
		}{
			{registerWeb, lease.Draining, 0},
			{"GET agent/check/pass/service:a", lease.Alive, 1},
			{registerWeb, lease.Alive, 1},
			{"PUT agent/check/warn/service:a", lease.Alive, 0},
			{"PUT agent/check/fail/service:a", lease.Draining, 0},
			{`PUT agent/check/update/service:a {"Status":"passing"}`, lease.Alive, 1},
			{"PUT agent/service/maintenance/a?enable=true", lease.Draining, 0},
			{passWeb, lease.Draining, 0},
			{"PUT agent/service/maintenance/a?enable=false", lease.Alive, 1},
			{`PUT agent/check/register {"Name":"alone","TTL":"5s"}`, lease.Alive, 1},
			{`PUT agent/check/register {"Name":"db","TTL":"5s","ServiceID":"a"}`, lease.Draining, 0},
			{strings.Replace(registerWeb, "register", "register?replace-existing-checks", 1), lease.Alive, 1},
			{"PUT agent/check/deregister/alone", lease.Alive, 1},
			{"PUT agent/service/deregister/a", 0, 0},
		} {
			n.t.Log(step.request)
			n.want(step.request, 200)
			n.wantInstances("web?passing", step.passing)
			n.wantLease("a", step.state)
		}
		n.wantNoLeases()
	})
}

func TestOperatorsAndOtherHoldersDecideAboutTheLease(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(registerWeb, 200)
		n.want(passWeb, 200)
		n.apply(&registry.Patch{NS: wire.DefaultNS, ID: "a", Epoch: n.wantLease("a", lease.Alive).Epoch, State: new(lease.Draining)})
		n.want(passWeb, 200)
		n.wantLease("a", lease.Draining)
		n.want("GET agent/health/service/id/a", 503, "Drained by an operator")

		n.grant("a", "web", 81)
		n.want(passWeb, 404)
		n.wantLease("a", lease.Alive)
		n.want("GET agent/service/a", 200, `"Port":81`)

		n.want(register+`{"Name":"a"}`, 200)
		n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "a"})
		n.wantLease("a", 0)
		n.wantNoLeases()
	})
}

func TestALeaseGetsWhatFitsOfARegistration(t *testing.T) {
	runNode(t, func(n *testNode) {
		long := strings.Repeat("x", 200)
		n.want(register+`{"Name":"web","ID":"a b/c","Tags":["`+long+`","t","t"],"Checks":[{"HTTP":"/"},{"TTL":"1s"}]}`, 200)
		n.want("PUT agent/check/pass/service:a%20b/c:2", 200)
		n.want("GET catalog/service/web", 200, long, `"Address":"192.0.2.1"`, `"ServiceAddress":""`, `"ServiceID":"a b/c"`)
		if l := n.wantLease(catalog.LeaseID("a b/c"), lease.Alive); l.Spec.Address != "192.0.2.1" || !slices.Equal(l.Spec.Tags, []string{"t"}) {
			n.t.Errorf("lease: %+v", l)
		}
	})
}

func TestIDsKeepTheirMapping(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(register+`{"Name":"web","ID":"a+b"}`, 200)
		n.wantLease("a_b~300273daf0bb57c2", lease.Alive)
		n.want("GET agent/service/a+b", 200, `"ID":"a+b"`)
	})
}

func TestRoomOfFreeTextIsNoService(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.grant("phone", "doc:1", 80)
		n.wantInstances("doc:1", 0)
	})
}

func TestNativeIDsAreShownUnchanged(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.grant("auth0|a#b", "web", 80)
		n.want("GET health/service/web", 200, `"ID":"auth0|a#b"`)
		n.want("GET agent/service/auth0%7Ca%23b", 200, `"ID":"auth0|a#b"`)
	})
}

func TestServicesOfACatalogNodeFollowIt(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(`PUT catalog/register {"Node":"h","Address":"10.0.0.1","NodeMeta":{"os":"bsd"},"Service":{"Service":"db"}}`, 200, "true")
		n.wantInstances("db?passing&node-meta=os:bsd", 1)
		n.wantInstances("db?node_meta=os:linux", 0)
		n.want(`PUT catalog/register {"Node":"h","SkipNodeUpdate":true,"Check":{"Name":"disk"}}`, 200)
		n.wantInstances("db?passing", 0)
		n.wantLease("db@h", lease.Draining)
		n.want(`PUT catalog/deregister {"Node":"h","CheckID":"disk"}`, 200)
		n.wantLease("db@h", lease.Alive)
		n.want("GET catalog/node/h", 200, `"Services":{"db":`)
		n.want(`PUT catalog/deregister {"Node":"h"}`, 200)
		n.wantLease("db@h", 0)
		n.wantNoLeases()
	})
}

func TestTheUpkeepRenewsLeasesThatNoClientRenews(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.behind = lastingTTL/4 - time.Minute
		n.want(register+`{"Name":"db"}`, 200)
		n.View(func(*registry.Replica, time.Duration) { n.behind = 0 })
		backoff.Sleep(n.t.Context(), 2*renewEvery)
		u := n.beginUpdate(catalog.ServiceKey("", "db"))
		for _, id := range []core.Identity{u.public(), u.hidden(u.key)} {
			if l := u.readLease(id); l.Renewals != 1 {
				n.t.Errorf("%v was renewed %d times, want once", id, l.Renewals)
			}
		}
	})
}

func TestTheIndexMovesOnlyWithChanges(t *testing.T) {
	runNode(t, func(n *testNode) {
		last := make(map[string]string)
		wantMoved := func(want string) {
			n.t.Helper()
			var moved []string
			for _, path := range []string{"health/service/web", "health/state/any", "catalog/services"} {
				if index := n.want("GET "+path, 200); index != last[path] && index != "0" {
					last[path], moved = index, append(moved, path[strings.LastIndex(path, "/")+1:])
				}
			}
			if strings.Join(moved, " ") != want {
				n.t.Errorf("moved: %v, want %s", moved, want)
			}
		}
		wantMoved("web any services")
		n.want(registerWeb, 200)
		wantMoved("web any services")
		n.want(passWeb, 200)
		n.grant("b", "web", 80)
		wantMoved("web any services")
		n.want(passWeb, 200)
		n.want(registerWeb, 200)
		n.want(strings.Replace(registerWeb, "10s", "20s", 1), 200)
		n.want("PUT session/create", 200)
		n.grant("no-service", "", 0)
		epoch := n.grant("b", "web", 80)
		wantMoved("")
		n.apply(&registry.Patch{NS: wire.DefaultNS, ID: "b", Epoch: epoch, State: new(lease.Draining)})
		wantMoved("web any services")
		n.wantInstances("web?passing=1", 1)
		n.wantInstances("web?passing=false", 2)
		n.grant("c", "db", 80)
		wantMoved("any services")
		n.want("PUT agent/service/deregister/a", 200)
		n.grant("b", "db", 80)
		wantMoved("web any services")
	})
}

func TestQueriesBlockUntilAChangeOrTheEndOfTheWait(t *testing.T) {
	runNode(t, func(n *testNode) {
		query := "GET health/service/web?wait=16s&index=" + n.want("GET health/service/web?index=0", 200)
		began := time.Now()
		var blocked sync.WaitGroup
		blocked.Go(func() {
			if n.want(query, 200, `"Port":80`); time.Since(began) > 2*time.Second {
				n.t.Errorf("the change came after %v", time.Since(began))
			}
		})
		blocked.Go(func() { n.want("GET kv/x?wait=16s&index="+n.want("GET kv/x", 404), 404) })
		synctest.Wait()
		n.want(query, 429, "2 queries block")
		n.grant("a", "web", 80)
		blocked.Wait()
		if took := time.Since(began); took < 16*time.Second || took > 17*time.Second {
			n.t.Errorf("a wait of 16 s took %v", took)
		}
	})
}

func TestTheCatalogIsReadAgainWhenEventsAreLost(t *testing.T) {
	n := newTestNode(t)
	n.want(registerWeb, 200)
	n.grant("gone", "web", 80)
	n.wantInstances("web", 2)
	n.apply(&registry.Serve{Term: 1, Retention: registry.Retention{History: history.Limits{EventMax: 1}}})
	n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "gone"})
	for i := range 2 * pageSize {
		n.grant(fmt.Sprint(i), "web", 80)
	}
	n.wantInstances("web", 2*pageSize+1)
}

func TestANodeThatDoesNotKnowNeverSaysNobody(t *testing.T) {
	n := newTestNode(t)
	for _, path := range []string{"health/service/web", "health/state/any", "catalog/services", "catalog/service/web", "agent/services", "session/list"} {
		n.status = api.Status{StalenessKnown: true}
		n.want("GET "+path, 200)
		for _, n.status = range []api.Status{{NeverCaughtUp: true}, {}, {StalenessKnown: true, Staleness: time.Hour}} {
			n.want("GET "+path+"?stale", 500, "No cluster leader")
		}
	}
	n.grant("a", "web", 80)
	n.wantInstances("web", 1)
	n.want("GET catalog/services", 500)
	n.want("GET health/state/any", 500)
}

func TestAStaleNodeClosesAfterARefusal(t *testing.T) {
	n := newTestNode(t)
	n.status = api.Status{StalenessKnown: true, Staleness: time.Hour}
	for path, want := range map[string]string{"health/service/web": "close", "nonsense": ""} {
		if w := n.send("GET " + path); w.Header().Get("Connection") != want {
			t.Errorf("%s: %d with Connection %q, want %q", path, w.Code, w.Header().Get("Connection"), want)
		}
	}
}

func TestFilters(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(registerWeb, 200)
		n.grant("b", "web", 81)
		for text, count := range map[string]int{
			`"prod" in Service.Tags`:                                                              2,
			`Service.Meta.zone == x`:                                                              1,
			`Service.Meta.zone != x`:                                                              1,
			`Checks.Status == critical`:                                                           1,
			`not Checks.Status == critical`:                                                       1,
			`Checks.Status != critical`:                                                           2, // serfHealth is not
			`Checks.CheckID == serfHealth and Checks.ServiceName == web`:                          2,
			`Checks.Status == critical and Checks.Status == passing`:                              1,
			`Service.Meta.nothing not matches a`:                                                  2,
			`not Service.TaggedAddresses.lan.Port == 1`:                                           2,
			`Service.TaggedAddresses.lan.Port != 1 and zone in Service.Meta`:                      1,
			`Service.Meta is not empty and Service.Meta.zone is not empty`:                        1,
			`Service.Connect.Native == false and Service.Weights.Passing == 1`:                    2,
			`"/Service/Tags/0" == prod and Service.Tags.1 != prod and Service.ID not contains b`:  1,
			`any Service.Meta as k, v { k == zone and v == x }`:                                   1,
			`Service.Tags is not nil and (any Service.Meta as k { k == zone })`:                   1,
			`any Service.Tags as i, _ { i == 0 }`:                                                 2,
			`all Checks as c { c.Status == passing }`:                                             1,
			`Service.TaggedAddresses.lan.Port == 1`:                                               0,
			`(not (Service.Port == 80 or (Service.ID matches "^z" and Service.Tags contains x)))`: 1,
		} {
			n.wantInstances("web?filter="+url.QueryEscape(text), count)
		}
		n.want("GET catalog/services?filter=ServicePort==81", 200, `{"web":["prod"]}`)
		for _, text := range []string{
			`==`, `Nope == 1`, `Service.Port == x`, `Service.Port is empty`, `Service.ID matches "("`, `Service.ID matches "(a?){999}"`,
			`any Checks as c { Service.Port == 1 }`, `any Service.ID as c { c == 1 }`, `Service.Tags == a`, `Service.Tags.x == a`,
			`any Checks as c { any c.ServiceTags as t { t == x } }`, strings.Repeat("(", 50), strings.Repeat("x", 3000),
		} {
			n.want("GET health/service/web?filter="+url.QueryEscape(text), 400)
		}
	})
}

func TestBadInputIsRefusedInPlainText(t *testing.T) {
	n := newTestNode(t)
	n.want(registerWeb, 200)
	n.want("GET catalog/services?near=x&unknown&ns=default&dc=dc1&pretty", 200, "{\n")
	n.want("GET catalog/services?index=-1", 400, "Invalid index")
	n.want("GET catalog/services?wait=5", 400, "Invalid wait time")
	n.want("GET catalog/services?stale&consistent", 400)
	n.want("GET catalog/services?ns=other", 400)
	n.want("GET status/leader?dc=other", 500, "No path to datacenter")
	n.want("GET health/service/web?passing=maybe&index=9999", 400, "Invalid value for ?passing")
	n.want("GET health/service/", 400, "Missing")
	n.want("GET health/service/%00%ff", 200, "[]")
	n.want("GET connect/intentions", 404)
	n.want("POST catalog/services", 405)
	n.want("PUT kv/x", 501)
	n.want("PUT agent/check/pass/x", 404, `Unknown check ID "x"`)
	n.want("PUT agent/service/deregister/x", 404, `Unknown service ID "x"`)
	n.want("PUT session/renew/x", 404)
	n.want(`PUT session/create {"TTL":"1s"}`, 400, "Invalid Session TTL")
	n.want(`PUT agent/check/update/service:a {"Status":"fine"}`, 400)
	n.want(`PUT agent/check/register {"Name":"_node_maintenance","TTL":"1s"}`, 400, "reserved")
	n.grant("dot", ".", 80)
	n.want(register+`{"Name":".."}`, 400, "URL")
	n.want(register+`{"Name":"b","ID":"a//b"}`, 400, "URL")
	n.want(register+`{`, 400, "Request decode failed")
	n.want(register+`{}`, 400, "Missing service name")
	n.want(register+`{"Name":"b","Port":70000}`, 400)
	n.want(register+`{"Name":"b","Check":1}`, 400, "serviceDefinition.Check of type consul.checkDefinition")
	n.want(register+`{"Name":"b","Address":"0.0.0.0"}`, 400)
	n.want(register+`{"Name":"b","Check":{"HTTP":"/"}}`, 400, "does not probe")
	n.want(register+`{"Name":"b","Check":{"TTL":"1ms"}}`, 400, "TTL must be")
	n.want(register+`{"Name":"b","Check":{"TTL":"1s","CheckID":"service:a"}}`, 400, "unique")
	n.want(register+strings.Repeat(" ", catalog.MaxRecordBytes), 413)
	n.apply(&registry.SetQuotas{Quotas: policy.Quotas{Leases: 1}})
	n.want(register+`{"Name":"b"}`, 429, "quota")

	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/v1/agent/service/deregister/a", nil)
	r.Header.Set("Sec-Fetch-Site", "cross-site")
	if n.ServeHTTP(w, r); w.Code != 405 {
		t.Errorf("a browser's GET got %d", w.Code)
	}
	n.want("GET catalog/services", 200, `{"web":["prod"]}`)
}

// Whatever is registered can be read with any filter, and leaves the upkeep nothing to change.
func FuzzRegistration(f *testing.F) {
	for _, filter := range []string{
		"Checks.Status == passing", `not Checks.Status == critical or "a" in Service.Meta`, `any Service.Meta as k, v { k matches "a" and v is empty }`,
		`all Checks as c { c.ServiceTags.0 != a }`, `"/Service/TaggedAddresses/lan/Port" == 1 and Service.Connect is not nil`,
	} {
		f.Add(strings.TrimPrefix(registerWeb, register), filter)
	}
	f.Add(`{"Name":"web","ID":"a b","Checks":[{"TTL":2000000000},{"TTL":"1s","DeregisterCriticalServiceAfter":"1s"}]}`, `"/" in Node`)
	f.Fuzz(func(t *testing.T, body, filter string) {
		n := newTestNode(t)
		if w := n.send(register + body); w.Code >= 500 {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		n.want("GET health/state/any", 200)
		for _, path := range []string{"health/service/web", "health/state/any", "catalog/services", "agent/services"} {
			if w := n.send("GET " + path + "?filter=" + url.QueryEscape(filter)); w.Code != 200 && w.Code != 400 {
				t.Errorf("%s: %d %s", path, w.Code, w.Body)
			}
		}
		before := n.Replica.Index()
		if err := n.settleRecords(t.Context(), n.mirror.takeMarked()); err != nil || n.Replica.Index() != before {
			t.Fatalf("the upkeep changed a new registration: %v", err)
		}
	})
}
