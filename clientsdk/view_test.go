package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// viewNode is a node whose streams the test writes.
type viewNode struct {
	frames   chan func(http.ResponseWriter) // nil ends the stream
	refusal  atomic.Pointer[wire.Code]      // the response to all requests
	quorum   atomic.Pointer[[]wire.Lease]   // the result of a linearizable read; nil without a quorum
	resumed  atomic.Bool                    // the last stream continues after a revision
	skew     time.Duration                  // how far the cluster's clock is ahead of the client's
	revision uint64
}

func withViewNode(t *testing.T, f func(t *testing.T, c *Client, n *viewNode)) {
	n := &viewNode{}
	inBubble(t, n.serve, func(t *testing.T, c *Client) {
		n.frames = make(chan func(http.ResponseWriter), 10)
		defer c.Close()
		f(t, c, n)
	})
}

func (n *viewNode) serve(w http.ResponseWriter, r *http.Request) {
	switch code, leases := n.refusal.Load(), n.quorum.Load(); {
	case code != nil:
		refuse(w, *code)
		return
	case r.URL.Query().Has("meta."):
		refuse(w, wire.CodeInvalidRequest)
		return
	case r.URL.Path == wire.PathAlive && leases == nil:
		refuse(w, wire.CodeNoLeader)
		return
	case r.URL.Path == wire.PathAlive:
		respond(w, http.StatusOK, wire.AlivePage{Alive: *leases})
		return
	case r.Header.Get(wire.HeaderKeepalive) != wire.KeepaliveBookmarks:
		refuse(w, wire.CodeInvalidRequest)
		return
	}
	n.resumed.Store(r.Header.Get("Last-Event-ID") != "")
	w.Header().Set(wire.HeaderStaleness, "700")
	w.Header().Set("Date", time.Now().Add(n.skew).UTC().Format(http.TimeFormat))
	for {
		select {
		case <-r.Context().Done():
			return
		case write := <-n.frames:
			if write == nil {
				return
			}
			write(w)
		}
	}
}

func (n *viewNode) send(kind string, data any) {
	n.frames <- func(w http.ResponseWriter) { emit(w, kind, data) }
	synctest.Wait()
}

func (n *viewNode) snapshot(more bool, leases ...wire.Lease) {
	n.send(wire.EventSnapshot, wire.Snapshot{Revision: n.revision, Leases: leases, More: more})
}

func (n *viewNode) event(kind string, l wire.Lease) {
	n.revision++
	e := wire.Event{Revision: n.revision, ID: l.ID, Lease: &l, LeavesFilter: l.Service == "other"}
	if kind == "left" {
		e.Lease, e.Certificate = nil, &wire.Certificate{}
	}
	n.send(kind, e)
}

func (n *viewNode) bookmark(stalenessMS uint64) {
	n.send(wire.EventBookmark, wire.Bookmark{Revision: n.revision, StalenessMS: &stalenessMS})
}

// reconnect ends the stream, and waits until the view has another.
func (n *viewNode) reconnect() {
	n.frames <- nil
	pass(3 * time.Second)
}

func instance(id, state string) wire.Lease {
	return wire.Lease{ID: id, Address: id, Port: 80, State: state}
}

func alive(id string) wire.Lease { return instance(id, "alive") }

func heldWhileDraining(id string) wire.Lease {
	l := instance(id, "held")
	l.WasDraining = true
	return l
}

