package clientsdk

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// moody serves requests as streams does, on nodes that can hang or lose their leader.
type moody struct {
	serve streams

	mu     sync.Mutex
	hung   map[string]bool          // by host: accepts requests and never answers them
	age    map[string]time.Duration // by host: how old the data of the node is
	blank  map[string]bool          // by host: has never heard of a leader, and has no data
	opened map[string]int           // number of open requests, by host
	tells  bool                     // bookmarks say how old the data is, and streams have keepalives
	checks int                      // how often the client has checked a node
}

func (m *moody) RoundTrip(r *http.Request) (*http.Response, error) {
	host := r.URL.Host
	m.with(func() {
		m.opened[host]++
		if r.Method == http.MethodHead {
			m.checks++
		}
	})
	context.AfterFunc(r.Context(), func() { m.with(func() { m.opened[host]-- }) })
	if m.is(m.hung, host) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	res, err := m.serve.RoundTrip(r)
	if err == nil {
		m.with(func() {
			res.Header.Set(wire.HeaderLeader, "n3")
			res.Header.Set(wire.HeaderRevision, "9")
			res.Header.Set(wire.HeaderStaleness, strconv.FormatInt(m.age[host].Milliseconds(), 10))
			if m.blank[host] {
				res.Header.Set(wire.HeaderRevision, "0")
				res.Header.Set(wire.HeaderStaleness, strconv.FormatUint(wire.Unknown, 10))
			}
		})
	}
	return res, err
}

func (m *moody) sendKeepalives(w http.ResponseWriter, r *http.Request) {
	var tells bool
	m.with(func() { tells = m.tells })
	for tells && r.Context().Err() == nil && !m.is(m.hung, r.URL.Host) {
		_, _ = io.WriteString(w, ": keepalive\n\n")
		backoff.Sleep(r.Context(), wire.KeepaliveEvery)
	}
}

func (m *moody) with(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *moody) is(set map[string]bool, host string) (is bool) {
	m.with(func() { is = set[host] })
	return is
}

func (m *moody) open(host string) (n int) {
	m.with(func() { n = m.opened[host] })
	return n
}

// inMood runs f in virtual time with a client of the nodes n1 to n3. A watch receives a
// snapshot. A long poll for messages receives none. A list contains the name of the node
// that answers.
func inMood(t *testing.T, f func(t *testing.T, m *moody, c *Client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := &moody{hung: map[string]bool{}, age: map[string]time.Duration{}, blank: map[string]bool{}, opened: map[string]int{}}
		m.serve = func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == wire.PathWatch:
				if r.Header.Get("Last-Event-ID") == "" {
					emitSnapshot(w, 9, false)
				} else {
					w.Header().Set("Content-Type", wire.TypeEvents)
					w.WriteHeader(http.StatusOK)
				}
				go m.sendKeepalives(w, r)
				for backoff.Sleep(r.Context(), wire.BookmarkEvery) && !m.is(m.hung, r.URL.Host) {
					b := wire.Bookmark{Revision: 9, Type: wire.EventBookmark}
					m.with(func() {
						if m.tells {
							b.StalenessMS = new(uint64(m.age[r.URL.Host].Milliseconds()))
						}
					})
					emit(w, wire.EventBookmark, b)
				}
				hang(w, r)
			case r.URL.Query().Has(transport.ParamWait):
				ms, _ := strconv.Atoi(r.URL.Query().Get(transport.ParamWait))
				backoff.Sleep(r.Context(), time.Duration(ms)*time.Millisecond)
				respond(w, http.StatusOK, wire.MessagesPage{})
			default:
				respond(w, http.StatusOK, wire.AlivePage{Alive: []wire.Lease{{ID: r.URL.Host}}})
			}
		}
		c, err := New(Config{Endpoints: endpoints, Transport: m})
		if err != nil {
			t.Fatal(err)
		}
		c.transport.Endpoints.Position.Store(0)
		f(t, m, c)
		_ = c.Close()
		synctest.Wait()
	})
}

// whoAnswers asks for a list, and returns the node that answered.
func whoAnswers(t *testing.T, c *Client) string {
	t.Helper()
	page, err := c.Alive(t.Context(), Query{})
	if err != nil || len(page.Alive) != 1 {
		t.Fatalf("%+v, %v", page, err)
	}
	return page.Alive[0].ID
}

