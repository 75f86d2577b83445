package api_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/wire"
)

func newPresenceServer(t *testing.T) (*node, *client) {
	n, c := newServer(t)
	return n, c
}

func parentMember(g wire.Grant) string {
	return fmt.Sprintf(`"parent":{"id":%q,"epoch":%d}`, g.ID, g.Epoch)
}

func TestOwnerWithADeviceAndARoom(t *testing.T) {
	n, c := newPresenceServer(t)
	const ann = "ann+chat@example.org"
	events := c.watch("?after=0")
	phone := c.register("phone", `{"owner":"`+ann+`","address":"10.0.0.1","tags":["ios"],"meta":{"app":"2"}}`)
	member := c.register("phone.1", `{"service":"lobby",`+parentMember(phone)+`}`)
	if first, joined := events.event("registered"), events.event("registered"); !first.OwnerFirst || joined.OwnerFirst || joined.Owner != ann || member.TTLMS != phone.TTLMS {
		t.Errorf("%+v, then %+v", first, joined)
	}
	if owner := into[wire.Owner](c.do("GET", "/v1/owners/"+ann, "").is(200)); !owner.Online || len(owner.Devices) != 1 || owner.Devices[0].ID != "phone" {
		t.Errorf("%+v", owner)
	}
	for query, want := range map[string]int{"owner=" + url.QueryEscape(ann): 2, "parent=phone": 1, "owner=bob": 0, "parent=phone&at_revision=" + fmt.Sprint(phone.Revision): 0} {
		if page := into[wire.AlivePage](c.do("GET", "/v1/alive?"+query, "").is(200)); page.Count != want {
			t.Errorf("%s lists %+v", query, page)
		}
	}
	if page := into[wire.ServicesPage](c.do("GET", "/v1/services", "").is(200)); page.Services[0].Owners != 1 {
		t.Errorf("%+v", page)
	}
	n.advance(11 * time.Second)
	last, child := events.event("expired"), events.event("expired")
	if end := last.Certificate; !last.OwnerLast || end.Address != "10.0.0.1" || (*end.Tags)[0] != "ios" || (*end.Meta)["app"] != "2" || !child.Certificate.WithParent {
		t.Errorf("%+v, then %+v", end, child.Certificate)
	}
	found := into[wire.Found](c.do("POST", "/v1/lookup", `{"owners":["nobody","`+ann+`"],"ids":["phone"]}`).is(200))
	if found.Owners[0] != (wire.Presence{Owner: "nobody"}) || found.Owners[1] != (wire.Presence{Owner: ann, LastSeen: last.Certificate.LastRenewedAt}) || len(found.Leases) != 0 {
		t.Errorf("%+v", found)
	}
	if p := c.do("PUT", "/v1/leases/late", `{`+parentMember(phone)+`}`).refuses(wire.CodeLeaseEnded); p.Field != "parent" {
		t.Errorf("%+v", p)
	}
}

func TestBatchOfChildren(t *testing.T) {
	_, c := newPresenceServer(t)
	gateway := c.register("gateway", "")
	c.register("taken", "")
	body := `{` + parentMember(gateway) + `,"leases":[{"id":"a","owner":"ann"},{"id":"taken"},{"id":"b","ttl_ms":700}]}`
	send := func() wire.Registered {
		return into[wire.Registered](c.do("POST", "/v1/registrations", body, header("If-None-Match", "*"), header("Idempotency-Key", "k")).is(200))
	}
	first, again := send(), send()
	if l := first.Leases; first.Rejected != 1 || l[0].TTLMS != gateway.TTLMS || l[1].Code != wire.CodeIDTaken || l[2].TTLMS != 700 || fmt.Sprint(first) != fmt.Sprint(again) {
		t.Errorf("%+v, then %+v", first, again)
	}
	c.register("gateway", "")
	c.do("POST", "/v1/registrations", body).refuses(wire.CodeSuperseded)
	c.do("PUT", "/v1/leases/x", `{"parent":{"id":"nobody","epoch":1}}`).refuses(wire.CodeLeaseNotFound)
}

