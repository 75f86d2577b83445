package api_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lock"
)

// newLockServer returns a server without sockets, whose cluster knows locks.
func newLockServer(t *testing.T) (*node, *client) {
	n := newNode()
	_, c := servePipes(t, api.Config{Node: n})
	return n, c
}

func turnPath(g wire.Grant, waitMS int) string {
	return fmt.Sprintf("/v1/leases/%s/lock?epoch=%d&wait_ms=%d", g.ID, g.Epoch, waitMS)
}

// poll sends a long poll, and returns when the node has blocked on it.
func (c *client) poll(path string) <-chan *reply {
	done := make(chan *reply, 1)
	go func() { done <- c.do("GET", path, "") }()
	synctest.Wait()
	return done
}

func TestLockIsReadByItsName(t *testing.T) {
	_, c := newLockServer(t)
	const key = "orders_42_~deb1b46a6c732a97"
	c.register(key+":a", `{"lock":"`+key+`"}`)
	if lock := into[wire.Lock](c.do("GET", "/v1/locks/orders%2F42%20%C3%A9", "").is(200)); lock.Name != key || len(lock.Holders) != 1 {
		t.Errorf("%+v", lock)
	}
	c.do("GET", "/v1/locks/a%0Ab", "").is(400)
}

func TestContenderIsMarkedAlsoInItsEndRecord(t *testing.T) {
	_, c := newLockServer(t)

	for id, body := range map[string]string{"job:a": `{"lock":"job"}`, "job:b": `{}`} {
		grant, want := c.register(id, body), body != `{}`
		live := into[wire.Lease](c.do("GET", "/v1/leases/"+id, "").is(200))
		c.do("DELETE", fmt.Sprintf("/v1/leases/%s?epoch=%d", id, grant.Epoch), "").is(200)

		gone := into[wire.Gone](c.do("GET", "/v1/leases/"+id, ""))
		if live.Contends != want || gone.Certificate.Contends != want {
			t.Errorf("%+v ended as %+v", live, gone.Certificate)
		}
	}
}

func TestLockIsHandedToTheNextWaiterAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := newLockServer(t)
		first := c.register("job:a", `{"lock":"job","address":"10.0.0.1"}`)
		second := into[wire.Grant](c.do("POST", "/v1/leases", `{"lock":"job"}`).is(201))
		third := c.register("job:c", `{"lock":"job"}`)
		if first.LockState != "held" || second.LockState != "waiting" || !strings.HasPrefix(second.ID, "job:") {
			t.Fatalf("granted %+v and %+v", first, second)
		}
		lock := into[wire.Lock](c.do("GET", "/v1/locks/job?limit=1", "").is(200))
		if lock.Holders[0].Address != "10.0.0.1" || len(lock.Waiters) != 1 || lock.Waiters[0].ID != second.ID || lock.Waiting != 2 {
			t.Fatalf("lock %+v", lock)
		}
		next, later := c.poll(turnPath(second, 60_000)), c.poll(turnPath(third, 1000))
		change := c.poll(fmt.Sprintf("/v1/locks/job?wait_ms=60000&version=%d", lock.Version))
		if len(next)+len(later)+len(change) > 0 || len(n.seen) > 0 {
			t.Fatalf("a poll did not wait, or cost an entry: %v", n.seen)
		}
		began := time.Now()
		c.do("DELETE", fmt.Sprintf("/v1/leases/job:a?epoch=%d", first.Epoch), "").is(200)
		turn, lock := into[wire.Turn]((<-next).is(200)), into[wire.Lock]((<-change).is(200))
		if turn.LockState != "held" || lock.Holders[0].ID != second.ID || time.Since(began) > 0 {
			t.Errorf("after %v: %+v, %+v", time.Since(began), turn, lock)
		}
		if turn := into[wire.Turn]((<-later).is(200)); turn.LockState != "waiting" || time.Since(began) != time.Second {
			t.Errorf("after %v: %+v", time.Since(began), turn)
		}
	})
}

func TestEvictionBlocksTheLockAndEndsAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := newLockServer(t)
		c.register("job:a", `{"lock":"job"}`)
		waiter := c.register("job:b", `{"lock":"job"}`)
		try := func() *reply { return c.do("PUT", "/v1/leases/job:c", `{"lock":"job","lock_try":true}`) }
		if p := try().refuses(wire.CodeIDTaken); p.Holder == nil || !strings.Contains(p.Detail, `held by "job:a"`) {
			t.Errorf("%+v", p)
		}
		waiting := c.poll(turnPath(waiter, 60_000))
		c.do("DELETE", "/v1/leases/job:b?evict=true", "").is(200)
		(<-waiting).refuses(wire.CodeLeaseEnded)

		c.do("DELETE", "/v1/leases/job:a?evict=true", "").is(200)
		if p := try().refuses(wire.CodeIDTaken); !strings.Contains(p.Detail, "blocked") || p.Holder.ExpiresInMS != 10_100 {
			t.Errorf("%+v", p)
		}
		if lock := into[wire.Lock](c.do("GET", "/v1/locks/job", "").is(200)); len(lock.Blocked) != 1 || lock.Blocked[0].EndsInMS != 10_100 {
			t.Errorf("%+v", lock)
		}
		n.pass(10_100 * time.Millisecond)
		try().is(201)
	})
}

func TestTurnIsNotToldFromAStaleReplica(t *testing.T) {
	n, c := newLockServer(t)
	holder := c.register("job:a", `{"lock":"job"}`)
	n.await = api.ErrNoLeader
	c.do("GET", turnPath(holder, 0), "").refuses(wire.CodeNoLeader)

	next := &registry.Contend{Grant: registry.Grant{NS: "default", ID: "job:b", TTL: 500}}
	n.await, n.unapplied = nil, []registry.Command{&registry.Evict{NS: "default", ID: "job:a"}}
	c.do("GET", turnPath(holder, 0), "").refuses(wire.CodeLeaseEnded)
	n.unapplied = []registry.Command{next}
	c.do("GET", turnPath(wire.Grant{ID: "job:b", Epoch: n.Revision() + 1}, 0), "").is(200)
}

func TestLocksAreListedInPages(t *testing.T) {
	_, c := newLockServer(t)
	for _, id := range []string{"b:1", "a:b:1", "b:2", "b:3", "c:1"} {
		c.register(id, fmt.Sprintf(`{"lock":%q,"lock_limit":2}`, lock.Name(id)))
	}
	c.do("PUT", "/v1/leases/a:1?ns=other", `{"lock":"a"}`).is(201)
	page := into[wire.LocksPage](c.do("GET", "/v1/locks?limit=2", "").is(200))
	rest := into[wire.LocksPage](c.do("GET", "/v1/locks?limit=2&cursor="+page.NextCursor, "").is(200))
	if got := fmt.Sprint(page.Locks, rest.Locks, rest.NextCursor); got != "[{a:b  [a:b:1] 0 0} {b  [b:1 b:2] 1 0}] [{c  [c:1] 0 0}]" {
		t.Error(got)
	}
	if free := into[wire.Lock](c.do("GET", "/v1/locks/unused", "").is(200)); free.Version != 0 || len(free.Holders) != 0 {
		t.Errorf("%+v", free)
	}
}

func TestInvalidLockRequestsNameTheField(t *testing.T) {
	_, c := newLockServer(t)
	for body, field := range map[string]string{
		`{"lock":"other"}`: "lock", `{"lock":""}`: "lock", `{"lock_try":true}`: "lock", `{"lock_limit":2}`: "lock",
		`{"lock":"job","service":"web"}`: "service",
		`{"lock":"job","lock_limit":0}`:  "lock_limit", `{"lock":"job","lock_limit":1001}`: "lock_limit", `{"lock":"job","lock_try":1}`: "lock_try",
	} {
		c.do("PUT", "/v1/leases/job:a", body).invalid(field)
	}
	longest := strings.Repeat("x", wire.MaxLockName)
	c.do("POST", "/v1/leases", `{"lock":"`+longest+`"}`).is(201)
	c.do("POST", "/v1/leases", `{"lock":"x`+longest+`"}`).invalid("lock")
	c.do("GET", turnPath(c.register("job:plain", ""), 0), "").invalid("id")
	c.do("GET", "/v1/leases/job:plain/lock", "").invalid("epoch")
	c.do("PUT", "/v1/leases/job:plain", `{"lock":"job"}`).refuses(wire.CodeIDTaken)
}