// When one request meets a node that hangs, all requests of the client leave that node.
func TestWhatOneRequestFindsOutSparesTheOthers(t *testing.T) {
	inMood(t, func(t *testing.T, m *moody, c *Client) {
		for range 30 {
			go func() { _, _ = hear(t.Context(), c, WatchQuery{}, 2) }()
			go func() {
				for c.base.Err() == nil {
					_, _ = c.messages(c.base, "a", call.MessagesQuery{Wait: 5 * time.Minute})
				}
			}()
		}
		pass(time.Second)
		c.transport.Endpoints.Position.Store(0)
		if m.open("n1") < 30 {
			t.Fatalf("%d requests wait at n1, want the 30 long polls and some of the watches", m.open("n1"))
		}
		m.with(func() { m.hung["n1"] = true })
		began := time.Now()
		if who := whoAnswers(t, c); who == "n1" || time.Since(began) > slowAfter+checkLimit+time.Second {
			t.Errorf("%s answered after %v", who, time.Since(began))
		}
		pass(time.Second)
		if n := m.open("n1"); n > 1 {
			t.Errorf("%d requests still wait at the hung node", n)
		}
		if n := m.open("n2") + m.open("n3"); n < 60 {
			t.Errorf("%d requests wait at the others, want 60", n)
		}
		began = time.Now()
		for position := range uint64(6) {
			c.transport.Endpoints.Position.Store(position)
			_ = whoAnswers(t, c)
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("later requests lost %v", took)
		}

		m.with(func() { m.hung["n1"] = false })
		pass(transport.CheckEvery + checkLimit)
		c.transport.Endpoints.Position.Store(0)
		if who := whoAnswers(t, c); who != "n1" {
			t.Errorf("%s was asked when n1 was back", who)
		}
	})
}

// Long polls and streams leave a node that hangs even if the client sends it no other
// requests.
func TestLongRequestsLeaveAHungNode(t *testing.T) {
	for name, wait := range map[string]func(ctx context.Context, c *Client){
		"poll":  func(ctx context.Context, c *Client) { _, _ = c.messages(ctx, "a", call.MessagesQuery{Wait: time.Hour}) },
		"watch": func(ctx context.Context, c *Client) { _, _ = hear(ctx, c, WatchQuery{}, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			inMood(t, func(t *testing.T, m *moody, c *Client) {
				go wait(c.base, c)
				pass(time.Minute)
				at := ""
				for _, host := range []string{"n1", "n2", "n3"} {
					if m.open(host) == 1 {
						at = host
					}
				}
				m.with(func() { m.hung[at] = true })
				pass(5 * time.Second)
				if m.open("n1")+m.open("n2")+m.open("n3")-m.open(at) != 1 {
					t.Errorf("it still waits at %s: %v", at, m.opened)
				}
			})
		})
	}
}

