package wire

// The kinds of a Subject.
const (
	SubjectMachine   = "machine"   // the lease of an agent; its name is the node name, without "agent:"
	SubjectJob       = "job"       // a pinged lease
	SubjectInstance  = "instance"  // an id without a service, or one that is expected
	SubjectService   = "service"   // instances that can replace each other
	SubjectLock      = "lock"      // its holders and waiters, likewise
	SubjectNode      = "node"      // a voter of the cluster itself
	SubjectNamespace = "namespace" // only with IncidentOverflow
)

// The causes of an Incident and of a Failure.
const (
	IncidentDied      = "died"
	IncidentCritical  = "critical"   // a health check
	IncidentCrashLoop = "crash_loop" // an id keeps registering again without having left
	IncidentMissing   = "missing"    // an Expectation is broken, or the last server of a service was stopped
	IncidentOverflow  = "overflow"   // the limit of open incidents is reached
)

// The outcomes of an Incident.
const (
	OutcomeRecovered = "recovered"
	OutcomeFinished  = "finished"  // the only instance was healthy again, and then left cleanly
	OutcomeRetired   = "retired"   // likewise, for a job
	OutcomePaused    = "paused"    // somebody paused the job
	OutcomeDismissed = "dismissed" // by a person
	OutcomeWithdrawn = "withdrawn" // the broken Expectation was deleted, the node was removed, or a deploy has left the service smaller
)

// The severities of an Incident.
const (
	SeverityCritical = "critical" // an outage has outlasted its grace
	SeverityWarning  = "warning"
)

// The sources of an Incident that is not about the health of its subject.
const (
	SourceReceiver    = "receiver"    // a receiver of notifications fails; the kind is SubjectNode
	SourceSpace       = "space"       // the cluster has a Shortage; the kind is SubjectNode, and the name is "cluster"
	SourceBootstrap   = "bootstrap"   // a node has Node.BootstrapsAlone beside others that could vote; the kind is SubjectNode
	SourceCertificate = "certificate" // a checked certificate expires soon; the kind is SubjectInstance
	SourceJob         = "job"         // a job has a Warning, or is overdue while a registered lease has its id; the kind is SubjectJob
	SourceCheck       = "check"       // a check of an instance or a machine has warned for the grace period; the kind is SubjectInstance
	SourceRelease     = "release"     // a program has never passed its check, so it has no lease; the kind is SubjectInstance
	SourceMail        = "mail"        // messages fail, are dead letters or have expired unread; the kind is SubjectInstance
)

// Subject is what an incident or an expectation is about.
type Subject struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// Incident is a time during which something was wrong with one subject.
type Incident struct {
	ID      uint64  `json:"id"`
	NS      string  `json:"ns"`
	Subject Subject `json:"subject"`
	Service string  `json:"service,omitempty"` // the subject, or the service that it belongs to
	Cause   string  `json:"cause"`             // of its beginning; it never changes
	Summary string  `json:"summary"`           // one sentence: what is wrong, or how it ended
	// Advice names the commands that help with a stopped service, an unmet minimum or a blocked job.
	Advice string `json:"advice,omitempty"`

	// Thing is the subject as PathThings lists it.
	Thing *ThingRef `json:"thing,omitempty"`

	// Severity is SeverityCritical during an outage, and after the end of an incident that had one.
	Severity string `json:"severity,omitempty"`
	Source   string `json:"source,omitempty"`
	// Machines and Tags are those of the instances that the subject lacks, and in an outage also of the others.
	Machines []string `json:"machines,omitempty"`
	Tags     []string `json:"tags,omitempty"`

	Since   Time   `json:"since"`
	EndedAt Time   `json:"ended_at,omitempty"`
	Outcome string `json:"outcome,omitempty"`

	Healthy int `json:"healthy"` // instances now, or at the end
	Wanted  int `json:"wanted"`  // instances with which the subject has recovered
	// Fleet says that the subject is a service of devices, and that Healthy and Wanted count those.
	Fleet bool `json:"fleet,omitempty"`

	Failures []Failure `json:"failures,omitempty"` // oldest first
	Unlisted int       `json:"unlisted,omitempty"` // failures beyond those

	// Mailboxes has the mailboxes in trouble, with SourceMail. Only the route of a single incident has more than ten.
	Mailboxes         []IncidentMailbox `json:"mailboxes,omitempty"`
	UnlistedMailboxes int               `json:"unlisted_mailboxes,omitempty"` // mailboxes beyond those

	Flapping  bool       `json:"flapping,omitempty"`
	Silenced  bool       `json:"silenced,omitempty"`
	Dismissal *Dismissal `json:"dismissal,omitempty"`
}

// IsStop reports whether the incident is about a service that has had no server since its last one was stopped.
func (in *Incident) IsStop() bool {
	return in.Subject.Kind == SubjectService && in.Advice != "" && len(in.Failures) > 0
}

