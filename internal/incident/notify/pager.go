package notify

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// A pager gets up to eventBatch events at a time, and then a pause of eventSpacing for each. That stays
// below PagerDuty's 120 per minute, and lets an outage overtake a backlog of warnings.
const (
	eventBatch   = 10
	eventSpacing = 600 * time.Millisecond
)

// event is the beginning, worsening or end of one of a pager's alerts.
type event struct {
	key   string
	stamp incident.Step
	ends  bool
}

// views is choose, but gives a pager the outages and then the warnings as incidents of their own: a second
// trigger of an alert pages nobody, so an outage needs its own key.
func (r *Receiver) views(input Input, after incident.Step) []*incident.Incident {
	if !r.Template.PerIncident() {
		return r.choose(input, after)
	}

	outages := *r
	outages.Filter.Critical = true
	views := outages.choose(input, after)
	if r.Filter.Critical {
		return views
	}

	paged := map[uint64]*incident.Incident{}
	for _, outage := range views {
		paged[outage.ID] = outage
	}

	wholes := *r
	wholes.Uniform = true
	for _, in := range wholes.choose(input, after) {
		if in.IsOutage { // the filter takes nothing else of it
			continue
		}

		warning := in.WithoutOutage()
		if outage := paged[in.ID]; outage != nil && (outage.Ended == 0 || outage.Ended >= in.Worsened) {
			warning.Worsened = 0 // the outage says it all
		}
		views = append(views, warning)
	}
	return views
}

// prepareEvents returns the next events that a pager has not accepted. The state advances only after the last.
func (s *Sender) prepareEvents(input Input) (d delivery) {
	accepted := s.accepted
	s.accepted = map[event]bool{} // forgets the events that later ones have replaced
	add := func(e event, subject string, news func() []*item) {
		switch {
		case accepted[e]:
			s.accepted[e] = true
		case e.ends && s.Resolved == ResolvedOff && s.notice(kindTest) == nil:
		case len(d.requests) == eventBatch:
			d.unfinished = true
		default:
			m := s.compose(slices.DeleteFunc(news(), func(it *item) bool { return (it.tone != bad) != e.ends }))
			q := s.templateRequest(s.abridge(m), e.key, subject)
			q.accepted = func() { s.accepted[e] = true }
			d.requests, d.headline = append(d.requests, q), words.Line(strings.TrimPrefix(d.headline+", "+m.headline, ", "), maxTitle)
		}
	}
	for _, n := range s.state.Notices {
		news := func() []*item { return (&State{Notices: []Notice{n}}).news(s.Receiver, nil) }
		key := fmt.Sprintf("rollcall/%s/%s/%.8x", s.Name, n.Kind, sha256.Sum256([]byte(n.Text)))
		if !n.Told {
			add(event{key: key}, cmp.Or(n.ID, "rollcall"), news)
		}
		if n.Over || n.Kind == kindTest {
			add(event{key: key, ends: true}, cmp.Or(n.ID, "rollcall"), news)
		}
	}
	since := map[uint64]wire.Time{} // tells clusters apart, and the ids that repeat after a restore
	for _, list := range [][]*incident.Incident{input.Open, input.Ended} {
		for _, in := range list {
			if in.Ended != 0 && in.Ended <= s.state.Step {
				break
			}
			since[in.ID] = in.Since
		}
	}
	for _, in := range s.views(input, s.state.Step) {
		news := func() []*item {
			return (&State{Step: s.state.Step, New: s.state.New}).news(s.Receiver, []*incident.Incident{in})
		}
		key := fmt.Sprintf("rollcall/%s/%d/%d/%s", s.Name, in.ID, since[in.ID], in.Severity())
		if s.state.isBad(in.Worsened, in.Silenced) {
			add(event{key: key, stamp: in.Worsened}, in.Subject.Name, news)
		}
		if in.Ended != 0 {
			add(event{key: key, stamp: in.Ended, ends: true}, in.Subject.Name, news)
		}
	}
	return d
}