func mustView(t *testing.T, c *Client, q Query) *View {
	t.Helper()
	v, err := c.StartView(q)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// wantList compares the ids of a view, with a minus after each that gets no requests.
func wantList(t *testing.T, v *View, want string) (changed <-chan struct{}) {
	t.Helper()
	leases, changed := v.List()
	var ids []string
	for _, l := range leases {
		if ReadyAddress(&l) == "" {
			l.ID += "-"
		}
		ids = append(ids, l.ID)
	}
	got := strings.Join(ids, " ")
	if leases == nil {
		got = "no list"
	}
	if got != want {
		t.Fatalf("the view has %q, want %q", got, want)
	}
	return changed
}

func TestViewSwapsInWholeSnapshots(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		v := mustView(t, c, Query{})
		n.snapshot(true, alive("b"))
		wantList(t, v, "no list")
		n.snapshot(false, alive("a"))
		first, changed := v.List()
		n.reconnect()
		n.snapshot(true, alive("void"))
		n.reconnect()
		n.snapshot(true, alive("c"))
		if wantList(t, v, "a b"); notify.Closed(changed) {
			t.Error("a part of a snapshot woke the readers")
		}
		n.snapshot(false, alive("d"))
		if wantList(t, v, "c d"); !notify.Closed(changed) || first[0].ID != "a" {
			t.Errorf("no signal, or the first list became %v", first)
		}
	})
}

func TestViewFollowsEvents(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		v := mustView(t, c, Query{})
		n.snapshot(false, alive("a"), alive("b"), instance("c", "held"))
		n.event("draining", instance("a", "draining"))
		n.event("held", heldWhileDraining("a"))
		n.event("held", instance("b", "held"))
		n.event("draining", heldWhileDraining("c"))
		n.send("unknown", wire.Event{Revision: 5, ID: "b"})
		wantList(t, v, "a- b c-")
		n.revision++
		n.event("updated", alive("a"))
		n.event("updated", wire.Lease{ID: "b", Service: "other"})
		n.event("left", alive("c"))
		wantList(t, v, "a")
		n.event("left", alive("a"))
		wantList(t, v, "")
	})
}

func TestViewFiltersByMetaAndState(t *testing.T) {
	inZone := func(id, state, zone string) wire.Lease {
		l := instance(id, state)
		l.Meta = map[string]string{"zone": zone}
		return l
	}
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		v := mustView(t, c, Query{State: "alive", Meta: map[string]string{"zone": "eu"}})
		n.snapshot(false, inZone("a", "alive", "eu"), inZone("b", "alive", "us"), inZone("c", "held", "eu"), alive("d"))
		changed := wantList(t, v, "a")
		if n.event("left", alive("b")); notify.Closed(changed) {
			t.Error("a lease outside the query woke the readers")
		}
		n.event("released", inZone("c", "alive", "eu"))
		n.event("updated", inZone("a", "alive", "us"))
		wantList(t, v, "c")
		for _, q := range []Query{{Limit: 1}, {Cursor: "a"}, {Fields: []string{"id"}}, {AtRevision: 1}, {At: time.Now()}, {State: "gone"}} {
			if _, err := c.StartView(q); err == nil {
				t.Errorf("%+v was accepted", q)
			}
		}
	})
}

func TestViewReadersMissNoChange(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		const events = 200
		v := mustView(t, c, Query{})
		var readers sync.WaitGroup
		for range 8 {
			readers.Go(func() {
				for leases, changed := v.List(); len(leases) <= events; leases, changed = v.List() {
					select {
					case <-changed:
					case <-time.After(time.Minute):
						t.Errorf("a reader is stuck at %d leases", len(leases))
						return
					}
				}
			})
		}
		n.snapshot(false, alive("first"))
		n.frames <- func(w http.ResponseWriter) {
			for i := range uint64(events) {
				emit(w, "registered", wire.Event{Revision: i + 1, ID: fmt.Sprint(i), Lease: &wire.Lease{ID: fmt.Sprint(i)}})
			}
		}
		readers.Wait()
	})
}

func TestViewAgeIncludesStalenessAndSilence(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		v := mustView(t, c, Query{})
		wantAge := func(want time.Duration) {
			t.Helper()
			if got := v.Age(); got != want {
				t.Fatalf("age %v, want %v", got, want)
			}
		}
		wantAge(StalenessUnknown)
		n.snapshot(false, alive("a"))
		pass(time.Second)
		wantAge(1700 * time.Millisecond)
		n.bookmark(20)
		wantAge(20 * time.Millisecond)

		pass(4 * time.Second) // the node is cut off, but keeps sending
		n.bookmark(4000)
		n.bookmark(wire.Unknown)
		wantAge(4 * time.Second)
		n.send("left", wire.Event{Revision: 1, At: wire.Time(time.Now().Add(-2 * time.Second).UnixMilli())})
		wantAge(3 * time.Second) // Date is rounded down to a second

		n.reconnect() // a connection alone says nothing about the list
		wantAge(6 * time.Second)
		c.clock.Boot = func() time.Duration { return time.Hour } // the machine has slept
		wantAge(time.Hour + 3*time.Second)
	})
}

