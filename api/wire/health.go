package wire

// Paths of the summaries that a node computes for people.
const (
	PathOverview     = "/v1/overview"
	PathAvailability = "/v1/availability"
	PathNamespaces   = "/v1/namespaces"
)

// The statuses of a service, the worst first. Later releases may add more.
const (
	StatusDown      = "down"      // no instance is alive, after a failure or while an incident is open or a lease is held
	StatusDegraded  = "degraded"  // an incident is open or a lease is held, but some instances are alive
	StatusStopped   = "stopped"   // no instance is alive: the last ones left or are draining
	StatusRecovered = "recovered" // an incident or a hold ended within the window
	StatusOK        = "ok"
)

// RecoveredFromHold is the ServiceHealth.RecoveredFrom of a service whose leases were held.
const RecoveredFromHold = "held"

// SeriesLength is the number of equal intervals in ServiceHealth.Series.
const SeriesLength = 60

// Counts has the numbers of leases in each state.
type Counts struct {
	Alive    int `json:"alive"`
	Draining int `json:"draining"` // without the critical ones
	Critical int `json:"critical"` // draining because a check is critical
	Held     int `json:"held"`
	Missing  int `json:"missing"` // that the open incidents still need
}

// StatusCounts has the numbers of services in each status.
type StatusCounts struct {
	Down      int `json:"down"`
	Degraded  int `json:"degraded"`
	Stopped   int `json:"stopped"`
	Recovered int `json:"recovered"`
	OK        int `json:"ok"`
}

// Window is the time that a summary covers.
type Window struct {
	Since Time `json:"since"` // as requested
	Until Time `json:"until"` // when the node computed the summary
	// KeptSince is set if the events before it are not kept, and it is later than Since.
	KeptSince Time `json:"kept_since,omitempty"`
}

// ServiceHealth says how a service is doing, and how it did within a Window.
type ServiceHealth struct {
	Service     string `json:"service"`
	Status      string `json:"status"`
	StatusSince Time   `json:"status_since,omitempty"` // left out if it is not known
	// RecoveredFrom is set with StatusRecovered. It is the cause of an incident, or RecoveredFromHold.
	RecoveredFrom string `json:"recovered_from,omitempty"`
	Counts        Counts `json:"counts"`
	Deaths        int    `json:"deaths"` // within the window
	// LastDeath is the newest kept end record of an instance that died, without tags and meta.
	LastDeath *Certificate `json:"last_death,omitempty"`
	// ObservedMS is the part of the window that counts, and DownMS the part of that in an outage. The time before the
	// service existed does not count, nor does unknown time, nor ExcusedMS, in which it was retired or had a minimum of 0.
	ObservedMS int64 `json:"observed_ms"`
	DownMS     int64 `json:"down_ms"`
	ExcusedMS  int64 `json:"excused_ms,omitempty"`
	// SilencedMS is the time in outages that were planned maintenance. It is in neither ObservedMS nor DownMS.
	SilencedMS int64 `json:"silenced_ms,omitempty"`
	// Series has the fewest alive instances in each interval of the window, and -1 for an interval
	// that was not observed. It is left out if every value equals Counts.Alive.
	Series []int `json:"series,omitempty"`
	// Instances are some of those that need attention. Only the first services of an Overview have them.
	Instances []Instance `json:"instances,omitempty"`
	// Thing is set for a request with things=true.
	Thing *Thing `json:"thing,omitempty"`
}

// Overview is the response to GET /v1/overview.
type Overview struct {
	Window   Window          `json:"window"`
	Counts   Counts          `json:"counts"`
	Deaths   int             `json:"deaths"` // within the window
	Statuses StatusCounts    `json:"statuses"`
	Services []ServiceHealth `json:"services"` // one page: the worst status first
	Voters   Voters          `json:"voters"`
	Verdict  *Verdict        `json:"verdict,omitempty"` // for a request with things=true
}

// Voters says how many voters the cluster has, and how many of them do not respond. Both include
// the two that lost their votes when five voters became three, while one of them is missing.
type Voters struct {
	Total   int `json:"total"`
	Missing int `json:"missing"`
}

// Availability is the response to GET /v1/availability.
type Availability struct {
	Window      Window        `json:"window"`
	Health      ServiceHealth `json:"health"`
	Outages     []Outage      `json:"outages"`      // the newest first; at most DefaultLimit
	OutageCount int           `json:"outage_count"` // with those that are not listed
}

// Outage is a time in which a service was unavailable.
type Outage struct {
	From   Time  `json:"from"`
	To     Time  `json:"to,omitempty"` // left out while it lasts
	DownMS int64 `json:"down_ms"`      // the part of it in which no instance was alive
	Before int   `json:"before"`       // alive instances before it
	Fewest int   `json:"fewest"`       // the fewest alive instances during it
	Deaths int   `json:"deaths"`

	// SilencedMS is how long it was planned maintenance.
	SilencedMS int64 `json:"silenced_ms,omitempty"`
}

// Namespaces is the response to GET /v1/namespaces.
type Namespaces struct {
	Namespaces []NamespaceHealth `json:"namespaces"` // one page: those with trouble first
	Total      int               `json:"total"`
}

// NamespaceHealth summarises a namespace that has leases, kept end records or kept events.
type NamespaceHealth struct {
	NS       string       `json:"ns"`
	Counts   Counts       `json:"counts"`
	Statuses StatusCounts `json:"statuses"`
	// Kinds is set for a request with things=true.
	Kinds *[]KindCount `json:"kinds,omitempty"`
}
