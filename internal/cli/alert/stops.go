package alert

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// adoptStops adopts the cluster's incidents about services whose last server was stopped. The events alone do not
// show whether such a service scales to zero, or has a kept drain.
func (v *evaluation) adoptStops(missing []wire.Incident) {
	for i := range missing {
		w := &missing[i]
		if !v.takesStop(w) {
			continue
		}

		in := incident.FromWire(w)
		in.NS = v.ns
		v.engine.Adopt(in, 1)
	}
}

// takesStop reports whether the watch covers the whole service of a stop, and has not adopted it before.
func (v *evaluation) takesStop(w *wire.Incident) bool {
	if !w.IsStop() || !v.covers("", w.Service, nil) || !v.alertsOn(wire.IncidentDied, "") {
		return false
	}
	if len(v.open) >= maxAlerts {
		return false
	}
	return !slices.ContainsFunc(v.input.Ended, func(in *incident.Incident) bool { return in.AdoptedID == w.ID })
}
