package status

import (
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/spans"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const (
	// historyLength is how far back a description lists outages.
	historyLength = 90 * 24 * time.Hour
	// maxSpans limits the outages of a description, and its unknown times. The time before the listed ones is unknown.
	maxSpans = 1000
)

// subjectKinds has the kinds that have outages, each with the kind of its incidents' subjects. Earlier releases did not
// note which instances were devices, so the two kinds share their past.
var subjectKinds = map[string]string{
	thing.Machine: wire.SubjectMachine, thing.Service: wire.SubjectService, thing.Job: wire.SubjectJob, thing.Lock: wire.SubjectLock,
	thing.Instance: wire.SubjectInstance, thing.Device: wire.SubjectInstance,
}

// historyOf returns the outages of a thing, or nil if its kind has none.
func (n *namespace) historyOf(k key) *wire.Outages {
	if subjectKinds[k.kind] == "" {
		return nil
	}

	h := &wire.Outages{Since: n.now - wire.Time(historyLength.Milliseconds()), Until: n.now}
	outages, unknown := n.readPast(k)

	outages = spans.Merge(spans.Clip(outages, int64(h.Since), incident.Ongoing))
	if extra := len(outages) - maxSpans; extra > 0 {
		unknown, outages = append(unknown, spans.Span{To: outages[extra-1].To}), outages[extra:]
	}

	unknown = spans.Subtract(spans.Merge(spans.Clip(unknown, int64(h.Since), int64(h.Until))), outages)
	if extra := len(unknown) - maxSpans; extra > 0 {
		unknown[extra].From, unknown = unknown[0].From, unknown[extra:]
	}

	h.Count, h.Outages, h.Unknown = len(outages), wireSpans(outages), wireSpans(unknown)
	for _, o := range spans.Clip(outages, int64(h.Since), int64(h.Until)) {
		h.TotalMS += o.To - o.From
	}
	return h
}

// readPast returns the outages of a thing, and the times that may have had more. Neither list is merged.
func (n *namespace) readPast(k key) (outages, unknown []spans.Span) {
	stored, kind := n.incidents, subjectKinds[k.kind]
	unknown = stored.Unknown(n.name, n.now)

	for _, list := range [...][]*incident.Incident{stored.Open, stored.Ended} {
		for _, in := range list {
			var found, forgotten []spans.Span
			switch {
			case in.NS != n.name:
				continue
			case in.Cause == wire.IncidentOverflow: // it stands for failures that have opened no incident
				forgotten = []spans.Span{{From: int64(in.Since), To: incident.Ongoing}}
				if !in.IsOpen() {
					forgotten[0].To = int64(in.EndedAt)
				}
			case in.Subject.Kind == kind && isNamed(in, k):
				found, forgotten = in.Outages()
			case k.kind == thing.Service && in.Service == k.name && in.StandsInForService():
				found, forgotten = in.ServiceOutages()
			}

			for i := range found {
				found[i].ID = in.ID
			}
			outages, unknown = append(outages, found...), append(unknown, forgotten...)
		}
	}
	return outages, unknown
}

// isNamed reports whether an incident has the name of a thing, and is not about its certificate or the like.
func isNamed(in *incident.Incident, k key) bool {
	return (in.Subject.Name == k.name || k.kind == thing.Machine && strings.EqualFold(in.Subject.Name, k.name)) &&
		slices.Contains([]string{"", wire.SourceJob}, in.Finding.Source)
}

func wireSpans(list []spans.Span) []wire.OutageSpan {
	result := make([]wire.OutageSpan, len(list))
	for i, s := range list {
		if result[i] = (wire.OutageSpan{From: wire.Time(s.From), Incident: s.ID}); s.To != incident.Ongoing {
			result[i].To = wire.Time(s.To)
		}
	}
	return result
}
