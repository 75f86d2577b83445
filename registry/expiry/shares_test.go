package expiry_test

import (
	"fmt"
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestMassExpiryDelaysNeitherLocksNorOtherServices(t *testing.T) {
	c := testbed.NewTickingBench(t)
	many := make([]Grant, 10*expiry.ExpiryShare)
	for i := range many {
		many[i] = Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 1000, Spec: lease.Spec{Service: "many"}}
	}
	commands := []Command{
		&SetRules{Level: core.LatestRules},
		&GrantBatch{Grants: many},
		&Grant{NS: "ns", ID: "web", TTL: 1000, Spec: lease.Spec{Service: "web"}},
		&Contend{Grant: Grant{NS: "ns", ID: "lock:holder", TTL: 1000}},
		&Contend{Grant: Grant{NS: "ns", ID: "lock:waiter", TTL: 1000}},
	}
	c.Entry(commands...)
	for ; c.Mono < 1200*ms; c.Mono += expiry.TickEvery {
		c.R.Expiry().Tick(c.Mono)
	}
	var order []string
	for _, s := range c.R.Expiry().ListOverdue(c.Mono, 2*len(many)) {
		_, id, _ := c.R.Leases().Holder(s.Epoch)
		order = append(order, id)
	}
	if len(order) != len(many)+3 {
		t.Fatalf("%d overdue leases", len(order))
	}
	for id, want := range map[string]int{"lock:holder": 0, "lock:waiter": 1, "web": 2 + expiry.ExpiryShare} {
		if got := slices.Index(order, id); got != want {
			t.Errorf("%s is overdue lease %d, want %d", id, got, want)
		}
	}
}
