package query_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/record"
)

// Readers run concurrently under a read lock. The race detector checks that.
func TestReadersRunSideBySide(t *testing.T) {
	b := testbed.NewBench(t)
	for i := range 500 {
		b.Entry(testbed.TypicalGrant(i, 1000))
	}
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			page := b.R.Query().List(query.Query{NS: "default", Tags: []string{"eu"}, Limit: 100})
			for _, l := range page.Leases {
				b.R.Leases().Get("default", l.ID)
				b.R.Leases().Holder(l.Epoch)
				b.R.Expiry().Remaining(l.Slot, 0)
			}
			b.R.Query().Services("default", "", 1000)
			b.R.History().EndRecord("default", "nobody")
			b.R.Digest()
			b.R.Renewals()
			b.R.History().EventsAfter(0, 100)
			b.R.History().EventsOf("default", page.Leases[0].ID, 0, 10)
			b.R.Query().ListAt(query.Query{NS: "default", Service: "web", Limit: 100}, 100)
			b.R.History().RevisionAt(0)
			b.R.History().Flapping("default", page.Leases[0].ID, 0)
		})
	}
	readers.Wait()
}

// The pages together have no gap, also if few of many leases match and a page is short
// because its work is bounded.
func TestPagesAreBoundedAndComplete(t *testing.T) {
	const n = query.CandidatesMax + 5000
	r := NewReplica("n1")
	for i := 0; i < n; i += 1000 {
		var e Entry
		for j := range 1000 {
			g := &Grant{NS: "ns", ID: fmt.Sprintf("%06d", i+j), TTL: 1000}
			if g.Spec.Service = "a"; (i+j)%2 == 1 {
				g.Spec.Tags = []string{"odd"}
			}
			e.Commands = append(e.Commands, g)
		}
		for j := 999; j < 1000; j++ {
			e.Commands = append(e.Commands, &Patch{NS: "ns", ID: fmt.Sprintf("%06d", i+j), Epoch: uint64(i+i/1000+j) + 1, State: new(lease.Draining)})
		}
		r.Apply(Position{Index: r.Index() + 1, Term: 1}, &e, 0)
	}
	var got []string
	pages := 0
	for q := (query.Query{NS: "ns", States: []lease.State{lease.Draining}, Limit: 10}); ; pages++ {
		page := r.Query().List(q)
		for _, l := range page.Leases {
			got = append(got, l.ID)
		}
		if q.After = page.Next; !page.More {
			break
		}
	}
	if len(got) != n/1000 || !slices.IsSorted(got) || pages < 2 {
		t.Errorf("%d leases on %d pages: %v", len(got), pages+1, got)
	}
	if page := r.Query().List(query.Query{NS: "ns", Tags: []string{"odd"}, Prefix: "0009", Limit: 1000}); len(page.Leases) != 50 || page.More {
		t.Errorf("%d leases with tag and prefix, more %v", len(page.Leases), page.More)
	}
	if page := r.Query().List(query.Query{NS: "ns", Tags: []string{"nobody's"}, Limit: 1}); len(page.Leases) != 0 || page.More {
		t.Errorf("an unknown tag lists %+v", page)
	}
}

// BenchmarkList lists one page of live leases, and goes from page to page through all.
func BenchmarkList(b *testing.B) {
	queries := map[string]query.Query{
		"all":      {NS: "default"},
		"service":  {NS: "default", Service: "web"},
		"filtered": {NS: "default", Service: "web", Tags: []string{"eu"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}}},
	}
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		for _, name := range []string{"all", "service", "filtered"} {
			for _, limit := range []int{100, 1000} {
				b.Run(fmt.Sprintf("filter=%s/limit=%d", name, limit), func(b *testing.B) {
					q := queries[name]
					q.Limit = limit
					b.ReportAllocs()
					for b.Loop() {
						page := l.Query().List(q)
						if q.After = page.Next; !page.More {
							q.After = ""
						}
					}
					testbed.ReportPerItem(b, limit, "lease")
				})
			}
		}
	})
}

// BenchmarkListRare lists a page of draining leases, which are 1 in 50. No index has
// them, so fifty times as many leases are checked as are listed.
func BenchmarkListRare(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		state := lease.Draining
		for i := 0; i < len(l.Epochs); i += 50 {
			g := testbed.TypicalGrant(i, 10_000)
			held, _ := l.Leases().Get(g.NS, g.ID)
			l.Commit(&Patch{NS: g.NS, ID: g.ID, Epoch: held.Epoch, State: &state})
			if i%50_000 == 0 {
				l.FlushAll()
			}
		}
		q := query.Query{NS: "default", States: []lease.State{lease.Draining}, Limit: 100}
		b.ReportAllocs()
		for b.Loop() {
			page := l.Query().List(q)
			if q.After = page.Next; !page.More {
				q.After = ""
			}
		}
	})
}

// BenchmarkLookup finds one lease by its id, and the holder of an epoch.
func BenchmarkLookup(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		ids := make([]string, 1024)
		for i := range ids {
			_, ids[i], _ = l.Leases().Holder(l.Epochs[i*7919%len(l.Epochs)])
		}
		b.Run("by=id", func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if _, ok := l.Leases().Get("default", ids[i%len(ids)]); !ok {
					b.Fatal("not found")
				}
			}
		})
		b.Run("by=epoch", func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if _, _, ok := l.Leases().Holder(l.Epochs[i*7919%len(l.Epochs)]); !ok {
					b.Fatal("not found")
				}
			}
		})
	})
}

