package tenancy

import (
	"errors"
	"testing"
)

func TestATenantHoldsAtMostItsShare(t *testing.T) {
	ledger, pool := NewLedger(50, func(Tenant) bool { return true }), Pool{Name: "things", Size: 10}
	tenant := Of("t1", []string{"a", "b"})
	if err := ledger.Acquire(tenant, pool, 5); err != nil {
		t.Fatal(err)
	}
	if ledger.Acquire(Of("t2", []string{"b", "a"}), pool, 1) == nil {
		t.Error("a second token of the same namespaces has a share of its own")
	}
	if err := errors.Join(ledger.Acquire(Of("t3", nil), pool, 5), ledger.Acquire(Tenant{}, pool, 100)); err != nil {
		t.Errorf("others are limited: %v", err)
	}
	ledger.Release(tenant, pool, 1)
	if err := ledger.Acquire(tenant, pool, 1); err != nil {
		t.Errorf("after a release: %v", err)
	}
}