func TestViewAgeIgnoresTheWallClockOfTheClient(t *testing.T) {
	for _, skew := range []time.Duration{time.Hour, -time.Hour} {
		withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
			n.skew = skew
			v := mustView(t, c, Query{})
			n.snapshot(false, alive("a"))
			pass(12 * time.Second)
			n.send("left", wire.Event{Revision: 1, At: wire.Time(time.Now().Add(skew - 8*time.Second).UnixMilli())})
			if age := v.Age(); age < 8*time.Second || age > 9*time.Second {
				t.Errorf("with a skew of %v, an event that took 8 s gives the age %v", skew, age)
			}
		})
	}
}

func TestViewBookmarksDoNotVouchForANodeWhoseRequestsHang(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		lastHeard := func() (last time.Time) {
			nodes := c.transport.NewRotation()
			for range c.transport.Credentials.Endpoints {
				node, position := nodes.Current()
				nodes.Skip(position)
				if heard := node.LastHeard(); heard.After(last) {
					last = heard
				}
			}
			return last
		}
		mustView(t, c, Query{})
		n.snapshot(false, alive("a"))
		pass(time.Second)
		if n.bookmark(0); time.Since(lastHeard()) == 0 {
			t.Error("a bookmark counts as a response")
		}
		if n.event("left", alive("a")); time.Since(lastHeard()) > 0 {
			t.Error("an event does not count as a response")
		}
	})
}

func TestViewSurvivesOutageAndRevokedToken(t *testing.T) {
	for _, code := range []wire.Code{wire.CodeNoLeader, wire.CodeUnauthenticated} {
		withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
			n.snapshot(false, alive("a"))
			ctx, cancel := context.WithCancel(t.Context())
			v, err := c.View(ctx, Query{})
			if cancel(); err != nil {
				t.Fatal(err)
			}
			n.refusal.Store(&code)
			n.reconnect()
			pass(time.Hour)
			if wantList(t, v, "a"); transport.CodeOf(v.Err()) != code || v.Age() < time.Hour {
				t.Errorf("error %v at age %v", v.Err(), v.Age())
			}
			n.refusal.Store(nil)
			n.event("registered", alive("b"))
			pass(viewPauses.Max)
			if wantList(t, v, "a b"); v.Err() != nil {
				t.Error(v.Err())
			}
			if resumed := n.resumed.Load(); resumed != (code == wire.CodeNoLeader) {
				t.Errorf("after %s the watch resumed: %v", code, resumed)
			}
		})
	}
}

func TestViewSaysWhyItCannotStart(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		n.refusal.Store(new(wire.CodeUnauthenticated))
		if _, err := c.View(t.Context(), Query{}); !IsDenied(err) {
			t.Errorf("with a wrong token: %v", err)
		}
		n.refusal.Store(new(wire.CodeNoLeader))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.View(ctx, Query{}); !errors.Is(err, context.DeadlineExceeded) || !IsNoLeader(err) {
			t.Errorf("without a cluster: %v", err)
		}

		v := mustView(t, c, Query{})
		for changed := wantList(t, v, "no list"); v.Err() == nil; _, changed = v.List() {
			<-changed
		}
		n.refusal.Store(nil)
		n.snapshot(false, alive("a"))
		pass(viewPauses.Max)
		wantList(t, v, "a")
	})
}

func TestViewWithInvalidMetaFailsAtOnce(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		n.snapshot(false, alive("a"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.View(ctx, Query{Meta: map[string]string{"": "x"}}); ctx.Err() != nil || !errors.Is(err, wire.CodeInvalidRequest) {
			t.Error(err)
		}
	})
}

