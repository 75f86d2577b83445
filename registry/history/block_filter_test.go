package history_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

func newBenchKeeping(t *testing.T, events uint32) *testbed.Bench {
	t.Helper()
	b := testbed.NewBench(t)
	b.Entry(&SetRules{Level: core.LatestRules}, &Serve{Term: 1, Retention: Retention{History: history.Limits{EventMax: events}}})
	return b
}

// churn makes events of every kind. A few ids have attributes that most blocks lack.
func churn(b *testbed.Bench, random *rand.Rand, commands int) {
	pick := func(common string) string {
		if random.IntN(400) == 0 {
			return "rare"
		}
		return common
	}
	for range commands / 50 {
		var entry []Command
		for range 50 {
			ns, id := pick("ns"), pick(fmt.Sprint("id", random.IntN(20)))
			spec := lease.Spec{Service: pick("web"), Owner: pick(""), Tags: []string{"a", pick("b")}, Meta: []lease.Pair{{Key: "k", Value: "v"}}}
			if entry = append(entry, &Grant{NS: ns, ID: id, TTL: 10_000, Spec: spec}); pick("") != "" {
				entry = append(entry, &Evict{NS: ns, ID: id})
			}
		}
		b.Entry(entry...)
	}
}

func TestABlockFilterPassesExactlyTheEventsOfItsInterest(t *testing.T) {
	b := newBenchKeeping(t, 3000)
	churn(b, rand.New(rand.NewPCG(1, 2)), 4000)
	start := b.R.History().OldestEvent() - 1
	all, _ := b.R.History().EventsAfter(start, math.MaxInt32)
	for _, c := range []struct {
		history.Interest
		wants func(*lease.Lease) bool
	}{
		{history.Interest{NS: "rare"}, func(*lease.Lease) bool { return true }},
		{history.Interest{NS: "ns", Service: "rare"}, func(l *lease.Lease) bool { return l.Spec.Service == "rare" }},
		{history.Interest{NS: "ns", Prefix: "rar"}, func(l *lease.Lease) bool { return l.ID == "rare" }},
		{history.Interest{NS: "ns", IDs: []string{"absent", "rare"}}, func(l *lease.Lease) bool { return l.ID == "rare" }},
		{history.Interest{NS: "ns", Owners: []string{"rare", "absent"}}, func(l *lease.Lease) bool { return l.Spec.Owner == "rare" }},
		{history.Interest{NS: "ns", Tags: []string{"a", "rare"}}, func(l *lease.Lease) bool { return l.Spec.Tags[1] == "rare" }},
	} {
		want := slices.DeleteFunc(slices.Clone(all), func(e history.Event) bool {
			return e.NS != c.NS || (e.Lease == nil || !c.wants(e.Lease)) && (e.Before == nil || !c.wants(e.Before))
		})
		var got []history.Event
		for sv, upTo := history.NewBlockFilter(c.Interest), start; upTo < b.R.Revision(); {
			var some []history.Event
			some, upTo, _ = b.R.History().FilterEvents(sv, upTo, 2)
			got = append(got, some...)
		}
		if len(want) == 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v: %d events, want %d", c.Interest, len(got), len(want))
		}
	}
	if _, _, kept := b.R.History().FilterEvents(history.NewBlockFilter(history.Interest{NS: "ns"}), start-1, 1); kept {
		t.Error("a forgotten event is skipped")
	}
}

func TestAScanFindsRareEventsInTheLogAndAmongEndRecords(t *testing.T) {
	short, long := newBenchKeeping(t, 1000), newBenchKeeping(t, 10_000)
	churn(short, rand.New(rand.NewPCG(3, 4)), 4000)
	churn(long, rand.New(rand.NewPCG(3, 4)), 4000)
	all, _ := long.R.History().EventsAfter(0, math.MaxInt32)
	slices.Reverse(all)
	for _, q := range []history.EventSelection{{NS: "ns", Died: true}, {NS: "ns", ID: "rare", Types: []history.EventType{history.EventReplaced}}} {
		q.Until = math.MaxInt64
		sc := history.EventScan{EventSelection: q, Limit: 100}
		for short.R.History().ScanEvents(&sc) {
		}
		want := slices.DeleteFunc(slices.Clone(all), func(e history.Event) bool { return !q.Selects(&e) })
		if got := sc.Events(); len(want) < 3 || !slices.EqualFunc(got, want, func(a, b history.Event) bool { return a.Revision == b.Revision }) {
			t.Errorf("%+v: %d events, want %d", q, len(got), len(want))
		}
	}
}

// Each step reads a bounded number of records, so the steps count the records that were read.
func TestReadsSkipTheRecordsOfOtherServices(t *testing.T) {
	b := newBenchKeeping(t, 2*history.EventsAtOnce)
	churn(b, rand.New(rand.NewPCG(5, 6)), 3*history.EventsAtOnce)
	start, quiet := b.R.History().OldestEvent(), "quiet"
	for name, c := range map[string]struct {
		begin func() (step func() bool)
		most  int
	}{
		"a watch": {func() func() bool {
			sv, upTo := history.NewBlockFilter(history.Interest{NS: "ns", Service: quiet}), start
			return func() bool { _, upTo, _ = b.R.History().FilterEvents(sv, upTo, 1); return upTo < b.R.Revision() }
		}, 1},
		"a watch of a prefix": {func() func() bool {
			sv, upTo := history.NewBlockFilter(history.Interest{NS: "ns", Prefix: "idle-"}), start
			return func() bool { _, upTo, _ = b.R.History().FilterEvents(sv, upTo, 1); return upTo < b.R.Revision() }
		}, 1},
		"a list of the past": {func() func() bool {
			at := query.NewPageAt(query.Query{NS: "ns", Service: quiet, Limit: 1}, start)
			return func() bool { _, done, _ := b.R.Query().StepAt(at); return !done }
		}, 1},
		"a list of events": {func() func() bool {
			sc := &history.EventScan{EventSelection: history.EventSelection{NS: "ns", Service: &quiet, Until: math.MaxInt64}, Limit: 1}
			return func() bool { return b.R.History().ScanEvents(sc) }
		}, 1 + history.EndLists},
		"a list of instances": {func() func() bool {
			sc := &query.IDScan{Selection: query.Selection{NS: "ns", Service: &quiet}}
			return func() bool { _, more := b.R.Query().ScanIDs(sc, nil); return more }
		}, 1 + history.EndLists},
	} {
		var steps int
		for range 2 { // the first read makes the summaries
			steps = 1
			for step := c.begin(); step(); steps++ {
			}
		}
		if steps > c.most {
			t.Errorf("%s takes %d steps, want %d", name, steps, c.most)
		}
	}
}
