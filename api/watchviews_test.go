package api_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// watchedEvent has the members of all events of a watch.
type watchedEvent struct {
	Revision     uint64
	Type, ID     string
	Leases       json.RawMessage
	Owners       json.RawMessage
	Snapshot     bool
	More         bool
	LeavesFilter bool `json:"leaves_filter"`
}

// String describes an event in a few words.
func (e watchedEvent) String() string {
	words := []string{e.Type}
	var leases []wire.Lease
	var owners []wire.Presence
	switch {
	case e.Type == wire.EventCount:
		words = append(words, string(e.Leases), string(e.Owners))
	case json.Unmarshal(e.Leases, &leases) == nil:
		for _, l := range leases {
			words = append(words, l.ID)
		}
	case json.Unmarshal(e.Owners, &owners) == nil:
		if e.Snapshot {
			words = append(words, "snapshot")
		}
		for _, p := range owners {
			words = append(words, p.Owner+map[[2]bool]string{{true, false}: ":online", {false, true}: ":seen", {false, false}: ":unknown"}[[2]bool{p.Online, p.LastSeen != 0}])
		}
	case e.LeavesFilter:
		words = append(words, e.ID, "leaves")
	default:
		words = append(words, e.ID)
	}
	return strings.Join(words, " ")
}

// watchReader returns the next event of a watch.
type watchReader func() watchedEvent

func (next watchReader) expect(t *testing.T, want ...string) (last watchedEvent) {
	t.Helper()
	for _, one := range want {
		if last = next(); last.String() != one {
			t.Fatalf("got %q, want %q", last, one)
		}
	}
	return last
}

func convert[T any](t testing.TB, from any) (to T) {
	t.Helper()
	data, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(data, &to)
	}
	if err != nil {
		t.Fatal(err)
	}
	return to
}

func posting(members object) option {
	return func(r *http.Request) {
		data, _ := json.Marshal(members)
		r.Method, r.Body, r.ContentLength = http.MethodPost, io.NopCloser(bytes.NewReader(data)), int64(len(data))
		r.Header.Set("Content-Type", wire.TypeJSON)
	}
}

func (f *feed) reader() watchReader {
	return func() watchedEvent {
		e, ok := f.next()
		v := convert[watchedEvent](f.t, json.RawMessage(e.data))
		if !ok || e.name != v.Type || !v.More && e.id != fmt.Sprint(v.Revision) {
			f.t.Fatalf("got %+v", e)
		}
		return v
	}
}

// pollReader reads a watch by long polls. The first one is sent at once.
func pollReader(c *client, members object, options ...option) watchReader {
	members = convert[object](c.t, members)
	var events []watchedEvent
	poll := func() {
		body, _ := json.Marshal(members)
		r := c.do("POST", wire.PathWatch, string(body), options...).is(200)
		var page any = json.RawMessage(r.body)
		if len(options) > 0 {
			page, _ = decodeCBOR(bytes.NewReader(r.body), nil, nil, nil)
		}
		got := convert[struct {
			Events []watchedEvent
			Next   uint64
		}](c.t, page)
		events, members["after"] = got.Events, got.Next
	}
	poll()
	return func() (e watchedEvent) {
		if len(events) == 0 {
			poll()
		}
		e, events = events[0], events[1:]
		return e
	}
}

func sessionReader(s *testSession, members object) watchReader {
	s.request(wire.OpWatch, members).ok(s.t)
	return func() watchedEvent { return convert[watchedEvent](s.t, s.nextPushed(wire.OpEvent)["event"]) }
}

// onAllTransports runs a test with each way to open a watch.
func onAllTransports(t *testing.T, test func(t *testing.T, n *node, open func(object) watchReader)) {
	for name, open := range map[string]func(*client, object) watchReader{
		"stream":       func(c *client, m object) watchReader { return c.watch("", posting(m)).reader() },
		"poll":         func(c *client, m object) watchReader { return pollReader(c, m) },
		"CBOR poll":    func(c *client, m object) watchReader { return pollReader(c, m, header("Accept", wire.TypeCBOR)) },
		"session":      func(c *client, m object) watchReader { return sessionReader(c.openJSONSession(), m) },
		"CBOR session": func(c *client, m object) watchReader { return sessionReader(c.openSession(wire.SessionCBOR), m) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newOwnersNode()
			c := serve(t, api.Config{Node: n})
			test(t, n, func(m object) watchReader { return open(c, m) })
		})
	}
}

