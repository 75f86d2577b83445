package api_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

func TestReadHeaders(t *testing.T) {
	n, c := newServer(t)
	c.register("a", "")
	for _, path := range []string{"/v1/leases/a", "/v1/leases/nobody", "/v1/alive", "/v1/services", "/v1/cluster", "/v1/alive?limit=x", "/v1/leases/%20"} {
		h := c.do("GET", path, "").Header
		if h.Get(wire.HeaderRevision) != "1" || h.Get(wire.HeaderLeader) != "n1" || h.Get(wire.HeaderStaleness) != "3" || h.Get(wire.HeaderConsistency) != "local" {
			t.Errorf("%s: %v", path, h)
		}
	}
	n.status = api.Status{}
	r := c.do("GET", "/v1/alive", "").is(200)
	if r.Header.Get(wire.HeaderStaleness) != strconv.Itoa(wire.Unknown) {
		t.Errorf("unknown staleness: %v", r.Header)
	}
	if leader, there := r.Header[wire.HeaderLeader]; !there || leader[0] != "" {
		t.Errorf("no leader: %v", r.Header)
	}
}

func TestConsistency(t *testing.T) {
	n, c := newServer(t)
	for _, level := range []string{"local", "leader", "linearizable"} {
		r := c.do("GET", "/v1/alive?consistency="+level, "").is(200)
		if r.Header.Get(wire.HeaderConsistency) != level {
			t.Errorf("%s: %v", level, r.Header)
		}
	}
	if !slices.Equal(n.seen, []api.Consistency{api.Leader, api.Linearizable}) {
		t.Errorf("awaited %v", n.seen)
	}
	n.await = fmt.Errorf("%w: cut off", api.ErrNoLeader)
	c.do("GET", "/v1/alive", "").is(200)
	c.do("GET", "/v1/alive?consistency=leader", "").refuses(wire.CodeNoLeader)
	c.do("GET", "/v1/cluster?consistency=linearizable", "").refuses(wire.CodeNoLeader)
}

func TestStaleness(t *testing.T) {
	n, c := newServer(t)
	n.status = api.Status{Leader: "n2", Staleness: 80*time.Millisecond + 900*time.Microsecond, StalenessKnown: true}
	c.do("GET", "/v1/alive?max_stale_ms=80", "").is(200)
	c.do("GET", "/v1/alive?max_stale_ms=79", "").refuses(wire.CodeTooStale)
	n.status.Staleness = time.Hour
	r := c.do("GET", "/v1/alive?max_stale_ms=60000&consistency=linearizable", "").is(200)
	if ms, err := strconv.Atoi(r.Header.Get(wire.HeaderStaleness)); err != nil || ms >= 60000 {
		t.Errorf("a quorum confirmed the view, yet it is %s ms old", r.Header.Get(wire.HeaderStaleness))
	}
	c.do("GET", "/v1/alive?max_stale_ms=60000&consistency=leader", "").refuses(wire.CodeTooStale)
	n.status = api.Status{}
	c.do("GET", "/v1/alive?max_stale_ms=1000000000", "").refuses(wire.CodeTooStale)
}

func TestMinRevision(t *testing.T) {
	n, c := newServer(t)
	g := c.register("a", "")
	c.do("GET", fmt.Sprintf("/v1/leases/a?min_revision=%d", g.Revision), "").is(200)
	c.do("GET", fmt.Sprintf("/v1/leases/a?min_revision=%d", g.Revision+1), "").refuses(wire.CodeTooStale)
	c.do("GET", "/v1/cluster?min_revision=9007199254740991", "").refuses(wire.CodeTooStale)
	n.waiting = fmt.Errorf("%w: too many wait", api.ErrOverloaded)
	c.do("GET", "/v1/cluster?min_revision=9007199254740991", "").refuses(wire.CodeOverloaded)
}

func TestEmptyBatchAsksForALeaderToo(t *testing.T) {
	n, c := newServer(t)
	c.do("POST", "/v1/heartbeats", `{"beats":[]}`).is(200)
	n.await = fmt.Errorf("%w: cut off", api.ErrNoLeader)
	c.do("POST", "/v1/heartbeats", `{"beats":[]}`).refuses(wire.CodeNoLeader)
}

// TestNothingIsReadBeforeTheNodeHasCaughtUp: an empty replica would say that
// nobody is alive.
func TestNothingIsReadBeforeTheNodeHasCaughtUp(t *testing.T) {
	n, c := newServer(t)
	c.register("a", "")
	n.becomes(api.Status{Leader: "n2", NeverCaughtUp: true})
	path := strings.NewReplacer("incidents/{id}", "incidents/1", "{id}", "a", "{msg}", "018f0000-0000-7000-8000-000000000001")
	for _, route := range api.Routes() {
		if route.Kind != api.Read {
			continue
		}
		answer := c.do(route.Method, path.Replace(route.Path), map[string]string{"POST": "{}"}[route.Method])
		if route.Path == wire.PathCluster || strings.HasPrefix(route.Path, wire.PathNode) || strings.HasPrefix(route.Path, wire.PathAccess) { // doctor needs these to say why
			answer.is(200)
			continue
		}
		if p := answer.refuses(wire.CodeTooStale); !p.Retryable || answer.Header.Get("Retry-After") != "1" {
			t.Errorf("%s: %+v %v", route.Path, p, answer.Header)
		}
	}
	c.do("GET", wire.PathWatch, "", asStream).refuses(wire.CodeTooStale)
	c.do("GET", wire.PathSession, "", header("Connection", "Upgrade"), header("Upgrade", "websocket"), header("Sec-WebSocket-Version", "13"),
		header("Sec-WebSocket-Key", "MDEyMzQ1Njc4OWFiY2RlZg=="), header("Sec-WebSocket-Protocol", wire.SessionJSON)).refuses(wire.CodeTooStale)
	c.do("GET", "/v1/alive?consistency=leader", "").is(200) // the leader has vouched for this view
	c.register("b", "")
}

