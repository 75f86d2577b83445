package notify

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// DefaultMinFiring outlasts Alertmanager's default group_wait of 30 s, and a group_interval as short.
// It notifies nobody of an alert that is resolved before its group is next flushed, such as a crash
// with a quick restart.
const DefaultMinFiring = 40 * time.Second

const (
	// Alertmanager resolves an alert at its endsAt, and forgets all alerts when it restarts. So
	// each alert is sent every resendEvery with an end that is validFor away, and for as long again
	// after it has ended.
	resendEvery = 30 * time.Second
	validFor    = 5 * time.Minute

	alertsPerPost = 1000

	maxLabels     = 16
	maxLabelBytes = 128 // of a name, and of a value
)

var alertNames = map[Kind]string{
	Blind: "RollcallClusterUnreachable", Gap: "RollcallEventsMissed", NoMajority: "RollcallMajorityLost", kindTest: "RollcallTest",
	kindOverflow: "RollcallTooManyAlerts", kindVoter: "RollcallVoterLost", kindMissing: "RollcallMissing",
	kindBelow: "RollcallTooFewInstances", kindEmpty: "RollcallNoInstances",
	kindDied: "RollcallInstanceDied", kindCritical: "RollcallCheckCritical",
	kindReceiver: "RollcallReceiverFailing", kindCertificate: "RollcallCertificateExpiring", kindRelease: "RollcallReleaseStuck",
	kindMail: "RollcallMailInTrouble", kindCheck: "RollcallCheckWarning",
	kindSpace: "RollcallSpaceShortage", kindBootstrap: "RollcallBootstrapUnsafe",
}

// labelName matches the names that every version of Alertmanager accepts.
var labelName = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_]*$`)

// ParseLabels parses NAME=VALUE pairs.
func ParseLabels(pairs []string) (map[string]string, error) {
	if len(pairs) > maxLabels {
		return nil, fmt.Errorf("want at most %d labels", maxLabels)
	}
	labels := map[string]string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		switch {
		case !labelName.MatchString(name) || len(name) > maxLabelBytes || value == "" || value != words.Line(value, maxLabelBytes):
			return nil, fmt.Errorf("%q: want NAME=VALUE, each of up to %d bytes, with letters, digits and _ in the name", pair, maxLabelBytes)
		case slices.Contains([]string{"alertname", "namespace", "service", "id"}, name):
			return nil, fmt.Errorf("%q: rollcall sets %s itself: choose another name", pair, name)
		}
		labels[name] = value
	}
	return labels, nil
}

// postedAlert is an element of POST /api/v2/alerts.
type postedAlert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`
}

// board is what Alertmanager has accepted from this process. A successor begins without it, and
// relies on State.
type board struct {
	alerts map[identity]entry // nil before the first post
	toldAt time.Time          // for State.ToldAt
	held   incident.Step      // the earliest end that is not resolved yet, or 0
	wakeAt time.Time          // when an alert changes without news; zero means never
}

type entry struct {
	alert
	startsAt, endedAt time.Time
}

func (b *board) wake(at time.Time) {
	if b.wakeAt.IsZero() || at.Before(b.wakeAt) {
		b.wakeAt = at
	}
}

// hold notes that Alertmanager keeps an alert until a time, although it has ended.
func (b *board) hold(a *alert, until time.Time) {
	if b.wake(until); a.ended != 0 && (b.held == 0 || a.ended < b.held) {
		b.held = a.ended
	}
}

// nextBoard returns what Alertmanager is to have now.
func (s *Sender) nextBoard(incidents []*incident.Incident, now time.Time) board {
	old, next := s.board.alerts, board{alerts: map[identity]entry{}, toldAt: s.state.ToldAt}
	minFiring := cmp.Or(s.MinFiring, DefaultMinFiring)
	wanted := s.wantedAlerts(incidents, &next, now)
	for id, e := range old {
		if _, ok := wanted[id]; !ok {
			e.over, e.unheard = true, false
			wanted[id] = &e.alert
		}
	}
	for id, a := range wanted {
		e, known := old[id]
		switch firing := known && e.endedAt.IsZero(); {
		case firing:
		case !a.over && a.silenced && old != nil: // a silence ends no alert, and lets none begin
			continue
		case !a.over || a.unheard:
			if e = (entry{startsAt: now}); a.unheard || old != nil {
				next.toldAt = now
			}
		case known && now.Sub(e.endedAt) < validFor:
		case known || old != nil && !s.inherits(a):
			continue
		case now.Sub(s.inherited.ToldAt) < minFiring: // it may be firing or resolved, so it must not be sent as either
			next.hold(a, s.inherited.ToldAt.Add(minFiring))
			continue
		default:
			e = entry{startsAt: now, endedAt: now}
		}
		if e.alert = *a; a.over && e.endedAt.IsZero() {
			if until := e.startsAt.Add(minFiring); now.Before(until) {
				next.hold(a, until)
			} else {
				e.endedAt = now
			}
		}
		next.alerts[id] = e
	}
	return next
}

// inherits reports whether a predecessor may have left an alert firing that has ended.
func (s *Sender) inherits(a *alert) bool {
	return a.ended > s.state.Settled && a.raised <= s.inherited.Step
}

// Prolong makes one attempt to tell Alertmanager that the alerts of the open incidents last for a time,
// unless they are resolved sooner. It is for a sender that may be the last one for a while.
func (r *Receiver) Prolong(ctx context.Context, in Input, d time.Duration) error {
	s, now := NewSender(r, State{Step: in.Step, Settled: in.Step}, nil), time.Now()
	return r.deliver(ctx, s.alertmanagerRequests(s.nextBoard(r.choose(in, in.Step), now), now.Add(d)))
}

// alertmanagerRequests returns the posts of a board, whose firing alerts are valid until a time.
func (s *Sender) alertmanagerRequests(b board, until time.Time) (requests []request) {
	posted := make([]postedAlert, 0, len(b.alerts))
	for _, e := range b.alerts {
		p := postedAlert{
			Labels: map[string]string{
				"alertname": alertNames[e.kind], "severity": "critical", "namespace": e.ns, "service": e.service, "id": e.id,
			},
			Annotations: map[string]string{
				"summary": disarm(withChildren(e.text, e.children)), "description": disarm(e.output), "kind": e.about.Kind, "name": e.about.Name,
			},
			GeneratorURL: s.Dashboard.link(e.ns, e.page),
			// Not the time of the death: Alertmanager skips group_wait for an alert that is older than
			// that, and would notify of the first one alone.
			StartsAt: e.startsAt.UTC(),
			EndsAt:   until.UTC(),
		}
		if !e.over && (!s.Partial || e.about.Kind != wire.SubjectService) {
			p.Annotations["state"] = e.about.State
		}
		maps.DeleteFunc(p.Annotations, func(_, value string) bool { return value == "" })
		if e.kind == Gap || e.warning {
			p.Labels["severity"] = "warning"
		}
		maps.Copy(p.Labels, s.Labels)
		maps.DeleteFunc(p.Labels, func(_, value string) bool { return value == "" })
		if !e.endedAt.IsZero() {
			if p.EndsAt = e.endedAt.UTC(); e.outcome != "" {
				p.Annotations["outcome"] = disarm(e.outcome)
			}
		}
		if p.EndsAt.Before(p.StartsAt) { // the clock was set back, and Alertmanager would refuse the alert
			p.StartsAt = p.EndsAt
		}
		posted = append(posted, p)
	}
	for batch := range slices.Chunk(posted, alertsPerPost) {
		requests = append(requests, jsonRequest(batch))
	}
	return requests
}
