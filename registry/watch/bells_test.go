package watch

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

func identity(id string) core.Identity { return core.Identity{NS: "default", ID: id} }

func TestBells(t *testing.T) {
	h := newTestHub(t, new(source), Config{})
	one, two := h.Listen(), h.Listen()
	a, b := add(t, one, "a"), add(t, one, "b")
	add(t, two, "b")
	rang := func(l *Listener, want ...string) {
		t.Helper()
		if ready(l.C()) != (len(want) > 0) {
			t.Errorf("woken: %v", len(want) == 0)
		}
		if got := l.Take(); fmt.Sprint(got) != fmt.Sprint(identities(want)) {
			t.Errorf("rang: %v, want %v", got, want)
		}
	}
	h.Publish(&registry.Outcome{Revision: 1, Mail: []core.Identity{identity("b"), {NS: "other", ID: "a"}}})
	h.Publish(&registry.Outcome{Revision: 2, Mail: []core.Identity{identity("b"), identity("c")}})
	rang(one, "b")
	rang(two, "b")
	rang(one)
	one.Remove(b)
	one.Remove(b)
	two.Remove(a) // which is not its own
	h.bells.ringBells(identities([]string{"a", "b"}))
	rang(one, "a")
	rang(two, "b")
	h.Reset(3)
	rang(one, "a")
	rang(two, "b")
	h.bells.ringBells(identities([]string{"a"}))
	one.Remove(a)
	if got := one.Take(); len(got) != 0 {
		t.Errorf("a removed bell rang: %v", got)
	}
	h.bells.ringBells(identities([]string{"b"}))
	two.Take()
	if err := one.Add(a); err != nil {
		t.Error(err)
	}
	h.bells.ringBells(identities([]string{"a"}))
	rang(one, "a")
	one.Close()
	two.Close()
	two.Close()
	if h.bells.count != 0 || len(h.bells.byID) != 0 {
		t.Errorf("%d bells are left", h.bells.count)
	}
}

// add adds a bell for an id to a listener.
func add(t *testing.T, l *Listener, id string) *Bell {
	t.Helper()
	one := BellOf(identity(id))
	if err := l.Add(&one); err != nil {
		t.Fatal(err)
	}
	return &one
}

func identities(ids []string) []core.Identity {
	all := make([]core.Identity, len(ids))
	for i, id := range ids {
		all[i] = identity(id)
	}
	return all
}

// TestManyRungBellsGoAtOnce: a listener with many bells closes quickly. Meanwhile it
// holds a lock for which Publish waits while the replica is locked.
func TestManyRungBellsGoAtOnce(t *testing.T) {
	testenv.Timing(t)
	testenv.BestOfThree(t, func() error {
		h := newTestHub(t, new(source), Config{})
		l := h.Listen()
		for i := range 100_000 {
			add(t, l, fmt.Sprint(i))
		}
		h.Reset(1)

		began := time.Now()
		l.Close()
		took := time.Since(began)
		if h.bells.count != 0 || len(l.Take()) != 0 {
			t.Fatalf("%d bells are left", h.bells.count)
		}
		if took > 5*time.Second {
			return fmt.Errorf("closing took %v, want at most 5s", took)
		}
		return nil
	})
}

func TestBellsAreBounded(t *testing.T) {
	h := newTestHub(t, new(source), Config{Bells: 3})
	one, two := h.Listen(), h.Listen()
	first := add(t, one, "0")
	add(t, two, "1")
	add(t, one, "2")
	more := BellOf(identity("x"))
	if err := two.Add(&more); !errors.Is(err, ErrTooMany) {
		t.Errorf("error %v", err)
	}
	one.Remove(first)
	if err := two.Add(&more); err != nil {
		t.Error(err)
	}
}

// TestBellsOfOneID: if one of many bells of an id is removed, the others still ring.
func TestBellsOfOneID(t *testing.T) {
	b := newBells(100)
	var left []*Listener
	for range 5 {
		l := b.newListener()
		add(t, l, "a")
		left = append(left, l)
	}
	for _, leaves := range []int{1, 0, 2, 0, 0} {
		left[leaves].Close()
		left = append(left[:leaves], left[leaves+1:]...)
		b.ringBells([]core.Identity{identity("a")})
		for i, l := range left {
			if len(l.Take()) != 1 {
				t.Errorf("listener %d of %d was not rung", i, len(left))
			}
		}
	}
}

// TestNobodyMissesABell: a listener learns of every ring after Add, by its channel or by
// a later Take.
func TestNobodyMissesABell(t *testing.T) {
	const rings = 1000
	h := newTestHub(t, new(source), Config{})
	var at [4]int
	var mu sync.Mutex
	var listening sync.WaitGroup
	for i := range at {
		l := h.Listen()
		add(t, l, fmt.Sprint(i))
		listening.Go(func() {
			for last := 0; last < rings; {
				<-l.C()
				l.Take()
				mu.Lock()
				last = at[i]
				mu.Unlock()
			}
		})
	}
	for n := 1; n <= rings; n++ {
		for i := range at {
			mu.Lock()
			at[i] = n
			mu.Unlock()
			h.bells.ringBells([]core.Identity{identity(fmt.Sprint(i))})
		}
	}
	listening.Wait()
}
