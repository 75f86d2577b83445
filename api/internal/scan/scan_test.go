package scan

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
)

func TestNumbersInNamesAreComparedByValue(t *testing.T) {
	sorted := []string{"", "10.0.0.2", "10.0.0.11", "10.0.2.1", "web", "web-", "web-1", "web-1a", "web-2", "web-09", "web-10", "web-19", "web-100", "web-1234567", "web-12345678", "web-a"}
	for i, a := range sorted {
		for j, b := range sorted {
			if got := CompareNatural(a, b); got != cmp.Compare(i, j) {
				t.Errorf("%q and %q: %d", a, b, got)
			}
		}
	}
}

func FuzzNaturalOrderIsTotal(f *testing.F) {
	f.Add("a1", "a01", "a1-")
	f.Add("9", "10", ":")
	f.Fuzz(func(t *testing.T, a, b, c string) {
		ab := CompareNatural(a, b)
		if ab != -CompareNatural(b, a) || (ab == 0) != (a == b) || ab == CompareNatural(b, c) && ab != CompareNatural(a, c) {
			t.Errorf("%q, %q and %q have no order", a, b, c)
		}
	})
}

func TestCancelledScanStopsAfterItsStep(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	seen := 0
	err := NewGate().Run(ctx, Client{}, backendtest.New(3000).View, func(s *Scan) {
		s.EachID(&query.IDScan{Selection: query.Selection{NS: "default"}}, func(*query.Brief) {
			seen++
			cancel()
		})
	})
	if !errors.Is(err, context.Canceled) || seen != 1024 {
		t.Errorf("%d ids, error %v", seen, err)
	}
}

func TestOneClientCannotTakeAllPlaces(t *testing.T) {
	g := NewGate()
	admitted := func(token func(i int) string) (n int) {
		for g.admit(Client{Token: token(n)}) == nil {
			n++
		}
		return n
	}
	if own, others := admitted(func(int) string { return "busy" }), admitted(strconv.Itoa); own != 12 || others != 4 {
		t.Errorf("%d scans of one client, and then %d of others", own, others)
	}
	if err := g.Run(t.Context(), Client{}, nil, nil); !errors.Is(err, backend.ErrOverloaded) {
		t.Errorf("the 17th scan: %v", err)
	}
}

func TestScanStartsOverInANewReplica(t *testing.T) {
	const count = 3000
	old, installed := backendtest.New(count), backendtest.New(0)
	for i := range count {
		installed.Apply(backendtest.Grant(count - 1 - i)) // in other slots
	}
	node, seen := old, make(map[string]int)
	err := NewGate().Run(t.Context(), Client{}, func(f func(*registry.Replica, time.Duration)) {
		node.View(f)
		node = installed
	}, func(s *Scan) {
		clear(seen)
		s.EachID(&query.IDScan{}, func(b *query.Brief) { seen[b.ID]++ })
	})
	if err != nil || len(seen) != count {
		t.Errorf("%d of %d ids, error %v", len(seen), count, err)
	}
}

func TestScanSeesEveryIDThatChangesBetweenItsSteps(t *testing.T) {
	const count = 3000
	for _, others := range []int{0, 16 * count} { // beside many others, the scan follows the index
		node, random := backendtest.New(count), rand.New(rand.NewPCG(3, 4))
		for i := range others {
			node.Apply(&registry.Grant{NS: "other", ID: strconv.Itoa(i), TTL: 1000})
		}
		change := func() {
			for range 300 {
				if g := backendtest.Grant(random.IntN(count)); random.IntN(2) == 0 {
					node.Apply(g)
				} else {
					node.Apply(&registry.Evict{NS: g.NS, ID: g.ID})
				}
			}
		}
		for range 10 {
			change()
		}
		seen := make(map[string]bool)
		err := NewGate().Run(t.Context(), Client{}, func(f func(*registry.Replica, time.Duration)) {
			node.View(f)
			change()
		}, func(s *Scan) {
			s.EachID(&query.IDScan{Selection: query.Selection{NS: "default"}}, func(b *query.Brief) { seen[b.ID] = true })
		})
		if err != nil || len(seen) != count {
			t.Errorf("beside %d others: %d of %d ids, error %v", others, len(seen), count, err)
		}
	}
}