// A backup is requested from another node if the first one hangs. Reading it fails if no
// more data arrives.
func TestBulkLeavesAHungNode(t *testing.T) {
	inMood(t, func(t *testing.T, m *moody, c *Client) {
		m.with(func() { m.hung["n1"] = true })
		answer, _, err := (caller{c}).Bulk(t.Context(), http.MethodGet, wire.PathSnapshot, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(answer); err != nil || !strings.Contains(string(body), "n2") {
			t.Errorf("%s, %v", body, err)
		}
		answer.Close()
		answer, _, err = (caller{c}).Bulk(t.Context(), http.MethodGet, wire.PathWatch, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Close()
		m.with(func() { m.hung["n2"], m.hung["n3"] = true, true })
		if _, err := io.ReadAll(answer); !transport.IsUnreachable(err) {
			t.Errorf("an answer that stops coming ends with %v", err)
		}
	})
}

// A node that is cut off from the cluster goes on sending bookmarks, and answers lists from
// old data.
func TestWatchesPollsAndListsLeaveANodeThatIsCutOff(t *testing.T) {
	inMood(t, func(t *testing.T, m *moody, c *Client) {
		for range 9 {
			go func() { _, _ = hear(t.Context(), c, WatchQuery{}, 2) }()
			go func() { _, _ = c.messages(c.base, "a", call.MessagesQuery{Wait: time.Hour}) }()
		}
		pass(time.Second)
		m.with(func() { m.age["n1"] = time.Hour })
		pass(wire.BookmarkEvery + transport.CheckEvery)
		if n := m.open("n1"); n != 0 {
			t.Errorf("%d requests wait at the node that is cut off", n)
		}
		m.with(func() { m.age["n2"] = time.Minute })
		for position := range uint64(3) {
			c.transport.Endpoints.Position.Store(position)
			if who := whoAnswers(t, c); who != "n3" {
				t.Errorf("%s answered, not the one that has a leader", who)
			}
		}
		m.with(func() { m.age["n3"] = time.Minute })
		_ = whoAnswers(t, c) // old data is better than none
		if _, err := c.Alive(t.Context(), Query{}, NotOlder(2*time.Minute)); err != nil {
			t.Errorf("with a bound of the caller's: %v", err)
		}
	})
}

// Nodes whose bookmarks say how old their data is are not checked as well.
func TestAQuietWatchCostsNoRequests(t *testing.T) {
	inMood(t, func(t *testing.T, m *moody, c *Client) {
		m.with(func() { m.tells = true })
		go func() { _, _ = hear(t.Context(), c, WatchQuery{}, 2) }()
		pass(time.Hour)
		m.with(func() {
			if m.checks > 0 {
				t.Errorf("%d checks", m.checks)
			}
			for host := range m.opened {
				m.age[host] = time.Minute
			}
		})
		pass(time.Minute)
		m.with(func() {
			if m.checks == 0 || len(m.opened) == 1 {
				t.Errorf("%d checks, and requests at %v, when the node lost its peers", m.checks, m.opened)
			}
		})
	})
}

// If a node has never heard of a leader, its empty list does not mean that no lease is
// alive.
func TestANodeThatHasNothingIsNoAnswer(t *testing.T) {
	inMood(t, func(t *testing.T, m *moody, c *Client) {
		m.with(func() { m.blank["n1"] = true })
		if who := whoAnswers(t, c); who == "n1" {
			t.Error("the blank node was believed")
		}
		m.with(func() { m.blank["n2"], m.blank["n3"] = true, true })
		if page, err := c.Alive(t.Context(), Query{}); !errors.Is(err, wire.CodeTooStale) {
			t.Errorf("%+v, %v", page, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if got, _ := hear(ctx, c, WatchQuery{}, 1); len(got) > 0 {
			t.Errorf("a watch heard %q", got)
		}
	})
}

// A registration waits long for an answer, but not at a node that hangs.
func TestRegistrationsLeaveAHungNode(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.node("n1", func(n *modelNode) { n.silent = true })
		began := time.Now()
		var leases []*Lease
		for i := range 30 { // whichever endpoint each client begins with
			leases = append(leases, b.client.Start(t.Context(), Registration{ID: "web-" + strconv.Itoa(i), TTL: time.Minute}))
		}
		for _, l := range leases {
			<-l.ready
		}
		if took := time.Since(began); took > slowAfter+checkLimit+time.Second {
			t.Errorf("30 leases were granted after %v", took)
		}
	})
}

// A node can answer reads although it does not reach the leader. Nodes that failed before
// are tried again then, because they may work by now.
func TestNodesThatFailedAreTriedBeforeTheSameOneAgain(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.down = true })
		_, _ = b.client.Alive(t.Context(), Query{})
		for range 100 {
			b.node("n1", func(n *modelNode) { *n = modelNode{} })
			pass(transport.CheckEvery + checkLimit) // the client knows that n1 works and the others do not
			b.node("n1", func(n *modelNode) { n.script = slices.Repeat([]answer{problem(503, wire.CodeNoLeader)}, 3) })
			b.node("n2", func(n *modelNode) { n.down = false })
			b.client.transport.Endpoints.Position.Store(0)
			if _, err := b.client.Lease(t.Context(), "nobody"); !transport.IsNotFound(err) {
				t.Fatalf("got %v", err)
			}
			b.node("n2", func(n *modelNode) { n.down = true })
			_, _ = b.client.Alive(t.Context(), Query{})
		}
	})
}

// A leader whose disk hangs serves reads and names itself. If that passed a check, heartbeats would
// return to it again and again, and might not reach the new leader in time.
func TestFailedNodeIsAvoidedUntilItHearsFromItsLeader(t *testing.T) {
	for age, want := range map[time.Duration]string{2 * time.Second: "n1", 4 * time.Second: "n2"} {
		inMood(t, func(t *testing.T, m *moody, c *Client) {
			m.with(func() { m.hung["n1"] = true })
			whoAnswers(t, c)

			m.with(func() { m.hung["n1"], m.age["n1"] = false, age })
			pass(transport.CheckEvery + checkLimit)
			c.transport.Endpoints.Position.Store(0)
			if got := whoAnswers(t, c); got != want {
				t.Errorf("%s responded while the data of n1 was %v old, want %s", got, age, want)
			}
		})
	}
}

// If a node refuses a single request, that does not mean that the node has failed.
func TestRefusalsAreNoFaultOfTheNode(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		for _, code := range []wire.Code{wire.CodeMailboxFull, wire.CodeOverloaded, wire.CodeRateLimited, wire.CodeForbidden} {
			b.client.transport.Endpoints.Position.Store(0)
			b.node("n1", func(n *modelNode) { n.script = []answer{problem(code.Status(), code)} })
			_, _ = b.client.Grant(t.Context(), "a", wire.Registration{}, GrantOptions{Key: "k"})
			pass(time.Minute)
		}
		if n := len(b.record("HEAD")); n > 0 {
			t.Errorf("%d checks", n)
		}
		b.client.transport.Endpoints.Position.Store(0)
		b.node("n1", func(n *modelNode) { n.noLeader = true })
		if _, err := b.client.Grant(t.Context(), "b", wire.Registration{}, GrantOptions{Key: "k"}); err != nil || len(b.record("HEAD")) == 0 {
			t.Errorf("%v, %d checks of a node without a leader", err, len(b.record("HEAD")))
		}
	})
}
