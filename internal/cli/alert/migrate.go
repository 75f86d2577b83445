package alert

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/registry/lease"
)

// OldAlert is an alert in a state file from before there were incidents.
type OldAlert struct {
	Kind    string    `json:"kind"`  // died, critical, below, empty, overflow, blind or gap
	Phase   string    `json:"phase"` // pending, firing, clearing or ended
	Told    string    `json:"told"`  // the phase that the receiver knows of, if any
	ToldAt  time.Time `json:"told_at"`
	Service string    `json:"service"`
	ID      string    `json:"id"`
	Text    string    `json:"text"`

	Rounds  int       `json:"rounds"`
	Count   int       `json:"count"`
	DiedAt  wire.Time `json:"died_at"`
	Parent  string    `json:"parent"`  // the agent with which it died
	Pool    string    `json:"pool"`    // of those that can replace it; empty for a job
	Vacated int       `json:"vacated"` // instances of the pool that have left since

	Outcome   string `json:"outcome"`
	Recovered bool   `json:"recovered"`
	Retired   bool   `json:"retired"`
}

// The stamps of migrated records: what the receiver has heard, and what it has not.
const (
	heard incident.Step = iota + 1
	unheard
)

// migrate turns old alerts into incidents. A recovery that the receiver has yet to hear of needs new evidence.
func migrate(alerts []OldAlert, ns string, minimums map[string]int) (m *Memory, open []adoption) {
	m = &Memory{Progress: incident.Progress{Step: unheard}, Told: notify.State{Step: heard, Settled: heard}}
	index := map[wire.Subject]int{}
	for _, a := range alerts {
		over := a.Phase != "firing"
		switch {
		case a.Phase == "pending" || a.Told == "ended":
			continue
		case a.Kind == string(notify.Blind) || a.Kind == string(notify.Gap):
			m.Told.Notices = append(m.Told.Notices, notify.Notice{Kind: notify.Kind(a.Kind), Text: a.Text, Told: a.Told != "", Over: over, Outcome: a.Outcome})
			continue
		}
		in := a.incident(ns, minimums)
		if in == nil || over && a.Outcome == "" {
			continue
		}
		if a.ToldAt.After(m.Told.ToldAt) {
			m.Told.ToldAt = a.ToldAt
		}
		i, known := index[in.Subject]
		switch {
		case over && (a.Retired || !a.Recovered):
			if in.Outcome, in.EndedAt, in.Ended = notify.OutcomeForgotten, wire.Time(time.Now().UnixMilli()), unheard; a.Retired {
				in.Outcome = wire.OutcomeRetired
			}
			fallthrough
		case !known:
			m.LastID++
			in.ID, m.Incidents = m.LastID, append(m.Incidents, in)
			if !in.IsOpen() {
				continue
			}
			i, index[in.Subject], open = len(open), len(open), append(open, adoption{Incident: in})
		default:
			if !merge(open[i].Incident, in) {
				continue
			}
		}
		if !over && a.ID != "" {
			open[i].lacking += 1 + a.Vacated
		}
	}
	return m, open
}

// incident returns the incident that the alert would be alone, or nil if its kind is unknown.
func (a *OldAlert) incident(ns string, minimums map[string]int) *incident.Incident {
	stamp, at := unheard, wire.Time(time.Now().UnixMilli())
	if a.Told != "" {
		stamp, at = heard, wire.Time(a.ToldAt.UnixMilli())
	}
	in := &incident.Incident{NS: ns, Service: a.Service, Cause: a.Kind, Since: cmp.Or(a.DiedAt, at), Reported: stamp, Worsened: stamp}
	switch a.Kind {
	case "overflow":
		in.Subject, in.Unlisted = wire.Subject{Kind: wire.SubjectNamespace, Name: ns}, a.Count
	case "below", "empty":
		in.Subject, in.Cause = wire.Subject{Kind: wire.SubjectService, Name: a.Service}, wire.IncidentMissing
		if in.Wanted, in.Declared = minimums[a.Service], true; a.Kind == "below" {
			in.Healthy = max(0, in.Wanted-1)
		}
	case wire.IncidentDied, wire.IncidentCritical:
		f := incident.Failure{Died: a.Kind == wire.IncidentDied, WasCritical: a.Kind == wire.IncidentCritical, Reported: stamp}
		f.Failure = wire.Failure{ID: a.ID, Cause: a.Kind, At: in.Since, Text: a.Text, Count: max(1, a.Count), Service: a.Service}
		if f.Machine, f.WithMachine = strings.CutPrefix(a.Parent, catalog.MachineID("")); a.Phase != "firing" {
			f.HealthySince = 1 // the first listing corrects it
		}
		l := incident.Lease{State: incident.Healthy, Service: a.Service, Pinged: f.Died && a.Pool == "" && a.Service != ""}
		l.Kind = lease.KindOf(a.ID, a.Service, lease.Marks{Pinged: l.Pinged})
		if strings.HasPrefix(a.Pool, a.Service+ownerSeparator) {
			l.Service = a.Pool
		}
		in.Subject, in.Failures, in.Memo.Count, in.Memo.Rounds = incident.SubjectOf(a.ID, l), []incident.Failure{f}, 1, a.Rounds
	default:
		return nil
	}
	return in
}

// merge adds an incident with at most one failure to another of its subject, and reports whether its id is new.
func merge(in, other *incident.Incident) bool {
	in.Since, in.Reported, in.Worsened = min(in.Since, other.Since), min(in.Reported, other.Reported), max(in.Worsened, other.Worsened)
	in.Memo.Count, in.Memo.Rounds = in.Memo.Count+other.Memo.Count, max(in.Memo.Rounds, other.Memo.Rounds)
	if len(other.Failures) == 0 {
		in.Healthy = min(in.Healthy, other.Healthy)
		return false
	}
	f := other.Failures[0]
	i := slices.IndexFunc(in.Failures, func(g incident.Failure) bool { return g.ID == f.ID })
	if i < 0 {
		in.Failures = append(in.Failures, f)
		return true
	}
	f.Died, f.WasCritical = f.Died || in.Failures[i].Died, f.WasCritical || in.Failures[i].WasCritical
	in.Failures[i] = f
	return false
}
