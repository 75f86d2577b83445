package api

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/registry/watch"
)

func TestUnreadSnapshotsDelayOnlyTheirTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{Node: &lockedNode{filled: newFilled(10, 0)}, Limits: Limits{TenantShare: 90}})
		if err != nil {
			t.Fatal(err)
		}
		slow := tenancy.Of("slow", nil)
		s.snapshots.countBytes(slow, maxPartBytes+1)
		refused := make(chan error, cap(s.snapshots.turns))
		for i := range cap(refused) {
			go func() {
				_, err := s.beginSnapshot(slow, watch.Filter{NS: "a", ID: someID(i)}, false)
				refused <- err
			}()
		}
		synctest.Wait()
		start := time.Now()
		if _, err := s.beginSnapshot(tenancy.Of("other", nil), watch.Filter{NS: "b"}, false); err != nil || time.Since(start) > 0 {
			t.Errorf("another tenant waited %v: %v", time.Since(start), err)
		}
		for range cap(refused) {
			if err := <-refused; !errors.Is(err, ErrOverloaded) {
				t.Errorf("over its share: %v", err)
			}
		}
	})
}

func TestLargeNamespaceDoesNotEvictTheRTTsOfASmallOne(t *testing.T) {
	h := newRTTHints(100)
	for epoch := range uint64(5000) {
		h.add("large", 100+epoch, 1)
		if epoch < 30 {
			h.add("small", epoch, 1)
		}
	}
	for epoch := range uint64(30) {
		if h.of(epoch) == nil {
			t.Fatalf("epoch %d was evicted", epoch)
		}
	}
	if h.add("new", 99, 1); h.of(99) == nil {
		t.Error("a new namespace finds no space")
	}
}
