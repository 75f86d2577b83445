package query_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// A page as of a revision is bounded, also if more leases changed since than one page
// looks at. The pages together have no gap.
func TestPagesOfThePastAreComplete(t *testing.T) {
	const n = 3*query.ChangedMax + 100
	b := testbed.NewBench(t)
	id := func(i int) string { return fmt.Sprintf("%06d", i*7919%n) } // in no order
	for i := range n {
		b.Entry(&Grant{NS: "ns", ID: id(i), TTL: 1000, Spec: lease.Spec{Service: "web"}})
	}
	as := b.R.Revision()
	for i := 0; i < n; i++ {
		switch i % 3 {
		case 0:
			b.Entry(&Evict{NS: "ns", ID: id(i)})
		case 1:
			b.Entry(&Grant{NS: "ns", ID: id(i), TTL: 1000, Spec: lease.Spec{Service: "db"}})
		}
		if i%5 == 0 {
			b.Entry(&Grant{NS: "ns", ID: id(i) + "x", TTL: 1000, Spec: lease.Spec{Service: "web"}})
		}
	}
	for _, q := range []query.Query{{NS: "ns", Limit: 1000}, {NS: "ns", Service: "web", Limit: 5000}, {NS: "ns", Prefix: "0012", Limit: 7}} {
		var got []string
		for more := true; more; {
			page, kept := b.R.Query().ListAt(q, as)
			if !kept || page.More && page.Next <= q.After || len(page.Leases) > q.Limit {
				t.Fatalf("after %q: kept %v, next %q", q.After, kept, page.Next)
			}
			got = append(got, testbed.IDs(page.Leases)...)
			q.After, more = page.Next, page.More
		}
		want := n
		if q.Prefix != "" {
			want = 100
		}
		if len(got) != want || !slices.IsSorted(got) || len(slices.Compact(got)) != want {
			t.Errorf("%+v lists %d leases, want %d", q, len(got), want)
		}
	}
	if page, kept := b.R.Query().ListAt(query.Query{NS: "ns", Service: "db", Limit: 1}, as); !kept || len(page.Leases) > 0 {
		t.Errorf("of a service that came later: %+v, %v", page, kept)
	}
}

// A page of the past is read in steps if there are many events since. Changes between the
// steps do not change the page.
func TestAPageOfThePastOutlivesChangesBetweenItsSteps(t *testing.T) {
	const eventsAtOnce = 4096 // what package history reads in one step

	b := testbed.NewBench(t)
	id := func(i int) string { return fmt.Sprintf("%04d", i) }
	const n = 100
	for i := range n {
		b.Grant(id(i))
	}
	as := b.R.Revision()
	for i := range 2 * eventsAtOnce {
		b.Grant(id(n/2 + i%(n/2))) // replaced again and again
	}
	q := query.Query{NS: "ns", Limit: n}
	want, _ := b.R.Query().ListAt(q, as)
	if len(want.Leases) != n {
		t.Fatalf("%d leases, want %d", len(want.Leases), n)
	}
	at, steps := query.NewPageAt(q, as), 1
	for ; ; steps++ {
		got, done, kept := b.R.Query().StepAt(at)
		if !kept {
			t.Fatal("it is not kept")
		}
		if done {
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v\nwant %+v", got, want)
			}
			break
		}
		b.ApplyOne(&Evict{NS: "ns", ID: id(steps)})
		b.Grant(id(steps) + "x")
	}
	if steps < 3 {
		t.Errorf("%d steps", steps)
	}
}
