package inventory

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/thing"
)

// historyLength is how far back a description lists outages.
const historyLength = 90 * 24 * time.Hour

// historyOf returns the outages of a thing, or nil if its kind has none.
func (n *namespace) historyOf(k key) *wire.Outages {
	if !slices.Contains([]string{thing.Machine, thing.Service, thing.Instance, thing.Job, thing.Lock, thing.Device}, k.kind) {
		return nil
	}

	h := &wire.Outages{Since: n.now - wire.Time(historyLength.Milliseconds()), Until: n.now, Outages: []wire.OutageSpan{}, Unknown: []wire.OutageSpan{}}
	stored := n.Services.Incidents()
	for _, in := range slices.Concat(stored.Open, stored.Ended) {
		if !n.isAbout(in, k) {
			continue
		}

		for _, o := range [...]incident.Outage{in.Earlier, in.Outage} {
			to := cmp.Or(o.EndedAt, in.EndedAt)
			if o.Since != 0 && cmp.Or(to, h.Until) > h.Since {
				h.Outages = append(h.Outages, wire.OutageSpan{From: max(o.Since, h.Since), To: to, Incident: in.ID})
				h.Count, h.TotalMS = h.Count+1, h.TotalMS+int64(cmp.Or(to, h.Until)-max(o.Since, h.Since))
			}
		}
	}

	slices.SortFunc(h.Outages, func(a, b wire.OutageSpan) int { return cmp.Compare(a.From, b.From) })
	return h
}
