package leader

import (
	"slices"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// TestDecisionsInParts: the parts have all leases in the order of the leader, and each part
// repeats what holds for all of them.
func TestDecisionsInParts(t *testing.T) {
	expirations := make([]expiry.Expiration, 2*maxExpirations+7)
	for i := range expirations {
		expirations[i].Epoch = uint64(i + 1)
	}
	expire := &registry.Expire{Term: 7, StallMS: 40, Expirations: expirations}
	hold := &registry.Hold{Term: 7, NS: "n", Service: "web", MaxMS: 9, Reason: "why", Expirations: expirations}
	few := &registry.Hold{Term: 7, NS: "m", Expirations: expirations[:1]}
	var expired, held []expiry.Expiration
	for i, c := range splitDecisions([]*registry.Expire{expire}, []*registry.Hold{hold, few}) {
		switch c := c.(type) {
		case *registry.Expire:
			expired = append(expired, c.Expirations...)
			if len(held) > 0 || len(c.Expirations) > maxExpirations || c.Term != 7 || c.StallMS != 40 {
				t.Errorf("part %d: %d burials of term %d, stall %d", i, len(c.Expirations), c.Term, c.StallMS)
			}
		case *registry.Hold:
			held = append(held, c.Expirations...)
			if len(c.Expirations) > maxExpirations || c.NS == "n" && (c.Service != "web" || c.MaxMS != 9 || c.Reason != "why") {
				t.Errorf("part %d: %+v", i, c)
			}
		}
	}
	if !slices.Equal(expired, expirations) || !slices.Equal(held, append(slices.Clone(expirations), expirations[0])) {
		t.Errorf("%d buried and %d held of %d", len(expired), len(held), len(expirations))
	}
	if len(splitDecisions(nil, nil)) != 0 {
		t.Error("nobody due makes commands")
	}
}