func TestInvalidPresenceRequests(t *testing.T) {
	_, c := newServer(t)
	g := c.register("p", "")
	child := c.register("child", `{`+parentMember(g)+`}`)
	for _, bad := range [][3]string{
		{"/v1/leases", `{"parent":"p"}`, "parent"},
		{"/v1/leases", `{"parent":{"id":"p"}}`, "parent.epoch"},
		{"/v1/leases", `{` + parentMember(child) + `}`, "parent"},
		{"/v1/leases", `{"lock":"job",` + parentMember(g) + `}`, "parent"},
		{"/v1/leases", `{"lock":"job","leave_on_close_ms":0}`, "leave_on_close_ms"},
		{"/v1/leases", `{"owner":"ann*"}`, "owner"},
		{"/v1/registrations", `{"leases":[]}`, "leases"},
		{"/v1/registrations", `{"leases":[` + strings.Repeat(`{},`, wire.MaxRegistrations) + `{}]}`, "leases"},
		{"/v1/registrations", `{"leases":[{"id":"a"},{"id":"a"}]}`, "leases[1].id"},
		{"/v1/registrations", `{"leases":[{"id":"a","lock":"job"}]}`, "leases[0].lock"},
		{"/v1/registrations", `{` + parentMember(g) + `,"leases":[{"id":"a"},{"id":"p"}]}`, "parent"},
		{"/v1/lookup", `{"ids":["a"],"owners":[` + strings.Repeat(`"a",`, wire.MaxNames-1) + `"a"]}`, "owners"},
	} {
		c.do("POST", bad[0], bad[1]).invalid(bad[2])
	}
	c.do("GET", "/v1/leases/a", "").is(404)
}

func TestMergeMeta(t *testing.T) {
	_, c := newPresenceServer(t)
	g := c.register("a", `{"meta":{"name":"Ann","mood":"ok","old":"1"}}`)
	merge := func(members string) *reply {
		return c.do("PATCH", "/v1/leases/a", fmt.Sprintf(`{"epoch":%d,"merge_meta":{%s}}`, g.Epoch, members))
	}
	if l := into[wire.Lease](merge(`"mood":"away","old":null,"new":""`).is(200)); fmt.Sprint(l.Meta) != "map[mood:away name:Ann new:]" {
		t.Errorf("meta %v", l.Meta)
	}
	many := `"k":""`
	for i := range wire.MaxMetaPairs - 3 {
		many += fmt.Sprintf(`,"k%d":""`, i)
	}
	merge(many).invalid("merge_meta")
	merge(`"a":1`).invalid("merge_meta")
}

func TestSessionRegistersListsAndLooksUp(t *testing.T) {
	_, c := newPresenceServer(t)
	s := c.openJSONSession()
	big := object{}
	for i := range wire.MaxMetaPairs {
		big[fmt.Sprint(i)] = strings.Repeat("x", wire.MaxMetaValue)
	}
	var leases []object
	for i := range 20 {
		leases = append(leases, object{"id": fmt.Sprint("d", i), "owner": "ann", "meta": big})
	}
	s.request("registrations", object{"leases": leases}).ok(t)
	first := s.request("list", object{"owner": "ann"}).ok(t)
	rest := s.request("list", object{"owner": "ann", "cursor": first["next_cursor"]}).ok(t)
	if first.number(t, "count")+rest.number(t, "count") != 20 || rest["next_cursor"] != nil {
		t.Errorf("pages of %v and %v", first["count"], rest["count"])
	}
	if found := s.request("lookup", object{"owners": []string{"ann"}}).ok(t); fmt.Sprint(found["owners"]) != "[map[online:true owner:ann]]" {
		t.Errorf("%v", found)
	}
	c.do("POST", "/v1/mailboxes/d7/messages", `{"body":1}`).is(201)
	if pushed := s.nextPushed("message"); pushed["to"] != "d7" {
		t.Errorf("%v", pushed)
	}
}