func newOwnersNode() *node {
	n := newNode()
	return n
}

// grantOwned registers a lease in the default namespace, and returns its epoch.
func (n *node) grantOwned(id, owner, service string) uint64 {
	return n.do(&registry.Grant{NS: "default", ID: id, TTL: 600_000, Spec: lease.Spec{Owner: owner, Service: service}}).Revision
}

func (n *node) leaveOwned(id string, epoch uint64) {
	n.do(&registry.Leave{NS: "default", ID: id, Epoch: epoch})
}

func TestWatchListsIDs(t *testing.T) {
	onAllTransports(t, func(t *testing.T, n *node, open func(object) watchReader) {
		n.grantOwned("a", "", "web")
		n.grantOwned("ab", "", "web")
		n.grantOwned("b", "", "db")
		ids := []string{"c", "b", "a", "a"}
		for i := range wire.MaxNames - 4 {
			ids = append(ids, fmt.Sprint("absent-", i))
		}
		all, web := open(object{"id": ids}), open(object{"id": ids, "service": "web"})
		n.grantOwned("ab", "", "web")
		n.grantOwned("a", "", "db")
		n.grantOwned("c", "", "web")
		all.expect(t, "snapshot a b", "replaced a", "registered c")
		web.expect(t, "snapshot a", "replaced a leaves", "registered c")
	})
}

func TestWatchListsOwners(t *testing.T) {
	onAllTransports(t, func(t *testing.T, n *node, open func(object) watchReader) {
		n.grantOwned("z", "ann", "")
		n.grantOwned("y", "bob", "lobby")
		n.grantOwned("x", "eve", "lobby")
		owners := []string{"bob", "ann", "cy"}
		all, lobby := open(object{"owner": owners}), open(object{"owner": owners, "service": "lobby"})
		n.grantOwned("w", "eve", "lobby")
		n.grantOwned("v", "cy", "")
		n.grantOwned("y", "eve", "lobby")
		all.expect(t, "snapshot z y", "registered v", "replaced y leaves")
		lobby.expect(t, "snapshot y", "replaced y leaves")
	})
}