// TestPositionsBeyondTheReplica: those of another cluster are told so at once, and
// not waited for; whether they are, only a leader can say.
func TestPositionsBeyondTheReplica(t *testing.T) {
	n, c := newServer(t)
	for i := range 6 {
		c.register(fmt.Sprint("id", i), "")
	}
	ask := func(want wire.Code) {
		t.Helper()
		last := header("Last-Event-ID", "7")
		for _, p := range []*wire.Problem{
			c.do("GET", "/v1/watch?after=7", "").refuses(want),
			c.do("GET", "/v1/watch?after=7", "", asStream).refuses(want),
			c.do("GET", "/v1/watch", "", last).refuses(want),
			c.do("GET", "/v1/watch", "", asStream, last).refuses(want),
			c.do("GET", "/v1/alive?at_revision=7", "").refuses(want),
		} {
			if want == wire.CodeCompacted && !strings.Contains(p.Detail, "comes from another cluster") {
				t.Errorf("%+v", p)
			}
		}
		c.openJSONSession().request("watch", object{"after": 7}).refused(t, want, "")
	}
	ask(wire.CodeCompacted)
	n.await = fmt.Errorf("%w: cut off", api.ErrNoLeader)
	ask(wire.CodeTooStale)
	c.do("GET", "/v1/watch?after=6&wait_ms=0", "").is(200)
}

// TestWatchesEndWhereNoLeaderVouches for what they do not say. Their clients go on
// elsewhere; where there is no leader anywhere, none of them spins.
func TestWatchesEndWhereNoLeaderVouches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		_, c := servePipes(t, api.Config{Node: n})
		for _, status := range []api.Status{{Leader: "n2", Staleness: 6 * time.Second, StalenessKnown: true}, {}} {
			n.becomes(api.Status{StalenessKnown: true})
			f := c.watch("?service=web")
			f.snapshot()
			f.bookmark()
			began := time.Now()
			n.becomes(status)
			e, _ := f.next()
			if took := time.Since(began); !strings.HasPrefix(e.comment, "too_stale") || took < wire.BookmarkEvery || took > 20*time.Second {
				t.Errorf("%+v: after %v came %+v", status, took, e)
			}
			if e, ok := f.next(); ok {
				t.Errorf("after the end: %+v", e)
			}
			began = time.Now()
			again := c.watch("?service=web", header("Last-Event-ID", "0")) // as a browser does, which takes nothing but 200
			if again.next(); time.Since(began) < wire.BookmarkEvery {
				t.Errorf("the next stream ends after %v", time.Since(began))
			}
			for path, wait := range map[string]time.Duration{
				"/v1/watch?after=0&wait_ms=3000": 3 * time.Second, "/v1/watch?after=0&wait_ms=300000": wire.BookmarkEvery,
				"/v1/mailboxes/a/messages?wait_ms=3000": 3 * time.Second, "/v1/mailboxes/a/messages?wait_ms=300000": wire.BookmarkEvery,
			} {
				began := time.Now()
				if c.do("GET", path, "").refuses(wire.CodeTooStale); time.Since(began) != wait {
					t.Errorf("%s took %v", path, time.Since(began))
				}
			}
			c.do("GET", "/v1/watch?after=0&wait_ms=0", "").is(200)
			c.do("GET", "/v1/mailboxes/a/messages", "").is(200)
		}
		n.becomes(api.Status{Staleness: time.Minute, StalenessKnown: true})
		patient := c.watch("?service=web&max_stale_ms=3600000")
		patient.snapshot()
		patient.bookmark()
		if got := readMetric(c, `rollcall_watch_cut_off_total{reason="stale"}`); got != "4" {
			t.Errorf("%s were cut off", got)
		}
	})
}

// TestReadsMakeRoomForRenewals: while too many renewals wait, no read and no watch
// begins; what operators need does, and renewals go on.
func TestReadsMakeRoomForRenewals(t *testing.T) {
	n, c := newServer(t)
	g := c.register("a", "")
	l := c.openJSONSession()
	l.request("watch", object{}).ok(t)
	reads := []string{
		"/v1/alive", "/v1/alive?consistency=linearizable", "/v1/alive?min_revision=1", "/v1/leases/a", "/v1/leases/a/history",
		"/v1/services", "/v1/watch?wait_ms=0", "/v1/mailboxes/a", "/v1/mailboxes/a/messages", "/v1/mailboxes/a/dead",
	}
	n.crowd(true)
	for _, path := range reads {
		c.do("GET", path, "").refuses(wire.CodeOverloaded)
	}
	c.do("GET", "/v1/watch", "", asStream).refuses(wire.CodeOverloaded)
	l.request("watch", object{"after": 1}).refused(t, wire.CodeOverloaded, "")
	c.do("GET", "/v1/alive?consistency=x", "").refuses(wire.CodeInvalidRequest)
	c.do("GET", "/v1/cluster", "").is(200)
	c.do("GET", "/readyz", "").is(200)
	c.beat("a", g.Epoch, 1).is(200)
	l.request("heartbeat", object{"id": "a", "epoch": g.Epoch, "seq": 2}).ok(t)
	n.crowd(false)
	for _, path := range reads {
		c.do("GET", path, "").is(200)
	}
}
