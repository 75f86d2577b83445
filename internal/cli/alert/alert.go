// Package alert turns the events of a watch into alerts, and delivers those to Alertmanager,
// Slack or ntfy.
//
// It delivers state, not events: a book holds one alert for each thing that is wrong, and
// records what the receiver has been told of it. So a receiver that is down needs no queue, and
// an id that dies a thousand times takes one record. The book and the tracker that fills it take
// time as an argument; [Notifier] has the clock, the goroutines and the I/O.
package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// maxAlerts limits the alerts about single instances. One more alert counts the rest.
	maxAlerts = 10_000

	// settleTime is how long a recovery must last. A job that registers only to report its next
	// failure is not back.
	settleTime = time.Second

	// An alert is flapping from its flapRounds-th round, if each round began within flapMemory
	// after the one before had ended. Its recovery must then last for flapHold.
	flapRounds = 3
	flapMemory = 30 * time.Minute
	flapHold   = 10 * time.Minute
)

// kind says what an alert is about. Its values are stored in state files.
type kind string

const (
	kindBlind    kind = "blind"    // the notifier cannot follow the cluster
	kindGap      kind = "gap"      // it has missed events
	kindOverflow kind = "overflow" // there are more than maxAlerts
	kindBelow    kind = "below"    // a service has fewer instances than its minimum
	kindEmpty    kind = "empty"    // it has none, and its minimum is above 1
	kindDied     kind = "died"
	kindCritical kind = "critical"
	kindTest     kind = "test"
)

// kinds is the order in which messages list alerts.
var kinds = []kind{kindBlind, kindGap, kindOverflow, kindBelow, kindEmpty, kindDied, kindCritical, kindTest}

// phase is a step in the life of an alert. Its values are stored in state files.
type phase string

const (
	pending  phase = "pending"  // the trouble is within its grace period
	firing   phase = "firing"   // the trouble lasts
	clearing phase = "clearing" // the trouble is over, but the alert has not ended yet
	ended    phase = "ended"    // the record only serves to notice flapping
)

// key identifies an alert. Name is an id, or a service for kindBelow and kindEmpty. When another
// instance replaces a dead one, Name becomes its id, so that a crash loop with changing ids is one alert.
type key struct {
	Kind kind   `json:"kind"`
	Name string `json:"name,omitempty"`
}

// Alert is the record of one trouble, as state files keep it.
type Alert struct {
	key
	// Service and ID do not change within a round, because Alertmanager identifies alerts by them.
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
	Text    string `json:"text"`

	Phase  phase     `json:"phase"`
	Due    time.Time `json:"due,omitzero"`    // when the phase is over; zero means never
	Told   phase     `json:"told,omitempty"`  // what the receiver knows of this round: nothing, firing or ended
	Rounds int       `json:"rounds"`          // how often it has begun to fire
	Count  int       `json:"count,omitempty"` // of the deaths in this round, or of the alerts left out

	Outcome   string `json:"outcome,omitempty"`   // why it ends; if it is empty, no message says so
	Recovered bool   `json:"recovered,omitempty"` // the outcome is good news
	Retired   bool   `json:"retired,omitempty"`   // the outcome is the clean leave of a pinged job

	ToldAt  time.Time `json:"told_at,omitzero"` // when the receiver first heard of this round
	EndedAt time.Time `json:"ended_at,omitzero"`

	Pool    string    `json:"pool,omitempty"`    // see poolOf
	DiedAt  wire.Time `json:"died_at,omitempty"` // by the cluster's clock
	Vacated int       `json:"vacated,omitempty"` // see tracker.noteDeparture

	Parent   string   `json:"parent,omitempty"` // the agent with which every death of this round came
	children []*Alert // only in the copies that foldChildren makes
}

func (a *Alert) isOpen() bool     { return a.Phase == firing || a.Phase == clearing }
func (a *Alert) isFlapping() bool { return a.Rounds >= flapRounds && a.Kind != kindGap }

// isNews reports whether the receiver has yet to hear that the alert fires, or that it has ended.
func (a *Alert) isNews() bool {
	return a.isOpen() && a.Told == "" || a.Phase == ended && a.Told != ended
}

// book holds the alerts, and moves them through their phases.
type book struct {
	alerts map[key]*Alert

	// minFiring is how long the receiver must have known of an alert before it may end.
	minFiring time.Duration

	// firstNews and lastNews span the changes that wait for the next message. They are zero if
	// there are none.
	firstNews, lastNews time.Time

	changed bool // since the last save
}