// The client reads slowly, so the later parts are read after leases have come and gone.
func TestSnapshotOfOwnersIsOfOneRevision(t *testing.T) {
	n := newOwnersNode()
	_, c := servePipes(t, api.Config{Node: n})
	var want, got []string
	for _, of := range []struct {
		owner  string
		leases int
	}{{"ann", 1000}, {"bob", 700}, {"cy", 700}, {"dee", 1}} {
		for i := range of.leases {
			want = append(want, fmt.Sprintf("%c%04d", 'z'+'a'-of.owner[0], i))
			n.grantOwned(want[len(want)-1], of.owner, "")
		}
	}
	f := c.watch("?owner=ann,bob&owner=cy,dee,eve")
	n.grantOwned("w0000", "other", "")
	n.grantOwned("late", "eve", "")
	for more := true; more; {
		part := f.snapshot()
		if more = part.More; len(part.Leases) > wire.MaxLimit {
			t.Errorf("a part has %d leases", len(part.Leases))
		}
		for _, l := range part.Leases {
			got = append(got, l.ID)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the snapshot has %d leases up to %s, want %d", len(got), got[len(got)-1], len(want))
	}
	f.reader().expect(t, "replaced w0000 leaves", "registered late")
}

func TestViewOwners(t *testing.T) {
	onAllTransports(t, func(t *testing.T, n *node, open func(object) watchReader) {
		phone := n.grantOwned("phone", "ann", "")
		both := open(object{"view": "owners", "owner": []string{"bob+1@example.org", "ann"}})
		ann := open(object{"view": "owners", "owner": "ann"})
		begin := both.expect(t, "owners snapshot ann:online bob+1@example.org:unknown")
		n.grantOwned("laptop", "ann", "")
		n.leaveOwned("phone", phone)
		n.grantOwned("other", "eve", "")
		n.grantOwned("laptop", "bob+1@example.org", "")
		n.grantOwned("phone", "ann", "")
		both.expect(t, "owners ann:seen bob+1@example.org:online", "owners ann:online")
		ann.expect(t, "owners snapshot ann:online", "owners ann:seen", "owners ann:online")
		open(object{"view": "owners", "owner": "bob+1@example.org", "after": begin.Revision}).expect(t, "owners bob+1@example.org:online")
	})
}

func TestViewCount(t *testing.T) {
	onAllTransports(t, func(t *testing.T, n *node, open func(object) watchReader) {
		n.grantOwned("a", "ann", "lobby")
		n.grantOwned("b", "bob", "")
		lobby, all := open(object{"view": "count", "service": "lobby"}), open(object{"view": "count"})
		n.grantOwned("c", "ann", "lobby")
		lobby.expect(t, "count 1 1", "count 2 1")
		all.expect(t, "count 2 2", "count 3 2")
	})
}

func TestCountsAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newOwnersNode()
		_, c := servePipes(t, api.Config{Node: n})
		first := c.watch("?view=count&service=lobby", posting(object{})).reader()
		first.expect(t, "count 0 0")
		time.Sleep(time.Millisecond)
		for i := range 100 {
			n.grantOwned(fmt.Sprint("m", i), "ann", "lobby")
			if time.Sleep(10 * time.Millisecond); i%25 == 24 {
				first.expect(t, fmt.Sprintf("count %d 1", i+1))
			}
		}

		// A viewer that starts between two samples gets the final state, although the samples agree.
		brief := n.grantOwned("brief", "bob", "lobby")
		second := c.watch("?view=count&service=lobby", posting(object{}), header("Last-Event-ID", "1")).reader()
		n.leaveOwned("brief", brief)
		second.expect(t, "count 101 2", "count 100 1")
		n.grantOwned("elsewhere", "bob", "")
		if e := first.expect(t, "bookmark "); e.Revision != n.Revision() {
			t.Errorf("bookmark at %d of %d", e.Revision, n.Revision())
		}
	})
}

func TestLongPollWaitsForAnotherCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newOwnersNode()
		_, c := servePipes(t, api.Config{Node: n})
		after := n.grantOwned("a", "ann", "lobby")
		n.grantOwned("elsewhere", "bob", "")
		check := func(waitMS, events int, took time.Duration, next uint64) {
			t.Helper()
			start := time.Now()
			r := c.do("POST", fmt.Sprintf("/v1/watch?view=count&service=lobby&after=%d&wait_ms=%d", after, waitMS), "").is(200)
			page := convert[struct {
				Events []any
				Next   uint64
			}](t, json.RawMessage(r.body))
			if len(page.Events) != events || time.Since(start) != took || page.Next != next {
				t.Errorf("%s after %v, want %d events after %v up to %d", r.body, time.Since(start), events, took, next)
			}
		}
		check(2000, 0, 2*time.Second, n.Revision())
		synctest.Wait() // a sample is due at the instant when that poll ends
		n.grantOwned("b", "bob", "lobby")
		check(2000, 1, 250*time.Millisecond, n.Revision())
		check(100, 1, 0, n.Revision())
	})
}

