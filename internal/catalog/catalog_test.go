package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestLeaseServiceKeepsItsMapping(t *testing.T) {
	long := strings.Repeat("x", 64)
	for name, want := range map[string]string{"Order_Service.v1": "Order_Service.v1", long: long, "a:b c": "a-b-c-3df2467efdc4", "A:B C": "a-b-c-3df2467efdc4"} {
		if got := LeaseService(name); got != want {
			t.Errorf("%q has the lease service %q, want %q", name, got, want)
		}
	}
}

func TestDrainMarkFitsIntoFullMeta(t *testing.T) {
	s := &Service{Meta: map[string]string{drainMark.Key: drainMark.Value}}
	for i := range wire.MaxMetaPairs {
		s.Meta[fmt.Sprint("k", i)] = "v"
	}
	meta := s.LeaseSpec("").Meta
	if HasDrainMark(meta) {
		t.Error("the meta of a service counts as a drain")
	}
	marked := WithDrainMark(meta, false)
	sorted := slices.IsSortedFunc(marked, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	if !HasDrainMark(marked) || len(marked) != wire.MaxMetaPairs || !sorted || !slices.Equal(WithDrainMark(marked, false), marked) {
		t.Errorf("meta: %v", marked)
	}
}
