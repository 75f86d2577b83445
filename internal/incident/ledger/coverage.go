package ledger

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/spans"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

const (
	// maxWatermarks limits coverage.Pruned. The oldest watermark then applies to all namespaces.
	maxWatermarks = 256
	// maxGaps limits coverage.Gaps. The two oldest are then joined.
	maxGaps = 64

	// Cluster time stands still without a leader, and a restore takes it back. So a gap in the records shows as a
	// rise of the offset between the clocks. Up to minGapMS that is an election, which hides no outage.
	minGapMS = 30_000
	// driftMS is the change of the offset that is worth a commit.
	driftMS = 5000
)

// coverage says for which times the stored incidents are complete. Its times are Unix milliseconds.
type coverage struct {
	Since       int64            `json:"since"`
	RetentionMS int64            `json:"retention_ms"` // the leader's incident-age
	Offset      int64            `json:"offset"`       // from cluster time to wall time
	Gaps        []spans.Span     `json:"gaps,omitempty"`
	Pruned      map[string]int64 `json:"pruned,omitempty"` // by namespace: the end of the latest outage that the limits have deleted
}

// Observation is what the leader knows about the completeness of its records. Its times are Unix milliseconds.
type Observation struct {
	Now, Offset int64 // see coverage.Offset
	Retention   time.Duration
	// Began is since when the first evaluation of the cluster has had all events, or 0 if that was another leader's.
	Began int64
	// Origin is when the cluster was bootstrapped or last restored.
	Origin int64
}

// Unknown returns the times at which a namespace may have had outages that no stored incident shows. They may overlap.
func (s *Snapshot) Unknown(ns string, now wire.Time) []spans.Span {
	c := &s.coverage.value
	if s.coverage.Value == "" { // no leader has written the record yet
		return []spans.Span{{To: incident.Ongoing}}
	}
	return append([]spans.Span{{To: max(c.Since, int64(now)-c.RetentionMS, c.Pruned[ns])}}, c.Gaps...)
}

// PhasesOf returns the log of a subject, or nil. source is that of its findings, or "".
func (s *Snapshot) PhasesOf(ns string, about wire.Subject, source string) *incident.PhaseLog {
	wanted := incident.PhaseLog{NS: ns, Subject: about, Source: source}
	i := sort.Search(len(s.Phases), func(i int) bool { return s.Phases[i].Compare(&wanted) >= 0 })

	// An id can have been a job and an instance.
	if i == len(s.Phases) || s.Phases[i].Compare(&wanted) != 0 || s.Phases[i].Subject.Kind != about.Kind {
		return nil
	}
	return s.Phases[i]
}

// Cover returns the command that brings the record of Unknown up to date, or nil.
func (s *Snapshot) Cover(o Observation) *registry.WriteIncidents {
	c, retention := s.coverage.value, o.Retention.Milliseconds()
	lost := o.Offset - c.Offset

	switch {
	case s.coverage.Value == "":
		c = s.inferCoverage(o)
	case c.RetentionMS == retention && max(lost, -lost) < driftMS:
		return nil
	default:
		c.Since = max(c.Since, o.Now-c.RetentionMS) // a longer retention brings nothing back
		if lost >= minGapMS {
			c.Gaps = append(slices.Clone(c.Gaps), spans.Span{From: o.Now - lost, To: o.Now})
		}
	}

	c.RetentionMS, c.Offset, c.Gaps = retention, o.Offset, spans.Merge(spans.Clip(c.Gaps, c.Since, o.Now))
	if len(c.Gaps) > maxGaps {
		c.Gaps[1].From, c.Gaps = c.Gaps[0].From, c.Gaps[1:]
	}

	command := new(registry.WriteIncidents)
	s.setCoverage(command, c)
	return command
}

func (s *Snapshot) setCoverage(command *registry.WriteIncidents, c coverage) {
	r := newRecord(tables.Coverage, "", "coverage", c)
	command.If, command.Records = append(command.If, record{Key: r.Key, Value: s.coverage.Value}), append(command.Records, r)
}

// inferCoverage returns the first record. Of the time under earlier releases it vouches only for what the incidents
// prove: the history reaches back to its oldest one, unless it was full.
func (s *Snapshot) inferCoverage(o Observation) coverage {
	if o.Began != 0 {
		return coverage{Since: o.Began}
	}

	c := coverage{Since: o.Now}
	var all usage
	var beforeOrigin int64 // the last sign of life in a backup that was restored
	perNS, oldestOutage := map[string]usage{}, map[string]int64{}
	for _, e := range s.history {
		in, end := e.value, int64(e.value.EndedAt)
		all, perNS[in.NS] = all.with(e), perNS[in.NS].with(e)
		if c.Since = min(c.Since, int64(in.Since)); end < o.Origin {
			beforeOrigin = max(beforeOrigin, end)
		}
		if in.Severity() == wire.SeverityCritical {
			oldestOutage[in.NS] = min(cmp.Or(oldestOutage[in.NS], end), end)
		}
	}
	if c.Since < o.Origin {
		c.Gaps = []spans.Span{{From: beforeOrigin, To: o.Origin}}
	}

	for _, ns := range slices.Sorted(maps.Keys(perNS)) {
		if all.isNear(MaxHistory, MaxHistoryBytes) || perNS[ns].isNear(MaxHistoryPerNS, MaxHistoryBytesPerNS) {
			c.raiseWatermark(ns, oldestOutage[ns])
		}
	}
	return c
}

func (u usage) with(e *entry[*incident.Incident]) usage {
	return usage{u.count + 1, u.bytes + len(e.Value)}
}

func (u usage) isNear(count, bytes int) bool { return u.count >= count*9/10 || u.bytes >= bytes*9/10 }

// notePruned adds the watermarks for some incidents to the command that deletes them.
func (s *Snapshot) notePruned(command *registry.WriteIncidents, pruned []*entry[*incident.Incident], now wire.Time) {
	if s.coverage.Value == "" {
		return
	}

	c, changed := s.coverage.value, false
	c.Pruned = maps.Clone(c.Pruned)
	for _, e := range pruned {
		in := e.value
		end := int64(cmp.Or(in.Outage.EndedAt, in.EndedAt))
		if (in.HasOutages() || in.Cause == wire.IncidentOverflow) && end > int64(now)-c.RetentionMS {
			changed = c.raiseWatermark(in.NS, end) || changed
		}
	}

	if changed {
		s.setCoverage(command, c)
	}
}

// raiseWatermark makes the past of a namespace unknown up to a time, and reports whether it was known.
func (c *coverage) raiseWatermark(ns string, to int64) bool {
	if to <= max(c.Since, c.Pruned[ns]) {
		return false
	}
	if c.Pruned == nil {
		c.Pruned = map[string]int64{}
	}

	if c.Pruned[ns] = to; len(c.Pruned) > maxWatermarks {
		c.Since = max(c.Since, slices.Min(slices.Collect(maps.Values(c.Pruned))))
		maps.DeleteFunc(c.Pruned, func(_ string, at int64) bool { return at <= c.Since })
	}
	return true
}
