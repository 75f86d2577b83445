package wire

// PathAvailabilityReport is the path of the availability of all services, machines and jobs.
const PathAvailabilityReport = "/v1/availability/report"

// The limits of an AvailabilityReport. A request beyond them is refused.
const (
	MaxReportThings = 50_000 // in the response
	MaxReportNames  = 100    // in the request
)

// AvailabilityReport is the response to GET /v1/availability/report. It has no pages.
type AvailabilityReport struct {
	Since Time `json:"since"`
	Until Time `json:"until"` // never in the future

	Things []ThingAvailability `json:"things"` // the worst first, and then by kind, namespace and name
}

// ThingAvailability says how a service, a machine or a job did in the range of a report.
//
// ObservedMS, SilencedMS, UnknownMS and ExcusedMS add up to the length of the range.
type ThingAvailability struct {
	NS      string `json:"ns"`
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Watched bool   `json:"watched,omitempty"` // a service that agents check, but do not run

	// Percent is the available part of ObservedMS, rounded down to three decimals. It is nil if no time counts.
	Percent *float64 `json:"percent,omitempty"`

	// The outages are cut to the range, and leave out silenced time.
	Outages   int   `json:"outages"`
	DownMS    int64 `json:"down_ms"`
	LongestMS int64 `json:"longest_ms"`

	SilencedMS int64 `json:"silenced_ms"` // it was down during planned maintenance
	UnknownMS  int64 `json:"unknown_ms"`  // the records say nothing, or it did not exist yet
	ExcusedMS  int64 `json:"excused_ms"`  // it was gone, retired or paused, or had a minimum of 0
	ObservedMS int64 `json:"observed_ms"` // the time that counts, with DownMS

	// Runs is nil except for a job whose runs are known for a part of the range.
	Runs *RunCounts `json:"runs,omitempty"`
}

// RunCounts counts the runs of a job in a range, by whole days of UTC.
type RunCounts struct {
	Good int `json:"good"`
	Bad  int `json:"bad"`
	// KnownSince is set if earlier days of the range are unknown.
	KnownSince Time `json:"known_since,omitempty"`
}
