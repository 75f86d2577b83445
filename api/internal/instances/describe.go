// Package instances shows ids to people: live ones and ended ones, with their recent past.
package instances

import (
	"time"

	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// Describe returns an id with its live or last lease, and its periods since a time in Unix
// milliseconds. It returns false if the id has neither a lease nor a kept end record. It decodes
// at most maxEvents events, so callers should describe only a few ids in one view.
func Describe(r *registry.Replica, mono time.Duration, ns, id string, sinceMS int64) (wire.Instance, bool) {
	in := wire.Instance{ID: id, Flapping: r.History().Flapping(ns, id, r.ClusterNow(mono))}
	l, lives := r.Leases().Get(ns, id)
	c, ended := r.History().EndRecord(ns, id)
	switch {
	case lives:
		in.Service = l.Spec.Service
		in.State = status.LiveState(&l).String()
		in.Epoch = l.Epoch
		in.TTLMS = int64(l.TTL)
		in.HeldReason = l.HeldReason
		in.Check = render.Check(&l.Spec)
		in.Children = r.Leases().ChildCount(&l)
		setSpec(&in, &l.Spec)
	case ended:
		in.Service = c.Service
		in.State = status.EndState(&c)
		in.Epoch = c.Epoch
		in.TTLMS = int64(c.TTL)
		if c.Cause == lease.CauseReplaced { // the end record of its successor is gone
			in.State = status.Left.String()
		}
		spec, _ := c.Spec()
		setSpec(&in, &spec)
	default:
		return wire.Instance{}, false
	}
	if ended {
		in.Certificate = render.Certificate(&c)
	}
	in.Periods, in.KeptSince = status.PeriodsOf(r, ns, id, sinceMS)
	return in, true
}

func setSpec(in *wire.Instance, spec *lease.Spec) {
	in.Address, in.Port, in.Tags = spec.Address, int(spec.Port), spec.Tags
	in.Owner, in.Parent, in.Pinged = spec.Owner, spec.Parent.ID, spec.Pinged
}
