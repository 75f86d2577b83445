package wire

import "time"

// The paths of incidents, and of what people declare about them.
const (
	PathIncidents    = "/v1/incidents"
	PathSilences     = "/v1/silences"
	PathExpectations = "/v1/expectations"
)

// The values of the parameter state of PathIncidents.
const (
	IncidentsOpen  = "open"
	IncidentsEnded = "ended"
	IncidentsAll   = "all"
)

// The limits of a dismissal, a silence and an expectation.
const (
	MaxAuthor   = MaxTokenName // bytes
	MaxNote     = 256          // bytes of a reason
	MinSilence  = time.Second
	MaxSilence  = 30 * 24 * time.Hour
	MaxGrace    = 30 * 24 * time.Hour
	MaxMinimum  = 1_000_000
	MaxTolerate = 1000

	// MaxSilenceLead is how far ahead a silence may begin, and how far apart its windows may be.
	MaxSilenceLead = 366 * 24 * time.Hour
)

// Incidents is a page of incidents: the open ones, the gravest first, and then the ended ones, the latest first.
type Incidents struct {
	Incidents []Incident `json:"incidents"`
	Total     int        `json:"total"` // on all pages
	Open      int        `json:"open"`  // that pass the filters, whatever state was asked for
	// Replicated is false in a new cluster, until a leader has evaluated the incidents for the first time.
	Replicated bool `json:"replicated"`
}

// NewDismissal is the request that dismisses an incident.
type NewDismissal struct {
	Reason string `json:"reason,omitempty"`
	Author string `json:"author,omitempty"` // ignored if the request has a token
}

// NewSilence is the request that sets a silence, or replaces the one with the same Match, Name, From and Schedule.
type NewSilence struct {
	Match  string `json:"match,omitempty"` // MatchAny if empty
	Name   string `json:"name"`
	ForMS  int64  `json:"for_ms"`
	Reason string `json:"reason,omitempty"`
	Author string `json:"author,omitempty"` // ignored if the request has a token

	From     Time   `json:"from,omitempty"`     // when it begins; now if 0
	Schedule string `json:"schedule,omitempty"` // in place of From, a cron expression: it recurs, each time for ForMS
	TZ       string `json:"tz,omitempty"`       // of the schedule; UTC if empty
}

// Silences lists the silences of a namespace that are in force, and on request the planned ones.
type Silences struct {
	Silences []Silence `json:"silences"`
}

// Expectations lists the expectations of a namespace.
type Expectations struct {
	Expectations []Expectation `json:"expectations"`
}

// Declaration is the request that sets expectations, all or none.
type Declaration struct {
	Expectations []Expectation `json:"expectations"`
	Prune        bool          `json:"prune,omitempty"`   // deletes the other expectations of the namespace
	DryRun       bool          `json:"dry_run,omitempty"` // checks the request and reports its changes, but writes nothing
}

// Declared is the response to a Declaration.
type Declared struct {
	Expectations []Expectation `json:"expectations"` // those of the request, as they are stored
	Changed      int           `json:"changed"`      // how many of them are new or different
	Deleted      []Subject     `json:"deleted"`      // by Prune

	Changes []ExpectationChange `json:"changes"`           // the new and different ones, and then the deleted ones
	DryRun  bool                `json:"dry_run,omitempty"` // nothing was written
}

// ExpectationChange is what a Declaration does to one expectation, and to its job.
type ExpectationChange struct {
	Subject Subject      `json:"subject"`
	Before  *Expectation `json:"before,omitempty"` // nil if it is new
	After   *Expectation `json:"after,omitempty"`  // nil if it is deleted

	JobBefore *Job `json:"job_before,omitempty"` // nil if there was no job
	JobAfter  *Job `json:"job_after,omitempty"`  // nil if no job remains
}
