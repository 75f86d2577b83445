// Package incident has the rules that say what is wrong, and when it is over. An [Engine] follows the
// changes of leases, and keeps at most one open [Incident] per subject. It has no clock, lock or
// I/O. docs/internals/decisions/0029-incidents.md gives the reasons for the rules.
package incident

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// Incident is the record of an incident. Its JSON is stored, in the cluster and in state files.
//
// What is worth a message is stamped with the Step at which it happened. So the state of a receiver
// is one number: everything with a later stamp is news to it.
type Incident struct {
	ID      uint64       `json:"id"`
	NS      string       `json:"ns"`
	Subject wire.Subject `json:"subject"`
	Service string       `json:"service,omitempty"`
	Cause   string       `json:"cause"`

	Since     wire.Time       `json:"since"`
	EndedAt   wire.Time       `json:"ended_at,omitempty"`
	Outcome   string          `json:"outcome,omitempty"`
	Dismissal *wire.Dismissal `json:"dismissal,omitempty"`

	Healthy  int  `json:"healthy"`
	Wanted   int  `json:"wanted"`
	Declared bool `json:"declared,omitempty"` // Wanted is the minimum of an expectation

	Failures []Failure `json:"failures,omitempty"`
	Unlisted int       `json:"unlisted,omitempty"`

	// Hidden marks a record that is no incident to anybody: its failures are tolerated so far, or
	// its shortage is within the grace or was dismissed.
	Hidden   bool `json:"hidden,omitempty"`
	Silenced bool `json:"silenced,omitempty"`

	Reported Step `json:"reported,omitempty"` // the first news; 0 if it has been silenced all along
	Worsened Step `json:"worsened,omitempty"` // the latest bad news
	Ended    Step `json:"ended,omitempty"`

	Memo memo `json:"memo"`
}

// Step numbers the results of Engine.Take, from 1.
type Step uint64

// Failure is what happened to one id. Its BackAt is set only once the return has lasted.
type Failure struct {
	wire.Failure
	// WasCritical and Died say which troubles the id has had since it was last back.
	WasCritical bool `json:"was_critical,omitempty"`
	Died        bool `json:"died,omitempty"`
	// Child says that its parent is no machine, so that its service may be a room.
	Child bool `json:"child,omitempty"`

	Reported Step `json:"reported,omitempty"` // 0 while it is silenced, or if flapping made it no news
	Returned Step `json:"returned,omitempty"` // with BackAt, if it was reported
	Silenced bool `json:"silenced,omitempty"`
	// Untold says that the latest failure was not reported because the subject is flapping. Overdue says that
	// it was reported because its silence ended.
	Untold  bool `json:"untold,omitempty"`
	Overdue bool `json:"overdue,omitempty"`

	HealthySince int64 `json:"healthy_since,omitempty"` // by the engine's clock; 0 while it is not healthy
	isNews       bool  // until the next evaluation
}

// memo has the fields that only the rules need. Its times are those of the engine's clock, except SeriesAt.
//
// A ghost is an instance that has died, but whose lease has not expired yet. A new low is a count of
// healthy instances below every count that the receivers know of.
type memo struct {
	Began int64 `json:"began"`
	Count int   `json:"count,omitempty"` // of the failures

	Had     int   `json:"had,omitempty"`      // the most healthy instances at a time when a failed one was last heard from
	HeardAt int64 `json:"heard_at,omitempty"` // that time

	FailedAt  int64 `json:"failed_at,omitempty"`  // the latest failure, or the end
	GhostsEnd int64 `json:"ghosts_end,omitempty"` // until then, instances that died with the failed ones may still count as healthy
	PeriodMS  int64 `json:"period_ms,omitempty"`  // the TTL of a job

	Floor    int   `json:"floor,omitempty"`     // a count below Floor is a new low
	LowSince int64 `json:"low_since,omitempty"` // when the count fell below Floor; 0 if it has not

	Rounds   int       `json:"rounds,omitempty"`    // the length of the current series of failures, which decides flapping
	SeriesAt wire.Time `json:"series_at,omitempty"` // when that series began
	Lows     int       `json:"lows,omitempty"`      // the new lows that were reported while the subject was flapping
	Worst    int       `json:"worst,omitempty"`     // the most instances that the subject lacked during the series

	WasWell    bool `json:"was_well,omitempty"`   // the subject has had enough instances since the latest failure
	Finished   bool `json:"finished,omitempty"`   // after that, its only instance left cleanly
	Paused     bool `json:"paused,omitempty"`     // it left because its job was paused
	Loud       bool `json:"loud,omitempty"`       // an unlisted failure matched no silence
	Short      bool `json:"short,omitempty"`      // a new low was reported
	Undeclared bool `json:"undeclared,omitempty"` // the record counts towards the limits
	Muted      bool `json:"muted,omitempty"`      // the incident has been silenced
}

// IsOpen reports whether the incident has not ended.
func (in *Incident) IsOpen() bool { return in.Outcome == "" }

// IsFlapping reports whether the subject fails so often that a recovery must last for FlapHold.
func (in *Incident) IsFlapping() bool { return in.Memo.Rounds >= flapRounds }

// IsDown reports whether the subject has no healthy instance.
func (in *Incident) IsDown() bool { return in.Healthy == 0 && in.Cause != wire.IncidentOverflow }

// LastFailure returns the time of the latest listed failure, or else Since.
func (in *Incident) LastFailure() wire.Time {
	at := in.Since
	for i := range in.Failures {
		at = max(at, in.Failures[i].At)
	}
	return at
}

// Clone returns a copy that shares only what never changes.
func (in *Incident) Clone() *Incident {
	c := *in
	c.Failures = slices.Clone(in.Failures)
	return &c
}

// Wire returns the incident as the API shows it.
func (in *Incident) Wire() wire.Incident {
	w := wire.Incident{
		ID: in.ID, NS: in.NS, Subject: in.Subject, Service: in.Service, Cause: in.Cause, Summary: in.Summary(),
		Since: in.Since, EndedAt: in.EndedAt, Outcome: in.Outcome, Healthy: in.Healthy, Wanted: in.Wanted,
		Unlisted: in.Unlisted, Flapping: in.IsFlapping(), Silenced: in.Silenced, Dismissal: in.Dismissal,
	}
	for i := range in.Failures {
		w.Failures = append(w.Failures, in.Failures[i].Failure)
	}
	return w
}

// Kinds has the kinds of subjects by gravity: the failure of an earlier one can explain that of a later one.
var Kinds = [...]string{
	wire.SubjectNamespace, wire.SubjectNode, wire.SubjectMachine, wire.SubjectService, wire.SubjectLock, wire.SubjectJob, wire.SubjectInstance,
}

// CompareGravity orders open incidents, the gravest first: silenced ones last, subjects that are down
// before degraded ones, then by kind, and then the newest first.
func CompareGravity(a, b *Incident) int {
	rank := func(in *Incident) int {
		r := slices.Index(Kinds[:], in.Subject.Kind)
		if in.Healthy > 0 {
			r += len(Kinds)
		}
		if in.Silenced {
			r += 2 * len(Kinds)
		}
		return r
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.ID, a.ID))
}
