package wire

// The paths of things: services, machines, jobs, locks, rooms, people and devices.
const (
	PathThings   = "/v1/things"
	PathDescribe = "/v1/describe"
)

// ThingRef identifies a thing within its namespace. docs/reference/status.md lists the kinds and states;
// later releases may add more.
type ThingRef struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`            // as its user wrote it
	State string `json:"state,omitempty"` // one word; absent in an incident that has ended

	// Watched marks a service that runs elsewhere, and that agents only probe.
	Watched bool `json:"watched,omitempty"`
}

// Thing is something that a user runs or serves, with its state.
type Thing struct {
	NS string `json:"ns"`
	ThingRef
	Since  Time   `json:"since,omitempty"`  // of its state, if that is known
	Reason string `json:"reason,omitempty"` // for people

	// Notice says why not all is well with a thing that is not in trouble, such as a check that warns. Reason says so
	// too. docs/reference/status.md lists the notices.
	Notice string `json:"notice,omitempty"`

	// Severity is set exactly if the thing is in trouble.
	Severity string `json:"severity,omitempty"`
	Silenced bool   `json:"silenced,omitempty"`
	Incident uint64 `json:"incident,omitempty"`
	// Cause is the thing whose trouble explains this one's, such as the machine with which a service has died.
	Cause *ThingRef `json:"cause,omitempty"`

	ID      string `json:"id,omitempty"`    // the lease of a machine, the key of a lock, or the service of the leases that watch a service
	Label   string `json:"label,omitempty"` // the name in a person's profile
	Service string `json:"service,omitempty"`
	Machine string `json:"machine,omitempty"`
	Address string `json:"address,omitempty"` // with the port

	// Count is the number of a service's healthy instances, a lock's holders, a room's people or a person's devices.
	Count int `json:"count,omitempty"`
	// Waiting is the number of a lock's waiters, or of the messages that wait for a person or a device.
	Waiting int `json:"waiting,omitempty"`
	// MailHidden says that the token may not count all mail, so more messages may wait than Waiting says.
	MailHidden bool `json:"mail_hidden,omitempty"`
}

// Things is the response to GET /v1/things.
type Things struct {
	Things     []Thing     `json:"things"` // one page: those in trouble, the gravest first, then those with a notice, and then the others by kind and name
	NextCursor string      `json:"next_cursor,omitempty"`
	Kinds      []KindCount `json:"kinds"` // whatever the filters are
	Voters     Voters      `json:"voters"`
	Verdict    *Verdict    `json:"verdict,omitempty"` // whatever the filters are
}

// Verdict says in one sentence how the things are.
type Verdict struct {
	Level    string `json:"level"`             // "critical" or "warning" in trouble, "ok" if all is well, else "notice"; more may follow
	Headline string `json:"headline"`          // such as "Machine db1 is dead" or "No incident is open"
	Details  string `json:"details,omitempty"` // follows a semicolon: "2 more incidents" or "4 services are stopped"

	// NS and Name are set if Headline names a thing.
	NS   string `json:"ns,omitempty"`
	Name string `json:"name,omitempty"`

	// Shortage is set while the cluster refuses writes for lack of space, which concerns every namespace.
	Shortage *Shortage `json:"shortage,omitempty"`
}

// KindCount counts the things of one kind.
type KindCount struct {
	Kind     string       `json:"kind"`
	Total    int          `json:"total"`
	Trouble  int          `json:"trouble"`
	Silenced int          `json:"silenced"` // of those in trouble
	States   []StateCount `json:"states"`   // the worst first
}

// StateCount counts the things of one kind and state.
type StateCount struct {
	State string `json:"state"`
	Count int    `json:"count"`
}

// Description is the response to GET /v1/describe.
type Description struct {
	Thing
	Incidents []Incident `json:"incidents"` // the open ones that concern it

	// Parts is one page of a service's instances, a machine's instances and jobs, a room's people, or the rooms of a
	// person or a device.
	Parts      []Thing `json:"parts"`
	NextCursor string  `json:"next_cursor,omitempty"`

	Agent     *Agent         `json:"agent,omitempty"`
	Checks    []ThingCheck   `json:"checks,omitempty"`    // of a machine and of its instances in Parts, or of an instance
	Mailboxes []ThingMailbox `json:"mailboxes,omitempty"` // those of a person, a device or an instance that have messages
	History   *Outages       `json:"history,omitempty"`   // for the kinds that have outages
}

// Agent describes the agent of a machine.
type Agent struct {
	Version  string   `json:"version,omitempty"`
	Problems []string `json:"problems,omitempty"`
}

// ThingCheck is a health check that an agent or the Consul API has registered.
type ThingCheck struct {
	Name     string `json:"name"`
	Instance string `json:"instance,omitempty"` // absent for a check of the machine itself
	Status   string `json:"status"`             // passing, warning or critical
	Output   string `json:"output,omitempty"`
}

// ThingMailbox counts the messages in the mailbox of one id.
type ThingMailbox struct {
	ID      string `json:"id"`
	Pending int    `json:"pending"`
	Dead    int    `json:"dead"`
}

// Outages has the outages of a thing from Since to Until.
type Outages struct {
	Since   Time         `json:"since"`
	Until   Time         `json:"until"`
	Count   int          `json:"count"`
	TotalMS int64        `json:"total_ms"` // without SilencedMS
	Outages []OutageSpan `json:"outages"`  // oldest first
	Unknown []OutageSpan `json:"unknown"`  // the times whose records are gone, oldest first
	Excused []OutageSpan `json:"excused"`  // the times in which it was retired, stopped cleanly or had a minimum of 0, oldest first

	// SilencedMS is the part of the outages that was planned maintenance.
	SilencedMS int64 `json:"silenced_ms,omitempty"`
	// ExcusedMS is the length of Excused.
	ExcusedMS int64 `json:"excused_ms,omitempty"`
}

// OutageSpan is a period of Outages.
type OutageSpan struct {
	From     Time   `json:"from"`
	To       Time   `json:"to,omitempty"` // absent while it lasts
	Incident uint64 `json:"incident,omitempty"`

	// SilencedMS is how long an outage was planned maintenance.
	SilencedMS int64 `json:"silenced_ms,omitempty"`
}
