package catalog

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// drainMark is in the meta of a service's lease while an operator drains it. The state of the lease
// cannot tell that, because a critical check drains it, too.
var drainMark = lease.Pair{Key: "drained-by", Value: "operator"}

// keptMark replaces drainMark while the drain is kept. A new lease inherits drainMark from the end record,
// but not keptMark, so the operator can undo a kept drain while the service has no lease.
var keptMark = lease.Pair{Key: drainMark.Key, Value: "operator, kept"}

// Drains tells whether a lease drains, also while it is held. l may be nil.
func Drains(l *lease.Lease) bool {
	return l != nil && (l.State == lease.Draining || l.Resumes == lease.Draining)
}

// IsDrainedByOperator tells whether an operator drains the service with the lease l, which may be nil.
func (r *Record) IsDrainedByOperator(l *lease.Lease) bool {
	if !IsMarked(l) {
		return r.OperatorDrain
	}
	return Drains(l) && (!r.Drained || HasDrainMark(l.Spec.Meta) || slices.Contains(l.Spec.Meta, keptMark))
}

// HasDrainMark tells whether the meta of a service's lease says that an operator drains it.
func HasDrainMark(meta []lease.Pair) bool {
	return slices.Contains(meta, marker) && slices.Contains(meta, drainMark)
}

// WithDrainMark returns sorted meta with the mark of an operator's drain, which may displace a pair.
func WithDrainMark(meta []lease.Pair, kept bool) []lease.Pair {
	others := slices.DeleteFunc(slices.Clone(meta), func(p lease.Pair) bool { return p.Key == drainMark.Key || p == marker })
	meta = append(others[:min(len(others), wire.MaxMetaPairs-2)], marker, drainMark)
	if kept {
		meta[len(meta)-1] = keptMark
	}
	slices.SortFunc(meta, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	return meta
}

// failedWhileDrained returns the output of the check that the holder of a drained lease has noted in its meta, or "".
// An agent notes the checks of its machine there, for which its lease does not drain.
func failedWhileDrained(l *lease.Lease) string {
	i := slices.IndexFunc(l.Spec.Meta, func(p lease.Pair) bool { return p.Key == MetaFailedChecks })
	if i < 0 || !Drains(l) || l.Spec.Service == AgentService {
		return ""
	}
	return l.Spec.Meta[i].Value
}

// CompleteDrain makes a patch of the state agree with the checks of the lease. A drain hides a critical
// check, and marks a registered service. The end of a drain leaves the lease draining while a check is critical.
func CompleteDrain(replica *registry.Replica, p *registry.Patch) {
	l, alive := replica.Leases().Get(p.NS, p.ID)
	if p.State != nil && !IsMarked(&l) {
		if *p.State == lease.Draining {
			p.Check = &lease.CheckResult{}
		} else if l.Spec.Check.Critical {
			p.State = nil
		} else if output := failedWhileDrained(&l); output != "" && p.Check == nil {
			p.State, p.Check = new(lease.Draining), &lease.CheckResult{Critical: true, Output: wire.FitReason(output)}
		}
	}
	if p.State == nil || p.Meta != nil {
		return
	}
	if !alive || !IsMarked(&l) {
		return
	}

	read := func(key string) *Record {
		stored, _ := replica.Leases().Get(RecordNS(p.NS), key)
		return DecodeRecord(&stored)
	}
	r := read(ServicePrefix + p.ID)
	if r == nil {
		return
	}
	if *p.State == lease.Draining {
		p.Meta, p.Check = new(WithDrainMark(l.Spec.Meta, replica.Tables().KeepsDrain(p.NS, p.ID))), &lease.CheckResult{}
		return
	}
	p.Meta = new(r.Service.LeaseSpec("").Meta)
	if r.Drained {
		node := read(NodeKey(r.OnNode))
		planned := r.InMaintenance() || r.OnNode != "" && node.FindCheck(NodeMaintenance) != nil
		p.State, p.Check = new(lease.Draining), &lease.CheckResult{Critical: !planned}
		if l.Spec.Check.Critical {
			p.Check = nil
		}
	}
}
