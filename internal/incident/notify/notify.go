// Package notify tells a receiver about incidents: Slack, ntfy, Alertmanager, a webhook or e-mail. The
// nodes and rollcall watch --format both use it. It has no rules about what is wrong.
//
// It delivers state, not events. Whatever has a stamp after the step in a receiver's [State] is news,
// so a receiver that is down needs no queue. A [Sender] decides when to send, and retries.
package notify

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/webhook"
)

// OutcomeForgotten is the outcome of an incident that its owner no longer tracks, though nothing has
// come back. Only rollcall watch --forget-after uses it.
const OutcomeForgotten = "forgotten"

// Receiver says where messages go, and how.
type Receiver struct {
	Name   string // of a node's receiver; it is no secret
	Format Format
	Target *webhook.Target // unless the format is Email
	Mailer Mailer          // for Email

	Template *Template // of a Webhook; nil sends rollcall's own body
	MaxText  int       // bytes of the text of a Webhook; 0 means the default

	Filter    Filter
	NS        string            // of notices; may be empty
	Labels    map[string]string // added to every alert, or to the title of every message
	Dashboard Dashboard
	// Partial says that the rules see only some instances of a service, and so cannot tell its state.
	Partial bool
	// Uniform is by-severity: false. A failure then gets the labels and the priority of an outage, and a warning
	// that turns critical is no news.
	Uniform  bool
	Resolved Resolved

	GroupWait time.Duration // news is sent when there has been no more for this long
	Remind    time.Duration // between reminders of open incidents; 0 sends none
	// MinFiring is how long Alertmanager has an alert at least; 0 means DefaultMinFiring.
	MinFiring time.Duration
	// Grace is the age from which an incident that a failure has opened also raises the alerts about a minimum.
	Grace time.Duration

	Timeout    time.Duration // of one attempt
	RetryPause time.Duration // after the first failure
	Tries      uint          // per message; 0 means no limit
	SkipFailed bool          // after the last try, drop the message instead of returning an error
	// RefusalPauses follow the first permanent refusals in a row, in place of a minute each.
	RefusalPauses []time.Duration

	// TimeoutName and Advice complete errors: the flag that sets Timeout, and what to do about a
	// permanent refusal. Both may be empty.
	TimeoutName, Advice string
}

// Resolved says how people get good news. The zero value is like ResolvedSend.
type Resolved string

// The ways.
const (
	ResolvedSend  Resolved = "send"
	ResolvedQuiet Resolved = "quiet" // without a sound
	ResolvedOff   Resolved = "off"
)

// Mailer sends e-mail.
type Mailer interface {
	Host() string
	Send(ctx context.Context, subject, body string) error
}

// PartialError says that a message was accepted, but not for all of its recipients. It is not sent again.
type PartialError struct{ Reason string }

func (e *PartialError) Error() string { return e.Reason }

// Host returns the part of the receiver's address that is no secret.
func (r *Receiver) Host() string {
	if r.Format == Email {
		return r.Mailer.Host()
	}
	return r.Target.URL.Host
}

// Input has the incidents as of a step. They may change only together with Step.
type Input struct {
	Step  incident.Step
	Open  []*incident.Incident // the gravest first; hidden ones are skipped
	Ended []*incident.Incident // the latest end first; those up to State.Settled are not needed
}

// State is what a receiver has accepted. Its JSON is stored, in the cluster and in state files.
type State struct {
	Step incident.Step `json:"step"`
	// Settled is the step up to which all ends were delivered. It is behind Step while Alertmanager
	// must keep an alert that has ended.
	Settled incident.Step `json:"settled"`
	// New says that the receiver has yet to hear of the incidents that were open at Step.
	New bool `json:"new,omitempty"`

	ToldAt     time.Time `json:"told_at,omitzero"` // when Alertmanager last got a new alert
	RemindedAt time.Time `json:"reminded_at,omitzero"`

	Notices []Notice `json:"notices,omitempty"` // at most one per kind
}

// NewState returns the state of a receiver that begins at a step, with the incidents that are open then.
func NewState(step incident.Step) State { return State{Step: step, Settled: step, New: true} }

// Notice is a trouble of the sender itself, which is no incident.
type Notice struct {
	Kind    Kind   `json:"kind"`
	ID      string `json:"id,omitempty"` // of the node that has the trouble
	Text    string `json:"text"`
	Told    bool   `json:"told,omitempty"`
	Over    bool   `json:"over,omitempty"`
	Outcome string `json:"outcome,omitempty"` // if it is empty, no message reports the end
}

// Kind says what an alert is about. The values of notices are stored.
type Kind string

// The kinds of notices.
const (
	Blind      Kind = "blind"       // the notifier cannot follow the cluster
	Gap        Kind = "gap"         // it has missed events
	NoMajority Kind = "no_majority" // a node has no leader
)

const (
	kindTest        Kind = "test"
	kindOverflow    Kind = "overflow"
	kindVoter       Kind = "voter"
	kindReceiver    Kind = wire.SourceReceiver
	kindSpace       Kind = wire.SourceSpace
	kindBootstrap   Kind = wire.SourceBootstrap
	kindCertificate Kind = wire.SourceCertificate
	kindCheck       Kind = wire.SourceCheck
	kindRelease     Kind = wire.SourceRelease
	kindMail        Kind = wire.SourceMail
	kindMissing     Kind = "missing" // an expected machine, instance or lock
	kindBelow       Kind = "below"   // a service has fewer instances than its minimum
	kindEmpty       Kind = "empty"   // it has none, and its minimum is above 1
	kindDied        Kind = "died"
	kindCritical    Kind = "critical"
)
