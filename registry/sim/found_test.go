package sim

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/record"
)

// Small tests for faults that the simulator found in the registry.

// A lease that was renewed right after a restart used to end up to 254 ms late: the
// load allowed for a lease clock that was last read a cap ago, and the wheel kept that
// allowance.
func TestLeaseRenewedAfterALoadEndsInTime(t *testing.T) {
	const ttl = 2 * time.Second
	apply := func(r *registry.Replica, index uint64, mono time.Duration, c registry.Command) {
		r.Apply(registry.Position{Index: index, Term: 1}, &registry.Entry{Proposer: "n1", Commands: []registry.Command{c}}, mono)
	}
	before := registry.NewReplica("n1")
	apply(before, 1, 0, &registry.Grant{NS: ns, ID: "c0", TTL: uint32(ttl / time.Millisecond)})

	r := registry.NewReplica("n1")
	before.Flush(func(k record.Kind, key, value []byte) {
		if err := r.Load(k, key, value); err != nil {
			t.Fatal(err)
		}
	})
	if err := r.Loaded(); err != nil {
		t.Fatal(err)
	}
	apply(r, 2, 0, &registry.Renew{Beats: registry.Beats{}.Append(1, 1)})
	r.Expiry().Lead(1)
	apply(r, 3, 0, &registry.Serve{Term: 1, ClusterID: "c"})
	for mono := time.Duration(0); mono < 2*ttl; mono += expiry.TickEvery {
		r.Expiry().Tick(mono)
		if x, _ := r.Decide(mono, 1, r.Expiry().ListOverdue(mono, 1)); x != nil {
			if late := mono - ttl; late > 160*time.Millisecond { // the margin, the wheel and the ticks add up to this
				t.Errorf("due %v after its TTL", late)
			}
			return
		}
	}
	t.Error("never due")
}
