package lease_test

import (
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestNamesWithCapitalsAreForgottenWithTheirLeases(t *testing.T) {
	b := testbed.NewBench(t)
	for _, ns := range []string{"shop", "Shop", "SHOP"} {
		b.Entry(&Grant{NS: ns, ID: "a", TTL: 10_000, Spec: lease.Spec{Service: "web"}})
	}
	b.Entry(&Grant{NS: "shop", ID: "b", TTL: 10_000, Spec: lease.Spec{Service: "Web"}})
	with := b.R.Leases().IrregularServices("shop")
	if b.Entry(&Evict{NS: "shop", ID: "b"}); with == 0 || b.R.Leases().IrregularServices("shop") != 0 {
		t.Errorf("the version is %d with Web, and %d without", with, b.R.Leases().IrregularServices("shop"))
	}
	for _, want := range []string{"SHOP", "Shop", "shop", ""} {
		if got := b.R.Leases().NamespaceIgnoringCase("sHOP"); got != want {
			t.Errorf("found %q, want %q", got, want)
		}
		b.Entry(&Evict{NS: want, ID: "a"})
	}
	b.Check() // no spelling is kept
}
