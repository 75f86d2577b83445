package status

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// dimensions are the ways in which a state grows, each with the script for the item #.
var dimensions = []struct{ name, script string }{
	{"leases", "up w#"},
	{"ends", "up w#; 1ms; leave w#"},
	{"rooms", "device room#/d#; leave d#"},
	{"occupied rooms", "own room#/d#"},
	{"services", "up s#/s#"},
	{"jobs", "ping cron/j#"},
	{"machines", "run rollcall-agent/agent:m#"},
	{"namespaces", ""},
}

// newGrown returns a replica with n items and a full event log.
func newGrown(t testing.TB, script string, n int) *scene {
	w := newScene(t, registry.Retention{History: history.Limits{EventMax: uint32(n)}})
	w.apply(&registry.LimitNamespaces{Max: 1_000_000})
	w.play("up a b")
	for i := range n {
		if w.wait(1); script == "" {
			w.apply(&registry.Grant{NS: fmt.Sprint("n", i), ID: "a", TTL: ttl, Spec: lease.Spec{Service: "web"}})
		} else {
			w.play(strings.ReplaceAll(script, "#", strconv.Itoa(i)))
		}
	}
	return w
}

// firstScreen computes what rollcall status and the dashboard ask for first, after a change.
func (w *scene) firstScreen(f *Follower) *Snapshot {
	w.play("1ms; drain a; 1ms; pass a")
	s := f.Snapshot()

	window := s.Window(w.Wall-hour, w.Wall)
	s.Overview("default", window, nil, Page{Limit: 1})
	s.Namespaces(window, nil, Page{Limit: 20})
	s.List(&Query{Namespaces: []string{"default"}, Trouble: true, Caller: anybody{}, Limit: wire.DefaultLimit})
	s.Verdict([]string{"default"}, Cluster{}, anybody{})
	return s
}

func TestNextSnapshotReadsNoMoreWithMoreThings(t *testing.T) {
	for _, d := range dimensions {
		if d.script == "" { // a list of namespaces is as long as it is
			continue
		}

		cost := func(n int) (views int, work int64) {
			w := newGrown(t, d.script, n)
			f := NewFollower(func(read func(*registry.Replica, time.Duration)) {
				views++
				w.View(read)
			}, noIncidents)
			w.firstScreen(f)
			f.replay.forgotten = forgetting{mark: f.replay.mark, clusterMS: f.replay.clusterMS, checked: n} // no pass is due

			views = 0
			work = w.firstScreen(f).work.Load()
			return views, work
		}

		smallViews, smallWork := cost(1000)
		if views, work := cost(4000); views != smallViews || work != smallWork {
			t.Errorf("with four times the %s: got %d views and the work %d, want %d and %d", d.name, views, work, smallViews, smallWork)
		}
	}
}

// BenchmarkFirstScreen measures a follower that reads the whole replica, and one that continues.
func BenchmarkFirstScreen(b *testing.B) {
	sizes := []int{10_000, 100_000}
	if testing.Short() {
		sizes = []int{10}
	}
	for _, d := range dimensions {
		for _, n := range sizes {
			b.Run(fmt.Sprint(d.name, "=", n), func(b *testing.B) {
				w := newGrown(b, d.script, n)
				b.Run("first", func(b *testing.B) {
					for b.ReportAllocs(); b.Loop(); {
						w.firstScreen(NewFollower(w.View, noIncidents))
					}
				})
				b.Run("next", func(b *testing.B) {
					f := NewFollower(w.View, noIncidents)
					w.firstScreen(f)
					for b.ReportAllocs(); b.Loop(); {
						w.firstScreen(f)
					}
				})
			})
		}
	}
}