func TestViewStartsWithOnlyDrainingInstancesOnlyWithQuorum(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		n.quorum.Store(&[]wire.Lease{alive("a")}) // it has restarted, and the node lags
		v := mustView(t, c, Query{})
		n.snapshot(false, instance("a", "draining"))
		wantList(t, v, "no list")
		n.quorum.Store(&[]wire.Lease{instance("a", "draining")})
		pass(2 * time.Second)
		wantList(t, v, "a-")
		v.Close()

		n.quorum.Store(nil)
		v = mustView(t, c, Query{})
		n.snapshot(false, wire.Lease{ID: "sensor"})
		wantList(t, v, "sensor-")
	})
}

func TestViewStartsEmptyOnlyWithQuorum(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		n.snapshot(false)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := c.View(ctx, Query{}); !IsNoLeader(err) {
			t.Errorf("without a quorum: %v", err)
		}
		n.quorum.Store(&[]wire.Lease{})
		n.snapshot(false)
		v := mustView(t, c, Query{})
		synctest.Wait()
		wantList(t, v, "")
	})
}

func TestViewOutlivesClusterRestartedFromNothing(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		v := mustView(t, c, Query{})
		n.snapshot(false, alive("a"))
		n.reconnect()
		n.snapshot(false)
		n.event("registered", wire.Lease{ID: "worker"})
		n.bookmark(0)
		if wantList(t, v, "a"); v.Age() < 3*time.Second {
			t.Errorf("the old list has the age %v", v.Age())
		}
		n.event("registered", alive("b"))
		wantList(t, v, "b worker-")

		n.quorum.Store(&[]wire.Lease{})
		n.reconnect()
		n.snapshot(false)
		pass(emptyGrace - time.Second)
		wantList(t, v, "b worker-")
		n.quorum.Store(&[]wire.Lease{alive("c")}) // the node lags
		pass(2 * time.Second)
		wantList(t, v, "b worker-")
		n.quorum.Store(&[]wire.Lease{})
		pass(5 * time.Second)
		wantList(t, v, "")
	})
}

func TestClosedViewKeepsItsList(t *testing.T) {
	withViewNode(t, func(t *testing.T, c *Client, n *viewNode) {
		v := mustView(t, c, Query{})
		n.snapshot(false, alive("a"))
		other := mustView(t, c, Query{})
		v.Close()
		v.Close()
		if wantList(t, v, "a"); !errors.Is(v.Err(), errViewClosed) || notify.Closed(other.Done()) {
			t.Errorf("after Close: %v; the other view: %v", v.Err(), other.Err())
		}
		_ = c.Close()
		if _, err := c.View(t.Context(), Query{}); !errors.Is(err, ErrClosed) || !errors.Is(other.Err(), ErrClosed) {
			t.Errorf("after the client's Close: %v; %v", err, other.Err())
		}
	})
}

// viewOf returns a view of n instances without a watch, and an event for it.
func viewOf(n int) (*View, *Change) {
	v := &View{client: &Client{clock: bootclock.New()}, current: newLeaseSet()}
	for i := range n {
		l := alive(fmt.Sprint("web-", i))
		v.current.update(l.ID, &l)
	}
	return v, &Change{Event: wire.Event{ID: "web-0", Lease: new(alive("web-0"))}}
}

func TestViewBuildsItsListOnlyForReaders(t *testing.T) {
	v, event := viewOf(10)
	if v.applyEvent(v.current, event); v.current.sorted != nil {
		t.Error("an event built the list")
	}
	if n := testing.AllocsPerRun(10, func() { v.List() }); n > 0 {
		t.Errorf("%v allocations for a read", n)
	}
}

func BenchmarkView(b *testing.B) {
	for _, n := range []int{10, 10_000} {
		v, event := viewOf(n)
		run := func(name string, f func()) {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				for b.Loop() {
					f()
				}
			})
		}
		run("event", func() { v.applyEvent(v.current, event) })
		run("read", func() { v.List() })
		run("event+read", func() { v.applyEvent(v.current, event); v.List() })
	}
}