func TestWatchRefusesBadListsAndViews(t *testing.T) {
	_, c := newServer(t)
	s := c.openJSONSession()
	tooMany := make([]string, wire.MaxNames+1)
	for i := range tooMany {
		tooMany[i] = fmt.Sprint(i)
	}
	for _, test := range []struct {
		field   string
		members object
	}{
		{"id", object{"id": tooMany}},
		{"id", object{"id": []string{}}},
		{"id", object{"id": []any{"a", 1}}},
		{"id", object{"id": []string{"a", "b/c"}}},
		{"owner", object{"owner": ""}},
		{"owner", object{"owner": 1}},
		{"owner", object{"owner": "ann", "id": "a"}},
		{"owner", object{"view": "owners"}},
		{"view", object{"view": "owners", "owner": "ann", "service": "lobby"}},
		{"view", object{"view": "count", "tag": "a"}},
		{"view", object{"view": "count", "owner": "ann"}},
		{"view", object{"view": "crowd"}},
		{"service", object{"service": []string{"a"}}},
		{"owners", object{"owners": []string{"ann"}}},
	} {
		s.request(wire.OpWatch, test.members).refused(t, wire.CodeInvalidRequest, test.field)
		body, _ := json.Marshal(test.members)
		c.do("POST", wire.PathWatch, string(body)).invalid(test.field)
	}
	c.do("GET", "/v1/watch?view=count", "").invalid("view")
	c.do("GET", "/v1/watch?id=a,,b", "").invalid("id")
	c.do("POST", "/v1/watch?ns=a", `{"ns":"b"}`).invalid("ns")
}

func TestPostedWatchIsAuthorizedForTheNamespaceInItsBody(t *testing.T) {
	testGuarded(t, api.Config{}, func(_ *testing.T, g *guardedServer) {
		token := showing(g.addTenant("n1"))
		g.do("POST", wire.PathWatch, `{"ns":"n1","restart":false,"consistency":"leader"}`, token).is(200)
		g.do("POST", wire.PathWatch, `{"ns":"foreign"}`, token).refuses(wire.CodeForbidden)
	})
}

func TestTenantCannotTakeAllListedNames(t *testing.T) {
	testGuarded(t, api.Config{Limits: api.Limits{TenantShare: 1}}, func(t *testing.T, g *guardedServer) {
		ids := make([]string, wire.MaxNames)
		for i := range ids {
			ids[i] = fmt.Sprint(i)
		}
		s, list := g.dialSession(showing(g.addTenant())), object{"id": ids, "after": 0}
		for range 83 { // 1 % of 8,388,608 names
			s.request(wire.OpWatch, list).ok(t)
		}
		s.request(wire.OpWatch, list).refused(t, wire.CodeQuotaExceeded, "")
		s.request(wire.OpUnwatch, object{"watch": 1}).ok(t)
		s.request(wire.OpWatch, list).ok(t)
	})
}

// TestFollowersAreSmall checks the memory of a session with a device that watches three rooms and
// follows 300 owners, each of which has 100 followers. It includes the client's bare connection.
func TestFollowersAreSmall(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector takes memory of its own")
	}
	const sessions, people, most = 100, 300, 36 << 10
	c := serve(t, api.Config{Node: newOwnersNode()})
	person := func(i int) string { return fmt.Sprintf("person-%d@example.org", i%people) }
	open := func(i int) {
		dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}}
		ws, _, err := dialer.Dial("ws"+strings.TrimPrefix(c.base, "http")+wire.PathSession, nil)
		if err != nil {
			t.Fatal(err)
		}
		conn := ws.NetConn() // without the buffers of ws
		t.Cleanup(func() { conn.Close() })
		s, friends := &testSession{t: t, ws: ws}, make([]string, 300)
		for j := range friends {
			friends[j] = person(3*i + j)
		}
		s.request(wire.OpRegister, object{"owner": person(i)}).ok(t)
		for room := range 3 {
			sessionReader(s, object{"service": fmt.Sprint("room", i/20, "-", room)})()
		}
		sessionReader(s, object{"view": "owners", "owner": friends})()
	}
	open(0)
	before := memoryInUse()
	for i := range sessions {
		open(i + 1)
	}
	each := (memoryInUse() - before) / sessions
	t.Logf("%d bytes each", each)
	if each > most {
		t.Errorf("a follower takes %d bytes, want at most %d", each, most)
	}
}
