package health

import (
	"fmt"
	"math"
	"runtime"
	"strconv"
	"strings"
	"testing"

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
	{"services", "up s#/s#"},
	{"namespaces", ""},
}

// newGrown returns a replica with n items and a full event log.
func newGrown(t testing.TB, script string, n int) *world {
	w := newWorld(t, registry.Retention{History: history.Limits{EventMax: uint32(n)}})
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

// firstScreen computes the overview and the namespaces after a change.
func (w *world) firstScreen(last *Summary) *Summary {
	w.play("1ms; drain a; 1ms; pass a")
	s := Summarize(w.View, noIncidents, last)
	window := s.Window(w.Wall-hour, w.Wall)
	s.Overview("default", window, nil, Page{Limit: wire.DefaultLimit})
	s.Namespaces(window, nil, Page{Limit: 20})
	return s
}

func TestNextSummaryCostsNoMoreWithMoreRecords(t *testing.T) {
	for _, d := range dimensions[:3] {
		allocated := func(n int) uint64 {
			w, least := newGrown(t, d.script, n), uint64(math.MaxUint64)
			s := w.firstScreen(nil)
			for range 5 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				s = w.firstScreen(s)
				runtime.ReadMemStats(&after)
				if least = min(least, after.TotalAlloc-before.TotalAlloc); s.records != 2 || s.services != 1 {
					t.Fatalf("%d %s: read %d records and %d services, want 2 and 1", n, d.name, s.records, s.services)
				}
			}
			return least
		}
		if small, large := allocated(1000), allocated(4000); large > small*3/2 {
			t.Errorf("four times the %s allocate %d bytes instead of %d", d.name, large, small)
		}
	}
}

// BenchmarkFirstScreen measures a summary that needs a history snapshot, and one that continues from the last.
func BenchmarkFirstScreen(b *testing.B) {
	sizes := []int{10_000, 100_000}
	if testing.Short() {
		sizes = []int{10}
	}
	for _, d := range dimensions {
		for _, n := range sizes {
			b.Run(fmt.Sprint(d.name, "=", n), func(b *testing.B) {
				w := newGrown(b, d.script, n)
				b.Run("census", func(b *testing.B) {
					for b.ReportAllocs(); b.Loop(); {
						w.firstScreen(nil)
					}
				})
				b.Run("next", func(b *testing.B) {
					s := w.firstScreen(w.firstScreen(nil))
					for b.ReportAllocs(); b.Loop(); {
						s = w.firstScreen(s)
					}
				})
			})
		}
	}
}