func TestLeaveOnClose(t *testing.T) {
	closeWith := func(code int) func(*testSession) {
		return func(s *testSession) {
			s.sendRaw(websocket.CloseMessage, string(websocket.FormatCloseMessage(code, "")))
			s.expectClose(code)
		}
	}
	for name, test := range map[string]struct {
		end              func(*testSession)
		renewedElsewhere time.Duration // after the close; negative: before it
		leaves           bool
	}{
		"normal close":     {end: closeWith(websocket.CloseNormalClosure), leaves: true},
		"closed tab":       {end: closeWith(websocket.CloseGoingAway), leaves: true},
		"failover":         {end: closeWith(4000)},
		"lost connection":  {end: func(s *testSession) { s.ws.Close() }},
		"reload":           {end: closeWith(websocket.CloseGoingAway), renewedElsewhere: time.Second},
		"moved on already": {end: closeWith(websocket.CloseNormalClosure), renewedElsewhere: -1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode()
				_, c := servePipes(t, api.Config{Node: n})
				g := c.register("tab", `{"leave_on_close_ms":2000}`)
				s := c.openJSONSession()
				s.register("plain")
				s.request("heartbeat", object{"id": "tab", "epoch": g.Epoch, "seq": 1}).ok(t)
				s.request("heartbeats", object{"beats": [][]uint64{{g.Epoch, 2}}}).ok(t)
				synctest.Wait()
				if test.renewedElsewhere < 0 {
					c.beat("tab", g.Epoch, 3).is(200)
				}
				test.end(s)
				if time.Sleep(time.Second); test.renewedElsewhere > 0 {
					c.beat("tab", g.Epoch, 3).is(200)
				}
				state := func(id string) string {
					synctest.Wait()
					return into[wire.Lease](c.do("GET", "/v1/leases/"+id, "").is(200)).State
				}
				if time.Sleep(time.Second - time.Millisecond); state("tab") != "alive" {
					t.Error("the lease ended within its grace period")
				}
				if time.Sleep(time.Millisecond); (state("tab") == "left") != test.leaves || state("plain") != "alive" {
					t.Errorf("the leases are %s and %s", state("tab"), state("plain"))
				}
			})
		})
	}
}

func TestPacedSnapshotsDoNotDelayTheLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const watches = 60 // their snapshots exceed the burst
		n := newNode()
		for i := range 900 {
			n.do(backendtest.Grant(i))
		}
		_, c := servePipes(t, api.Config{Node: n})
		s := c.openJSONSession()
		s.request("register", object{"id": "tab", "leave_on_close_ms": 0}).ok(t)
		frames := make(chan int)
		go func() {
			read := 0
			for _, _, err := s.ws.NextReader(); err == nil; _, _, err = s.ws.NextReader() {
				read++
			}
			frames <- read
		}()
		for rid := range watches {
			s.send(object{"op": "watch", "rid": rid})
		}
		synctest.Wait()
		s.sendRaw(websocket.CloseMessage, string(websocket.FormatCloseMessage(websocket.CloseGoingAway, "")))
		if <-frames >= 2*watches {
			t.Fatal("no snapshot had to wait")
		}
		synctest.Wait()
		if l := into[wire.Lease](c.do("GET", "/v1/leases/tab", "").is(200)); l.State != "left" {
			t.Errorf("the lease is %s", l.State)
		}
	})
}

// The client of a failed heartbeat retries the same seq, maybe after a proxy has closed its session.
func TestRetryOfAFailedHeartbeatPreventsTheLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		_, c := servePipes(t, api.Config{Node: n})
		s := c.openJSONSession()
		epoch := s.request("register", object{"id": "tab", "leave_on_close_ms": 2000}).ok(t).number(t, "epoch")
		failWith := func(err error) {
			n.Mu.Lock()
			defer n.Mu.Unlock()
			n.fail = err
		}
		failWith(api.ErrNoLeader)
		s.request("heartbeat", object{"id": "tab", "epoch": epoch, "seq": 1}).refused(t, wire.CodeNoLeader, "")
		failWith(nil)
		s.sendRaw(websocket.CloseMessage, string(websocket.FormatCloseMessage(websocket.CloseGoingAway, "")))
		s.expectClose(websocket.CloseGoingAway)
		c.beat("tab", epoch, 1).is(200)
		time.Sleep(3 * time.Second)
		c.beat("tab", epoch, 2).is(200)
	})
}

func TestLookupReturnsALeaseOnce(t *testing.T) {
	_, c := newPresenceServer(t)
	c.register("a", "")
	if found := into[wire.Found](c.do("POST", "/v1/lookup", `{"ids":["a","b","a"]}`).is(200)); len(found.Leases) != 1 {
		t.Errorf("%+v", found)
	}
}
