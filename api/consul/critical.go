package consul

import (
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
)

// Every change of the output on a lease is an event, and many checks put a time or a counter into
// theirs. So the lease follows outputBurst changes at once, and then one per outputEvery.
const (
	outputEvery = 5 * time.Minute
	outputBurst = 3
)

// leaseCheck returns the check that the service's lease l shall carry. A drain by maintenance or
// by an operator is planned, and has none: checks are expected to fail meanwhile. l and node may
// be nil.
func (u *update) leaseCheck(l *lease.Lease, node *catalog.Record) lease.CheckResult {
	r := u.Record
	checks := r.Checks
	if node != nil {
		checks = slices.Concat(checks, node.Checks)
	}
	if !r.Drained || r.OperatorDrain || slices.ContainsFunc(checks, catalog.Check.IsMaintenance) {
		r.OutputDue = 0
		return lease.CheckResult{}
	}
	want := lease.CheckResult{Critical: true}
	for _, c := range checks {
		if c.Status == catalog.Critical && want.Output == "" {
			want.Output = strings.TrimSpace(wire.FitReason(strings.TrimSpace(c.Output)))
		}
	}
	if !catalog.IsMarked(l) || !l.Spec.Check.Critical || l.Spec.Check == want {
		return want
	}
	every := uint64(outputEvery.Milliseconds())
	if r.OutputDue > u.now+(outputBurst-1)*every {
		return l.Spec.Check
	}
	r.OutputDue = max(r.OutputDue, u.now) + every
	return want
}