// IncidentMailbox counts the messages in trouble of one id, or of an owner with that name.
type IncidentMailbox struct {
	ID      string `json:"id"`
	Failing int    `json:"failing,omitempty"` // nacked messages, of which one has failed for a minute
	Held    int    `json:"held,omitempty"`    // messages that wait behind those
	Dead    int    `json:"dead,omitempty"`    // dead letters
	Expired int    `json:"expired,omitempty"` // messages that expired unread with the default TTL
}

// InTrouble reports whether the mailbox has a failing, dead or expired message.
func (b IncidentMailbox) InTrouble() bool { return b.Failing+b.Dead+b.Expired > 0 }

// Failure is what happened to one id during an incident.
type Failure struct {
	ID      string   `json:"id"`
	Cause   string   `json:"cause"` // of the latest
	At      Time     `json:"at"`    // likewise
	Text    string   `json:"text"`  // likewise, as a sentence
	Count   int      `json:"count"` // how often it has failed
	Service string   `json:"service,omitempty"`
	Machine string   `json:"machine,omitempty"` // whose agent registered it
	Host    string   `json:"host,omitempty"`    // on which it ran, if it said so and no agent registered it
	Tags    []string `json:"tags,omitempty"`
	// RunsOn is Machine, or else the name of the agent on Host at the time of the failure, or else Host.
	RunsOn string `json:"runs_on,omitempty"`
	// WithMachine says that it died only because its machine did.
	WithMachine bool `json:"with_machine,omitempty"`
	// BackAt is since when this id itself is healthy again.
	BackAt Time `json:"back_at,omitempty"`
	// PassesAgain says that its failed check passes now, but has not for long enough to set BackAt.
	PassesAgain bool `json:"passes_again,omitempty"`
	// Result is set if the latest failure is a recorded Run of a job, and Output has that run's last lines.
	Result string `json:"result,omitempty"`
	Output string `json:"output,omitempty"`
}

// Dismissal says who ended an incident, and why.
type Dismissal struct {
	Author string `json:"author,omitempty"`
	Reason string `json:"reason,omitempty"`
	At     Time   `json:"at"`
}

// Expectation declares that a machine, an instance, a service or a lock must be there, or that a job must run.
type Expectation struct {
	NS      string  `json:"ns"`
	Subject Subject `json:"subject"`
	// LockName is the name of a lock, if that differs from its key in Subject.
	LockName string `json:"lock_name,omitempty"`
	// Min is the least number of healthy instances of a service. With 0 it may scale to zero: a clean stop of its
	// last server is no outage. Other subjects need one.
	Min int `json:"min,omitempty"`
	// Tolerate is how many failures in a row open no incident.
	Tolerate int `json:"tolerate,omitempty"`
	// GraceMS is how long the subject may be missing. 0 means the default.
	GraceMS int64 `json:"grace_ms,omitempty"`
	// CreatedAt is set by the cluster. The grace begins no earlier.
	CreatedAt Time `json:"created_at,omitempty"`

	// With GraceMS, these are the Timing of a job. Those that are set override what its pings say.
	Schedule      string `json:"schedule,omitempty"`
	TZ            string `json:"tz,omitempty"`
	TTLMS         int64  `json:"ttl_ms,omitempty"`
	MaxDurationMS int64  `json:"max_duration_ms,omitempty"`

	// Only a job has these. They override its pings too.
	Service string    `json:"service,omitempty"`
	Tags    *[]string `json:"tags,omitempty"`
	// AwaitRetry reports a failed run only if no retry has succeeded when the grace ends.
	AwaitRetry bool `json:"await_retry,omitempty"`
}

// Timing returns what the expectation of a job says about its runs.
func (x *Expectation) Timing() Timing {
	return Timing{Schedule: x.Schedule, TZ: x.TZ, TTLMS: x.TTLMS, GraceMS: x.GraceMS, MaxDurationMS: x.MaxDurationMS}
}

// What the name of a Silence is compared with.
const (
	MatchAny     = "any" // an id, a service, a machine, a lock or a node
	MatchID      = "id"
	MatchService = "service"
	MatchMachine = "machine"
	MatchTag     = "tag"
)

// Silence keeps incidents from being reported until a time. NS, Match and Name identify it, together
// with Schedule, or else with From.
type Silence struct {
	NS        string `json:"ns"`
	Match     string `json:"match"`
	Name      string `json:"name"`
	CreatedAt Time   `json:"created_at"`
	Until     Time   `json:"until"`
	Author    string `json:"author,omitempty"`
	Reason    string `json:"reason,omitempty"`

	// From is when a planned silence begins. With a Schedule, From and Until are those of the current window, or else of the next.
	From     Time   `json:"from,omitempty"`
	Schedule string `json:"schedule,omitempty"` // a cron expression: when each window begins
	TZ       string `json:"tz,omitempty"`       // of the schedule
	ForMS    int64  `json:"for_ms,omitempty"`   // the length of each window

	// SparesCluster says that a bound token has set it, so that it covers no node or receiver of the cluster. Only a
	// silence with MatchAny in DefaultNS can have it. It is a part of the silence's identity.
	SparesCluster bool `json:"spares_cluster,omitempty"`
}