// BenchmarkEventsAfter reads the newest hundred of the events that are kept.
func BenchmarkEventsAfter(b *testing.B) {
	l := testbed.NewPopulated(b, 10_000)
	b.ReportAllocs()
	for b.Loop() {
		if events, _ := l.History().EventsAfter(l.Revision()-100, 100); len(events) != 100 {
			b.Fatalf("%d events", len(events))
		}
	}
	testbed.ReportPerItem(b, 100, "event")
}

// BenchmarkServices lists one page of services, with one lease each.
func BenchmarkServices(b *testing.B) {
	r := NewReplica("n1")
	const services = 100_000
	for i := 0; i < services; i += 1000 {
		e := Entry{Wall: 1, Proposer: "n1"}
		for j := range 1000 {
			id := fmt.Sprintf("job-%08x", uint32(i+j)*2654435761)
			e.Commands = append(e.Commands, &Grant{NS: "default", ID: id, TTL: 10_000, Spec: lease.Spec{Service: id}})
		}
		r.Apply(Position{Index: r.Index() + 1, Term: 1}, &e, 0)
		r.Flush(func(record.Kind, []byte, []byte) {})
	}
	after := ""
	b.ReportAllocs()
	for b.Loop() {
		page := r.Query().Services("default", after, 1000)
		if after = ""; len(page) == 1000 {
			after = page[999].Service
		}
	}
}

// BenchmarkListAt lists one page as of a revision with many events after it.
func BenchmarkListAt(b *testing.B) {
	for _, since := range []int{0, 1_000, 100_000} {
		b.Run(fmt.Sprintf("since=%d", since), func(b *testing.B) {
			l := testbed.NewPopulated(b, 100_000)
			revision := l.Revision()
			for i := range since {
				g := testbed.TypicalGrant(i, 10_000)
				l.Commit(&Patch{NS: g.NS, ID: g.ID, Epoch: epochOf(l, g), Tags: &[]string{"v3"}})
			}
			q := query.Query{NS: "default", Service: "web", Limit: 1000}
			b.ReportAllocs()
			for b.Loop() {
				page, kept := l.Query().ListAt(q, revision)
				if !kept {
					b.Fatal("it is not kept")
				}
				if q.After = page.Next; !page.More {
					q.After = ""
				}
			}
		})
	}
}

func epochOf(l *testbed.Populated, g *Grant) uint64 {
	held, _ := l.Leases().Get(g.NS, g.ID)
	return held.Epoch
}

func TestAListByStateReadsOnlyLeasesThatAreNotAlive(t *testing.T) {
	w := testbed.NewHoldBench(t)
	wantRead := func(want uint32) {
		t.Helper()
		set, _ := (&query.Query{NS: "ns", States: []lease.State{lease.Draining, lease.Held}}).SmallestSet(w.R.Leases())
		if got := uint32(w.R.Leases().Count(set)); got != want {
			t.Errorf("it reads %d leases, want %d", got, want)
		}
		w.Check()
	}
	wantRead(0)
	w.HoldLeases("web", "a", "b")
	w.Entry(&Patch{NS: "ns", ID: "c", Epoch: w.Epochs["c"], State: new(lease.Draining)})
	wantRead(3)
	w.Entry(&Renew{Beats: Beats{}.Append(w.Epochs["a"], 1)})
	w.Entry(&Evict{NS: "ns", ID: "b"})
	wantRead(1)
}

// The set of a tag has leases of other services and owners, whose ids the caller may not see.
func TestCursorStaysInsideServiceAndOwner(t *testing.T) {
	const n = query.CandidatesMax + 1000
	r := NewReplica("n1")
	grant := func(format string, count int, spec lease.Spec) {
		for i := 0; i < count; i += 1000 {
			var e Entry
			for j := range min(1000, count-i) {
				e.Commands = append(e.Commands, &Grant{NS: "ns", ID: fmt.Sprintf(format, i+j), TTL: 1000, Spec: spec})
			}
			r.Apply(Position{Index: r.Index() + 1, Term: 1}, &e, 0)
		}
	}
	r.Apply(Position{Index: 1, Term: 1}, &Entry{Commands: []Command{&SetRules{Level: core.LatestRules}}}, 0)
	grant("device-%d", 1, lease.Spec{Owner: "eve"})
	device, _ := r.Leases().Get("ns", "device-0")
	eve := lease.Parent{ID: device.ID, Epoch: device.Epoch}
	grant("a-%06d", n+100, lease.Spec{Service: "lobby", Owner: "eve", Parent: eve})
	grant("private-%06d", n, lease.Spec{Service: "staff", Tags: []string{"typing"}})
	grant("z-%d", 3, lease.Spec{Service: "lobby", Owner: "eve", Parent: eve, Tags: []string{"typing"}})
	for _, q := range []query.Query{{Service: "lobby"}, {Owner: "eve"}, {Service: "lobby", Owner: "eve"}, {Service: "lobby", Prefix: "p"}} {
		q.NS, q.Tags, q.Limit = "ns", []string{"typing"}, 10
		var got []string
		for page := (query.Page{More: true}); page.More; q.After = page.Next {
			if page = r.Query().List(q); strings.HasPrefix(page.Next, "private") {
				t.Errorf("%+v: the cursor is %s", q, page.Next)
			}
			for _, l := range page.Leases {
				got = append(got, l.ID)
			}
		}
		if want := []string{"z-0", "z-1", "z-2"}; q.Prefix == "" && !slices.Equal(got, want) || q.Prefix != "" && got != nil {
			t.Errorf("%+v lists %v", q, got)
		}
	}
}
