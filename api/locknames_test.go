package api_test

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// freeLockName has a space, which a query also has for an unescaped plus, and begins like a host name with a domain.
const freeLockName = "db1.orders/10 42"

var freeLockKey = lockname.Key(freeLockName)

func (n *node) contendByName(name, suffix string) {
	spec := lease.Spec{Meta: []lease.Pair{{Key: lockname.MetaKey, Value: name}}}
	n.do(&registry.Contend{Grant: registry.Grant{NS: "default", ID: freeLockKey + ":" + suffix, TTL: 60_000, Spec: spec}, Limit: 1})
}

// expectFreeLock declares a lock that nobody takes, and waits for its incident.
func expectFreeLock(g *guardedServer) wire.Expectation {
	body := fmt.Sprintf(`{"expectations":[{"subject":{"kind":"lock","name":%q},"grace_ms":1000}]}`, freeLockName)
	x := into[wire.Declared](g.do("POST", wire.PathExpectations, body).is(200)).Expectations[0]

	g.node.evaluate()
	g.node.pass(2 * time.Minute)
	g.node.evaluate()
	return x
}

func TestLocksAreListedAndFoundByName(t *testing.T) {
	s := newStage(t, registry.Retention{})
	byName, byKey := wire.PathLocks+"/"+url.PathEscape(freeLockName), wire.PathLocks+"/"+freeLockKey
	if free := into[wire.Lock](s.client.do("GET", byName, "").is(200)); free.Name != freeLockKey || free.LockName != freeLockName {
		t.Errorf("the free lock is %+v", free)
	}

	s.contendByName(freeLockName, "a")
	s.contendIn("default", "plain:a")
	if held := into[wire.Lock](s.client.do("GET", byKey, "").is(200)); held.Name != freeLockKey || held.LockName != freeLockName {
		t.Errorf("the held lock is %+v", held)
	}
	list := into[wire.LocksPage](s.client.do("GET", wire.PathLocks, "").is(200)).Locks
	if list[0].Name != freeLockKey || list[0].LockName != freeLockName || list[1].LockName != "" {
		t.Errorf("the list is %+v", list)
	}

	s.contendByName("another/name", "b")
	query := "q=" + url.QueryEscape(freeLockName)
	s.wantMatches(query, fmt.Sprintf("lock:%[1]s! id:%[1]s:a of 2", freeLockKey))
	s.wantMatches("q=another", "of 0")
	for _, m := range into[wire.Matches](s.client.do("GET", "/v1/search?"+query, "").is(200)).Matches {
		if m.LockName != freeLockName {
			t.Errorf("found %+v", m)
		}
	}
}

func TestSearchFindsMachinesAndSkipsFlags(t *testing.T) {
	s := newStage(t, registry.Retention{})
	s.start("db1-exporter", lease.Spec{})
	s.start("agent:db1", lease.Spec{Service: "rollcall-agent"})
	s.start("member", lease.Spec{Service: "lobby", Owner: "ann"})
	s.start("typed", lease.Spec{Service: "lobby", Owner: "ann", Tags: []string{"flag:typing"}})
	s.put("typed", "left")

	s.wantMatches("q=db1", "id:agent:db1! id:db1-exporter of 2")
	s.wantMatches("q=ann", "owner:member! of 1")
	s.wantMatches("q=typed", "id:typed! of 1")
	s.wantMatches("q=flag:typ", "tag:typed of 1")
	if m := into[wire.Matches](s.client.do("GET", "/v1/search?q=db1", "").is(200)).Matches[0]; m.Machine != "db1" {
		t.Errorf("found %+v", m)
	}
}

func TestExpectedLockKeepsItsName(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		x := expectFreeLock(g)
		if x.Subject.Name != freeLockKey || x.LockName != freeLockName {
			t.Errorf("declared %+v", x)
		}
		for _, name := range []string{freeLockName, freeLockKey} {
			if list := g.incidents("?subject=" + url.QueryEscape(name)).Incidents; len(list) != 1 || list[0].Thing.Name != freeLockName {
				t.Errorf("the incidents of %s are %+v", name, list)
			}
		}

		byKey := fmt.Sprintf(`{"expectations":[{"subject":{"kind":"lock","name":%q},"grace_ms":1000}]}`, freeLockKey)
		for _, body := range []string{byKey, string(g.do("GET", wire.PathExpectations, "").is(200).body)} {
			if again := into[wire.Declared](g.do("POST", wire.PathExpectations, body).is(200)); again.Changed != 0 || again.Expectations[0] != x {
				t.Errorf("%s declared %+v", body, again)
			}
		}

		g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"lock","name":"a"},"lock_name":"b/c"}]}`).invalid("expectations[0].lock_name")
		g.do("DELETE", "/v1/expectations?kind=lock&name="+url.QueryEscape(freeLockName), "").is(200)

		g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"lock","name":"a+b"}}]}`).is(200)
		g.do("DELETE", "/v1/expectations?kind=lock&name=a+b", "").is(200)
	})
}

func TestSilenceTakesTheNameOfALock(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		expectFreeLock(g)
		g.node.kill("default", "agent:db1", "rollcall-agent")

		silence := func(name string) {
			g.do("POST", wire.PathSilences, fmt.Sprintf(`{"name":%q,"for_ms":3600000}`, name)).is(200)
		}
		silence(freeLockKey)
		silence(freeLockName)
		if list := into[wire.Silences](g.do("GET", wire.PathSilences, "").is(200)).Silences; len(list) != 1 || list[0].Name != freeLockName {
			t.Errorf("got %+v, want one silence with the name of the lock", list)
		}

		g.node.evaluate()
		if !g.incidents("?subject=" + freeLockKey).Incidents[0].Silenced {
			t.Error("the lock is not silenced")
		}
		if g.incidents("?subject=db1").Incidents[0].Silenced {
			t.Error("the machine db1 is silenced too")
		}

		for set, ended := range map[string]string{freeLockName: freeLockKey, freeLockKey: url.QueryEscape(freeLockName), "a+b": "a+b"} {
			silence(set)
			g.do("DELETE", "/v1/silences?name="+ended, "").is(200)
			g.do("DELETE", "/v1/silences?name="+ended, "").refuses(wire.CodeNotFound)
		}
	})
}
