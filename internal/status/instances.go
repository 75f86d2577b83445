package status

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// Serves reports whether a lease is an instance of its service.
func Serves(id string, spec *lease.Spec) bool {
	return spec.Kind(id).Serves(spec.Service)
}

// ofID returns an id as an instance, by its live or last lease. It also returns the kind that the lease stands for.
func ofID(r *registry.Replica, ns, id string) (t wire.Thing, kind lease.Kind) {
	t = wire.Thing{NS: ns, ThingRef: wire.ThingRef{Kind: thing.Instance, Name: id}}
	l, lives := r.Leases().Get(ns, id)
	if lives {
		t.State, t.Since, t.Reason = describeLive(r, &l)
	} else if end, ended := r.History().EndRecord(ns, id); ended {
		l.Spec, _ = r.Query().LatestSpec(ns, id)
		t.Since = wire.Time(end.At)
		t.State, t.Reason = describeEnd(&end, &l.Spec)
	} else {
		return wire.Thing{}, 0
	}

	t.Service, t.Address = catalog.ServiceName(l.Spec.Service), wire.FormatAddress(l.Spec.Address, int(l.Spec.Port))
	t.Machine = cmp.Or(catalog.MachineName(l.Spec.Parent.ID), l.Spec.MetaValue(hostname.MetaKey))
	return t, l.Spec.Kind(id)
}

func describeLive(r *registry.Replica, l *lease.Lease) (state string, since wire.Time, reason string) {
	if l.Revision == l.Epoch { // otherwise only its events know when its state began
		since = wire.Time(l.GrantedAt)
	}

	switch LiveState(l) {
	case Held:
		return thing.Held, wire.Time(l.RenewedAt), "it is silent, but stays listed because many fell silent at once"
	case Critical:
		return thing.Unhealthy, since, withNote("its check fails", l.Spec.Check.Output)
	case Draining:
		reason = whyDraining(r, l)
		if output := l.Spec.MetaValue(catalog.MetaFailedChecks); output != "" && l.Spec.Service != catalog.AgentService {
			reason = joinReasons(reason, withNote("its check fails", output)) // a drain hides the check
		}
		return thing.Draining, since, reason
	}
	return thing.Up, wire.Time(l.GrantedAt), ""
}

func describeEnd(end *lease.EndRecord, spec *lease.Spec) (state, reason string) {
	switch {
	case !end.Died():
		return thing.Stopped, "it left cleanly"
	case end.WithParent && catalog.MachineName(spec.Parent.ID) != "":
		return thing.Dead, "it died with the machine " + catalog.MachineName(spec.Parent.ID)
	case end.WithParent:
		return thing.Dead, "it died with its parent " + spec.Parent.ID
	case end.Failed:
		return thing.Dead, cmp.Or(words.Line(end.Reason, maxReason), "it left as failed")
	case end.Cause == lease.CauseEvicted:
		return thing.Dead, "an operator evicted it"
	}
	return thing.Dead, "no heartbeat for " + words.Milliseconds(int64(end.LastRenewalAgeMS))
}

func findInstance(r *registry.Replica, ns, id string) (wire.Thing, bool) {
	if t, kind := ofID(r, ns, id); kind == lease.Instance {
		return t, true
	}
	return wire.Thing{}, false
}

// isLone reports whether an instance is listed by itself: it has a live lease, and is part of no service.
func isLone(t *wire.Thing) bool {
	return t.Service == "" && t.State != thing.Dead && t.State != thing.Stopped
}

func loneKeys(r *registry.Replica, ns, after string, _ *Query) (keys []string, next string) {
	return r.Query().ScanLoneIDs(ns, after)
}
