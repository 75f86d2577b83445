package inventory

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// Visible returns an incident as a caller may read it.
func Visible(in *incident.Incident, who Caller) *incident.Incident {
	if who.OwnsCluster() {
		return in
	}
	return in.Redacted()
}

// redact gives things the reasons that a caller may read.
func (s *Snapshot) redact(things []wire.Thing, who Caller) {
	for _, in := range s.records()[wire.DefaultNS] {
		visible := Visible(in, who)
		if visible == in {
			continue
		}

		for i := range things {
			if things[i].NS == in.NS && keyOf(things[i].Kind, things[i].Name) == keyOfIncident(in) {
				things[i].Reason = visible.Reason()
			}
		}
	}
}