// raise notes a trouble, which fires after grace. It returns nil if the book is full.
func (b *book) raise(k key, service, id, text string, grace time.Duration, now time.Time) *Alert {
	a := b.alerts[k]
	if a == nil && id != "" && len(b.alerts) >= maxAlerts {
		return nil
	}
	b.changed = true
	switch {
	case a == nil || a.Phase == ended && a.Told == ended:
		next := &Alert{key: k, Service: service, ID: id, Phase: pending, Due: now.Add(grace)}
		if a != nil {
			next.Rounds = a.Rounds
		}
		a, b.alerts[k] = next, next
		if grace == 0 {
			b.fire(a, now)
		}
	case a.Phase != pending && a.Phase != firing: // the receiver has not heard of the recovery
		a.Phase, a.Due, a.Outcome, a.Recovered, a.Retired = firing, time.Time{}, "", false, false
	}
	a.Text = text
	return a
}

func (b *book) fire(a *Alert, now time.Time) {
	a.Phase, a.Due = firing, time.Time{}
	a.Rounds++
	b.noteNews(now)
}

// resolve notes that a trouble is over, if there is one.
func (b *book) resolve(k key, outcome string, recovered bool, now time.Time) {
	a := b.alerts[k]
	switch {
	case a == nil || a.Phase == clearing || a.Phase == ended:
		return
	case a.Phase == pending && a.Rounds == 0:
		delete(b.alerts, k)
	case a.Phase == pending:
		a.Phase, a.Told, a.Due = ended, ended, now.Add(flapMemory)
	case a.isFlapping() && recovered:
		a.Phase, a.Due, a.Outcome, a.Recovered = clearing, now.Add(flapHold), outcome, true
	default:
		a.Phase, a.Due, a.Outcome, a.Recovered = clearing, now.Add(settleTime), outcome, recovered
	}
	b.changed = true
}

// retire ends an alert with the words that its job was retired, unless the receiver has already
// heard of another end.
func (b *book) retire(k key, now time.Time) {
	a := b.alerts[k]
	if a == nil || a.Told == ended {
		return
	}
	if a.isOpen() {
		a.Phase, a.Due = clearing, now.Add(settleTime)
	}
	a.Outcome, a.Recovered, a.Retired = k.Name+" was retired", true, true
	b.changed = true
}

// advance moves each alert whose phase is over to the next phase.
func (b *book) advance(now time.Time) {
	full := len(b.alerts) >= maxAlerts
	for k, a := range b.alerts {
		due := !a.Due.IsZero() && !now.Before(a.Due)
		switch {
		case a.Phase == ended && a.Told == ended && (due || full):
			delete(b.alerts, k)
		case due && a.Phase == pending:
			b.fire(a, now)
		case due && a.isOpen() && b.mayEnd(a, now):
			if a.Phase == firing {
				a.Outcome = cmp.Or(a.Name, "the rest") + " has not come back, and is no longer tracked"
			}
			a.Phase, a.Due, a.EndedAt = ended, now.Add(flapMemory), now
			b.noteNews(now)
		default:
			continue
		}
		b.changed = true
	}
}

func (b *book) mayEnd(a *Alert, now time.Time) bool {
	return b.minFiring == 0 || a.Told == firing && now.Sub(a.ToldAt) >= b.minFiring
}

func (b *book) noteNews(now time.Time) {
	if b.lastNews = now; b.firstNews.IsZero() {
		b.firstNews = now
	}
}

// markTold notes that the receiver has accepted all news.
func (b *book) markTold(now time.Time) {
	b.firstNews, b.lastNews = time.Time{}, time.Time{}
	for _, a := range b.alerts {
		if !a.isNews() {
			continue
		}
		if a.Told == "" {
			a.ToldAt = now
		}
		if a.Told = firing; a.Phase == ended {
			a.Told = ended
		}
		b.changed = true
	}
}

// list returns the alerts by kind, service and id.
func (b *book) list() []*Alert {
	return slices.SortedFunc(maps.Values(b.alerts), func(x, y *Alert) int {
		return cmp.Or(cmp.Compare(slices.Index(kinds, x.Kind), slices.Index(kinds, y.Kind)),
			cmp.Compare(x.Service, y.Service), cmp.Compare(x.ID, y.ID), cmp.Compare(x.Name, y.Name))
	})
}
