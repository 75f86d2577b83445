package ledger

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// View calls its argument with a locked replica.
type View func(func(r *registry.Replica, mono time.Duration))

// Snapshot has the records of all namespaces at one moment. Nothing in it may be changed.
type Snapshot struct {
	// Replicated is false until a leader has committed the cluster's first step.
	Replicated bool
	Cursor     Cursor

	Open  []*incident.Incident // the gravest first
	Ended []*incident.Incident // the latest end first; one without the stamp Ended was only just dismissed

	Expectations []wire.Expectation         // by namespace and subject
	Silences     []wire.Silence             // by namespace and name; some may be over, or planned: see package calendar
	Startups     []Startup                  // by namespace and id; some may have expired
	Phases       []*incident.PhaseLog       // by namespace and name
	Lifetimes    []*Lifetime                // by namespace, kind and name
	Receivers    map[string]json.RawMessage // see SetReceiver

	// Records has the open incidents as they are stored: with hidden ones, and those that were only just dismissed.
	Records []*incident.Incident

	mark        history.Mark
	rawCursor   string
	roster      json.RawMessage // see SetRoster
	coverage    entry[coverage]
	dismissals  map[uint64]entry[dismissal]
	history     []*entry[*incident.Incident] // the latest end first
	ended       []*incident.Incident         // the values of history
	historySize historySize                  // only in the snapshots of a Reader
	silences    []*entry[wire.Silence]
	startups    []*entry[Startup]
	lifetimes   []*entry[*Lifetime]
}

// NewSnapshot returns a snapshot of records that are not replicated. It keeps as many ended ones as
// the history would.
func NewSnapshot(records []*incident.Incident, retention time.Duration, now wire.Time) *Snapshot {
	s := new(Snapshot)
	for _, in := range records {
		if in.IsOpen() {
			s.Records = append(s.Records, in)
		} else {
			s.history = append(s.history, &entry[*incident.Incident]{value: in})
		}
	}
	sorting.Func(s.history, byEnd)
	beyond := map[*incident.Incident]bool{}
	for _, e := range excess(s.history, retention, AmpleSpace, now) {
		beyond[e.value] = true
	}
	s.history = slices.DeleteFunc(s.history, func(e *entry[*incident.Incident]) bool { return beyond[e.value] })
	s.ended = valuesOf(s.history)
	s.arrange()
	return s
}

// Continues reports whether the replica was not replaced since an earlier snapshot. A restore replaces
// it, and takes steps and ids back.
func (s *Snapshot) Continues(earlier *Snapshot) bool { return s.mark.SameReplica(earlier.mark) }

// DismissalOf returns the dismissal that ends one of Records, if there is one.
func (s *Snapshot) DismissalOf(in *incident.Incident) (wire.Dismissal, bool) {
	d, ok := s.dismissals[in.ID]
	return d.value.Dismissal, ok && in.Memo.Count <= d.value.Failures
}

// arrange fills Open and Ended.
func (s *Snapshot) arrange() {
	var dismissed []*incident.Incident
	s.Open = nil
	for _, in := range s.Records {
		d, isDismissed := s.DismissalOf(in)
		switch {
		case in.Hidden:
		case isDismissed:
			in = in.Clone()
			in.Outcome, in.EndedAt, in.Dismissal = wire.OutcomeDismissed, max(in.Since, d.At), &d
			dismissed = append(dismissed, in)
		default:
			s.Open = append(s.Open, in)
		}
	}
	sorting.Func(s.Open, incident.CompareGravity)

	s.Ended = s.ended
	if len(dismissed) > 0 {
		s.Ended = slices.Concat(dismissed, s.ended)
	}
}
