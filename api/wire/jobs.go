package wire

import "time"

// The paths of jobs.
const (
	PathJobs     = "/v1/jobs"
	PathPingKeys = "/v1/ping-keys"
	PathPing     = "/ping" // followed by /KEY/JOB, as in the API of healthchecks.io
)

const (
	// DefaultJobGrace is the grace of a schedule that names none.
	DefaultJobGrace = time.Hour
	// MaxRunOutput is how many bytes of the end of a run's output are kept.
	MaxRunOutput = 4096
	// PingKeyPrefix begins the text of a ping key.
	PingKeyPrefix = "rcp_"

	// RunHeartbeatEvery is the time between two heartbeats of a run. After RunHeartbeatTimeout without one, it is silent.
	RunHeartbeatEvery   = 10 * time.Second
	RunHeartbeatTimeout = 40 * time.Second
)

// The results of a Run.
const (
	RunRunning = "running"
	RunOK      = "ok"
	RunFailed  = "failed"
	RunStopped = "stopped" // it was asked to stop, which is no failure and no success
	RunMissed  = "missed"  // stands for all runs that were missed in a row
	RunHung    = "hung"    // it did not end in time, or its heartbeats stopped
	RunUnknown = "unknown" // a later run ended first, or a restore came before its end
	RunLog     = "log"     // no run, but output that arrived between runs
)

// The states of a Job, in the order of a list.
const (
	JobFailed  = "failed"
	JobHung    = "hung"
	JobLate    = "late" // it has missed a run
	JobRunning = "running"
	JobWaiting = "waiting" // for its first run since it was declared or resumed
	JobOK      = "ok"
	JobPaused  = "paused"
)

// Timing says when a job must run: on a Schedule, or within TTLMS after its last run.
type Timing struct {
	Schedule string `json:"schedule,omitempty"` // a cron expression
	TZ       string `json:"tz,omitempty"`       // of the schedule; UTC if empty
	TTLMS    int64  `json:"ttl_ms,omitempty"`
	// GraceMS is how late a run may be. 0 means DefaultJobGrace with a schedule, and none with a TTL.
	GraceMS int64 `json:"grace_ms,omitempty"`
	// MaxDurationMS is how long a run may take after it has signaled its start. 0 means the grace.
	MaxDurationMS int64 `json:"max_duration_ms,omitempty"`
}

// Job is an id that pings, or is declared to.
type Job struct {
	NS      string   `json:"ns"`
	ID      string   `json:"id"`
	Service string   `json:"service,omitempty"`
	Tags    []string `json:"tags,omitempty"`
	State   string   `json:"state"` // a failed, hung or late job stays so until a later run succeeds
	Timing
	Declared bool `json:"declared,omitempty"`
	// Warning follows the name of a job whose run is silent, or was stopped and not repeated.
	Warning string `json:"warning,omitempty"`

	DueAt        Time  `json:"due_at,omitempty"`        // of the next run, or of the first one that a late job has missed
	RunningSince Time  `json:"running_since,omitempty"` // the start of its oldest run in progress
	RetryUntil   Time  `json:"retry_until,omitempty"`   // a run has failed, which is reported unless a retry starts by then, and succeeds
	LastRun      *Run  `json:"last_run,omitempty"`      // the latest that succeeded, failed or hung, without its output
	SucceededAt  Time  `json:"succeeded_at,omitempty"`  // when its latest successful run ended
	Runs         []Run `json:"runs,omitempty"`          // newest first; only from GET /v1/jobs/{id}
}

// Run is one run of a job.
type Run struct {
	ID        string `json:"id,omitempty"`
	Result    string `json:"result"`
	Reason    string `json:"reason,omitempty"` // why it counts as failed, missed or hung
	Host      string `json:"host,omitempty"`
	StartedAt Time   `json:"started_at,omitempty"` // if the job signaled it; with RunMissed, when the first run was due
	EndedAt   Time   `json:"ended_at,omitempty"`   // or when the cluster gave up waiting
	// DurationMS is set if a run that has a start has succeeded or failed.
	DurationMS int64  `json:"duration_ms,omitempty"`
	Output     string `json:"output,omitempty"`
}

// Jobs is the response to GET /v1/jobs.
type Jobs struct {
	Jobs   []Job          `json:"jobs"`
	Total  int            `json:"total"`  // on all pages
	Counts map[string]int `json:"counts"` // likewise, by state
}

// RunReport is the body of POST /v1/jobs/{id}/runs, whose query is that of a ping.
type RunReport struct {
	// ID pairs the start of a run with its end, and makes retries safe.
	ID    string `json:"id,omitempty"`
	Start bool   `json:"start,omitempty"` // or else the run has ended
	// Once refuses a start with CodeIDTaken if another run was started with Once for the same time of the
	// schedule, or if one is in progress. It needs an ID.
	Once bool `json:"once,omitempty"`
	// RetryFailed, with Once, grants the run again if it has reported a failure or a stop.
	RetryFailed bool `json:"retry_failed,omitempty"`
	// Heartbeat says that the run with this ID is in progress, and promises to say so every RunHeartbeatEvery. It
	// starts a run that is not known. A run that falls silent is hung.
	Heartbeat bool `json:"heartbeat,omitempty"`
	// Alive is Heartbeat for a run whose silence is only a warning.
	Alive bool `json:"alive,omitempty"`
	// Stopped ends a run that was asked to stop. Without an ID, it ends a run that has fallen silent.
	Stopped bool `json:"stopped,omitempty"`
	// FiredAt is when cron started the job, by the job's clock. With it, a delayed request claims the right run, and
	// shows the right time zone.
	FiredAt    Time   `json:"fired_at,omitempty"`
	Host       string `json:"host,omitempty"`
	DurationMS int64  `json:"duration_ms,omitempty"` // as the job has measured it
	Output     string `json:"output,omitempty"`
}

// NewPingKey is the body of POST /v1/ping-keys.
type NewPingKey struct {
	Name       string   `json:"name,omitempty"`
	Jobs       []string `json:"jobs"`                  // ids, or prefixes that end in *
	KeepOutput bool     `json:"keep_output,omitempty"` // the bodies of its pings are stored

	// The key gives these to the jobs that have none.
	Service string   `json:"service,omitempty"`
	Tags    []string `json:"tags,omitempty"`
}

// PingKey describes a credential for PathPing.
type PingKey struct {
	ID string `json:"id"`
	NS string `json:"ns"`
	NewPingKey
	CreatedAt Time   `json:"created_at"`
	RevokedAt Time   `json:"revoked_at,omitempty"`
	Key       string `json:"key,omitempty"` // only in the response that creates it
}

// PingKeys is the response to GET /v1/ping-keys.
type PingKeys struct {
	Keys []PingKey `json:"keys"`
}
