package catalogfeed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/watch"
)

type fakeNode struct {
	*replicatest.Store
	applied notify.Signal
	views   atomic.Int64
}

func newFakeNode(keptEvents uint32) *fakeNode {
	n := &fakeNode{Store: replicatest.New()}
	n.Applied = func(*registry.Outcome) { n.applied.Broadcast() }
	n.apply(&registry.SetRules{Level: core.LatestRules, FirstRevision: 1000}, &registry.Serve{Term: 1, Retention: registry.Retention{History: history.Limits{EventMax: keptEvents}}})
	return n
}

func (n *fakeNode) apply(commands ...registry.Command) uint64 { return n.Apply(commands...).Revision }

func (n *fakeNode) View(f func(*registry.Replica, time.Duration)) {
	n.views.Add(1)
	n.Store.View(f)
}

func (n *fakeNode) AwaitRevision(ctx context.Context, revision uint64) error {
	n.Mu.Lock()
	reached, next := n.Replica.Revision() >= revision, n.applied.Next()
	n.Mu.Unlock()
	if !reached {
		select {
		case <-next:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func offer(ns string, i int, address string) *registry.Grant {
	return &registry.Grant{NS: ns, ID: fmt.Sprint("web-", i), TTL: 10_000, Spec: lease.Spec{Service: "web", Address: address}}
}

// churn registers n leases that no catalog shows.
func (n *fakeNode) churn(count int) {
	commands := make([]registry.Command, count)
	for i := range commands {
		commands[i] = offer("shop", -1-i, "")
	}
	n.apply(commands...)
}

// follower has the revision of each entry that an agent would have.
type follower struct {
	entries  map[string]uint64
	revision uint64
}

func (a *follower) take(page wire.Catalog) {
	a.revision = page.Revision
	for _, e := range page.Entries {
		if a.entries[e.Key+e.ID] = e.Revision; e.Record == nil && e.Lease == nil {
			delete(a.entries, e.Key+e.ID)
		}
	}
}

// list calls between after each page.
func list(f *Feed, between func()) *follower {
	a := &follower{entries: map[string]uint64{}}
	for page := (wire.Catalog{More: true}); page.More; between() {
		from, _ := ParseCursor(page.NextCursor)
		page = f.List("shop", from)
		a.take(page)
	}
	return a
}

func (a *follower) catchUp(f *Feed) (err error) {
	for page := (wire.Catalog{More: true}); page.More; a.take(page) {
		if page, _, err = f.Changes("shop", a.revision); err != nil {
			return err
		}
	}
	return nil
}

// The records are so large that pages and the kept changes overflow.
func TestAListingAndItsChangesGiveTheCatalog(t *testing.T) {
	n, random := newFakeNode(0), rand.New(rand.NewPCG(1, 2))
	large := strings.Repeat("1", 60_000)
	change := func() {
		for range 40 {
			ns, i := []string{"shop", "bank"}[random.IntN(2)], random.IntN(60)
			n.apply([]registry.Command{
				offer(ns, i, "10.0.0.1"), offer(ns, i, ""), offer("consul:"+ns, i+100, large), offer("consul:"+ns, i+100, large),
				&registry.Evict{NS: "consul:" + ns, ID: fmt.Sprint("web-", i+100)}, &registry.Grant{NS: "consul:" + ns, ID: "timer/1", TTL: 1000},
			}[random.IntN(6)])
		}
		n.churn(300)
	}
	feed := New(n)
	var agents []*follower
	for round := range 25 {
		if round%5 == 0 {
			agents = append(agents, list(feed, func() {
				if round == 5 {
					change()
				}
			}))
		}
		change()
		if err := agents[len(agents)-1].catchUp(feed); err != nil {
			t.Fatal(err)
		}
	}
	if feed.from <= agents[0].revision || feed.size.overflows() {
		t.Errorf("the feed keeps %+v, after revision %d", feed.size, feed.from)
	}
	want := list(feed, func() {})
	for i, a := range agents {
		other := &follower{maps.Clone(a.entries), a.revision}
		if err := errors.Join(a.catchUp(feed), other.catchUp(New(n))); err != nil || !maps.Equal(a.entries, want.entries) || !maps.Equal(other.entries, want.entries) {
			t.Errorf("agent %d: %v\n got %v\n and %v\nwant %v", i, err, a.entries, other.entries, want.entries)
		}
	}
}

func TestAgentsThatComeFromAnotherNodeShareOneReadOfTheLog(t *testing.T) {
	n := newFakeNode(0)
	before := n.apply(offer("shop", 1, "10.0.0.1"))
	n.churn(20 * viewStep)
	n.apply(offer("shop", 2, "10.0.0.1"))
	feed := New(n)
	for range 100 {
		if page, _, err := feed.Changes("shop", before); err != nil || len(page.Entries) != 1 || page.More {
			t.Fatalf("%+v, %v", page, err)
		}
	}
	if n.views.Load() > 100+25 {
		t.Errorf("%d views of the replica", n.views.Load())
	}
}

func TestAgentsShareTheReadOfAPageThatHasNotBegun(t *testing.T) {
	n, at := newFakeNode(0), place{ns: "shop"}
	feed := New(n)
	var waiting []func() listed
	for i := range 100 {
		n.apply(offer("shop", i, "10.0.0.1"))
		waiting = append(waiting, feed.joinRead(at))
	}
	var agents sync.WaitGroup
	for _, read := range waiting {
		agents.Go(func() {
			if page := read(); len(page.Entries) != 100 {
				t.Errorf("%d entries", len(page.Entries))
			}
		})
	}
	if agents.Wait(); n.views.Load() != 2 { // of the records and of the leases
		t.Errorf("%d views of the replica", n.views.Load())
	}
	revision := n.apply(offer("shop", 100, "10.0.0.1"))
	if page := feed.List("shop", Cursor{}); len(page.Entries) != 101 || page.Revision != revision || len(feed.listings.waiting) > 0 {
		t.Errorf("a later agent gets %d entries at revision %d, want all at %d", len(page.Entries), page.Revision, revision)
	}
}

func TestAPollIsDueBeforeTheLogDropsItsRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(1000)
		n.churn(1000)
		feed := New(n)
		first := list(feed, func() {}).revision
		changed, stop := feed.Listen("shop")
		defer stop()
		revision, responses := first, 0
		for range 100 {
			n.churn(50)
			<-time.After(time.Second)
			if len(changed) > 0 {
				<-changed
				if page, due, _ := feed.Changes("shop", revision); due {
					revision, responses = page.Revision, responses+1
				}
			}
			if _, _, err := New(n).Changes("shop", revision); err != nil {
				t.Fatalf("another node cannot continue: %v", err)
			}
		}
		if responses > 25 {
			t.Errorf("%d responses while the log turned over 5 times", responses)
		}
		if _, _, err := New(n).Changes("shop", first); !errors.Is(err, watch.ErrCompacted) {
			t.Errorf("the first revision: %v", err)
		}
	})
}

