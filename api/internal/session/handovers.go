package session

import (
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// The cluster takes a holder for killed unless it refuses a request of that holder after a takeover. A client that
// learns of the takeover from its session sends no such request. But a killed process has no open session, so the
// session sends a heartbeat in its client's name, which is refused.

// vouchForLost tells the cluster that the holder of those leases that were taken over is alive.
func (c *session) vouchForLost(lost []endedLease) {
	var byNS map[string]registry.Beats
	for _, l := range lost {
		if !needsVouching(l.certificate) {
			continue
		}
		if byNS == nil {
			byNS = map[string]registry.Beats{}
		}
		byNS[l.id.NS] = byNS[l.id.NS].Append(l.epoch, 0)
	}
	if byNS == nil {
		return
	}

	c.workers.Go(func() {
		defer problem.LogPanic(c.logger(), "reporting a handover")
		for ns, beats := range byNS {
			// This fails only in an election or an overload, after which the cluster trusts no silence.
			new(backend.RenewalWaiter).RenewAndWait(c.server.Node, backend.Renewal{NS: ns, Batch: beats})
		}
	})
}

// vouchForReplaced is vouchForLost for a lease that the session has taken over from itself.
func (c *session) vouchForReplaced(id core.Identity, epoch uint64) {
	c.vouchForLost([]endedLease{{id: id, epoch: epoch, certificate: c.server.EndRecordOf(epoch)}})
}

// needsVouching reports whether the cluster follows the holder of a lease that has ended. end may be nil.
func needsVouching(end *lease.EndRecord) bool {
	if end == nil || end.Cause != lease.CauseReplaced {
		return false
	}

	spec, _ := end.Spec()
	return spec.Owner == ""
}