// BenchmarkChanges has 1,000 agents ask after each 1,000 events of presence and one of a service.
func BenchmarkChanges(b *testing.B) {
	n := newFakeNode(0)
	feed, revision := New(n), n.apply()
	for b.Loop() {
		b.StopTimer()
		n.churn(1000)
		next := n.apply(offer("shop", 1, "10.0.0.1"))
		b.StartTimer()
		for range 1000 {
			if page, _, err := feed.Changes("shop", revision); err != nil || len(page.Entries) != 1 {
				b.Fatal(page, err)
			}
		}
		revision = next
	}
}

// BenchmarkList lists 1,000 services among 100,000 leases of presence.
func BenchmarkList(b *testing.B) {
	n := newFakeNode(0)
	n.churn(100_000)
	for i := range 1000 {
		n.apply(offer("shop", i, "10.0.0.1"))
	}
	for b.Loop() {
		if a := list(New(n), func() {}); len(a.entries) != 1000 {
			b.Fatal(len(a.entries))
		}
	}
}

func TestAnAgentSkipsTheChangesOfOtherNamespacesInOnePage(t *testing.T) {
	n := newFakeNode(0)
	after := n.apply(offer("shop", 0, "10.0.0.1"))
	for i := range 2 * maxPageEntries {
		n.apply(offer("bank", i, "10.0.0.1"))
	}
	last := n.apply(offer("consul:shop", 1, "{}"), offer("shop", 2, "10.0.0.1"))
	if page, _, err := New(n).Changes("shop", after); err != nil || len(page.Entries) != 2 || page.More || page.Revision != last {
		t.Errorf("%+v, %v", page, err)
	}
}

func TestCatalogOmitsLeasesOfTickets(t *testing.T) {
	n, visitor := newFakeNode(0), offer("shop", 0, "192.0.2.66")
	visitor.ID, visitor.Spec.Owner = wire.TicketPrefix("eve")+"tab", "eve"
	feed := New(n)
	current := list(feed, func() {})
	n.apply(visitor)
	if err := current.catchUp(feed); err != nil || len(current.entries)+len(list(feed, func() {}).entries) > 0 {
		t.Fatalf("the catalog has the lease: %v, error %v", current.entries, err)
	}
}

func TestRoomOfFreeTextIsNotListed(t *testing.T) {
	n, visitor := newFakeNode(0), offer("shop", 0, "192.0.2.66")
	visitor.Spec.Service, visitor.Spec.Owner = "doc:1", "eve"
	n.apply(visitor)
	if entries := list(New(n), func() {}).entries; len(entries) > 0 {
		t.Errorf("the catalog has %v", entries)
	}
}
