package notify

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// place says what a line of a message, or an alert, is about. It has no id if that is a service.
type place struct{ ns, service, id string }

// placeOf returns the place of an incident's subject.
func placeOf(in *incident.Incident) place {
	switch in.Subject.Kind {
	case wire.SubjectService, wire.SubjectNamespace:
		return place{in.NS, in.Service, ""}
	case wire.SubjectLock, wire.SubjectNode:
		return place{in.NS, "", in.Subject.Name}
	}
	return place{in.NS, in.Service, incident.LeaseID(in.Subject)}
}

// parentOf returns the id of the agent with which an instance has died, or "".
func parentOf(f *incident.Failure) string {
	if !f.WithMachine {
		return ""
	}
	return catalog.MachineID(f.Machine)
}

// tone says how good a piece of news is. Messages have news in this order.
type tone int

const (
	bad       tone = iota // something has begun or worsened
	good                  // it has recovered
	over                  // it needs no recovery any more
	untracked             // it has ended without a recovery
)

// item is one piece of news.
type item struct {
	place
	tone  tone
	about wire.ThingRef // a notice has no kind
	says  string        // what the headline says of the thing, such as "is down"
	after string        // follows says if no other thing shares it
	past  bool          // its trouble has ended
	moot  bool          // the headline leaves it out, because another item says how it has ended

	notice Kind // empty unless it is the beginning of a notice

	text    string
	output  string // the last lines of a job
	context string // a line about its thing, shared with other items
	advice  string // likewise; see incident.Incident.Advice
	title   string // see incident.Incident.Title
	page    string // see pageOf

	member  bool              // it is about one instance of a service, or one contender for a lock
	failure *incident.Failure // nil if it is about the thing as a whole
	more    int               // the unlisted failures that it stands for

	parent   string // see parentOf
	diedWith string // see incident.Incident.DiedWith
	victim   bool   // the message also says that this machine is dead
	children []*item

	grave   bool // see incident.Incident.IsGrave
	warning bool // its severity
}

// failureItem returns an item about one failure of an incident.
func failureItem(in *incident.Incident, f *incident.Failure, t tone, text string) *item {
	return &item{place: place{in.NS, f.Service, f.ID}, tone: t, text: text, member: in.HasMembers(), failure: f, parent: parentOf(f)}
}

// isBad reports whether the receiver has yet to hear bad news with that stamp.
func (s *State) isBad(stamp incident.Step, silenced bool) bool {
	if stamp > s.Step {
		return true
	}
	return s.New && stamp != 0 && !silenced
}

func (s *State) hasNews(in *incident.Incident) bool { return s.isBad(in.LatestStamp(), in.Silenced) }

// badNews returns the items about what has begun or worsened.
func (s *State) badNews(in *incident.Incident) (items []*item) {
	if !s.isBad(in.Worsened, in.Silenced) {
		return nil
	}
	whole := &item{place: placeOf(in), text: describeSubject(in)}
	if in.IsOverflow() || in.IsAboutRequests() {
		return []*item{whole}
	}
	if in.BeginsCheckLoop() {
		whole.text = in.Title() + " keeps failing its check"
	}

	for i := range in.Failures {
		f := &in.Failures[i]
		if !s.isBad(f.Reported, f.Silenced) || f.Returned != 0 && f.Returned <= s.Step {
			continue
		}

		it := failureItem(in, f, bad, describeFailure(in, f))
		it.output = f.Output
		it.context = contextOfFailure(in, whole.text)
		items = append(items, it)
	}

	if len(items) == 0 {
		return []*item{whole}
	}
	if s.isBad(in.Reported, false) {
		items[len(items)-1].more = in.Unlisted
	}
	return items
}

// contextOfFailure returns the line about the subject that goes with a failure, or "". trouble describes the subject.
func contextOfFailure(in *incident.Incident, trouble string) string {
	switch {
	case in.Ended != 0 || !in.HasMembers():
		return ""
	case in.Subject.Kind == wire.SubjectLock:
		return describeLock(in)
	case in.LacksInstances() || in.IsOutage || in.CannotStart():
		return trouble
	}
	return ""
}

// goodNews returns the items about what has returned or ended.
func (s *State) goodNews(in *incident.Incident) []*item {
	items := s.newsOfReturns(in)
	if in.OutlastsOutage && in.Outage.Ended > s.Step {
		items = append(items, outageOver(in))
	}

	if in.Ended <= s.Step || len(items) > 0 && failuresTellTheEnd(in) {
		return items
	}

	whole := &item{place: placeOf(in), tone: toneOfEnd(in), text: describeEnd(in)}
	if !in.HasMembers() && len(in.Failures) > 0 {
		whole.parent = parentOf(&in.Failures[len(in.Failures)-1])
	}
	return append(items, whole)
}

// newsOfReturns returns the items about the failed ids that are back, or that nobody waits for any more.
func (s *State) newsOfReturns(in *incident.Incident) (items []*item) {
	if !in.HasMembers() && in.Ended != 0 { // the end of the incident says that the id is back
		return nil
	}

	var untold []*item
	for i := range in.Failures {
		switch f := &in.Failures[i]; {
		case f.Returned > s.Step:
			it := failureItem(in, f, good, describeReturn(in, f))
			if in.Ended == 0 && in.LacksInstances() {
				it.context = in.Summary()
			}
			items = append(items, it)
		case in.Ended <= s.Step: // the rest is news only with the end
		case f.WasKeptBack() && f.BackAt != 0:
			untold = append(untold, failureItem(in, f, good, describeReturn(in, f)))
		case in.Outcome == OutcomeForgotten && f.BackAt == 0 && f.Reported != 0:
			items = append(items, failureItem(in, f, untracked, f.Who()+notTracked))
		}
	}

	if len(items) == 0 {
		return nil
	}
	return append(items, untold...) // flapping kept their failures back, but a count of the returns must include them
}

// failuresTellTheEnd reports whether the items about an incident's failures leave nothing to say about its end.
func failuresTellTheEnd(in *incident.Incident) bool {
	if in.Outcome != wire.OutcomeRecovered {
		return in.Outcome == OutcomeForgotten
	}
	if in.Unlisted > 0 || in.Cause == wire.IncidentMissing {
		return false
	}
	return !slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return f.BackAt == 0 })
}

// outageOver returns the item about the end of an outage whose incident stays open.
func outageOver(in *incident.Incident) *item {
	it := &item{place: placeOf(in), tone: over}
	it.text = "The outage of " + in.Title() + " is over after " + words.Milliseconds(int64(in.Outage.EndedAt-in.Outage.Since))

	if in.IsFlapping() {
		it.text += "; it counts as flapping until it has been stable for " + words.Duration(incident.FlapHold)
	}
	if in.LacksInstances() {
		it.context = in.Summary()
	}
	return it
}

func toneOfEnd(in *incident.Incident) tone {
	switch in.Outcome {
	case wire.OutcomeRecovered:
		return good
	case wire.OutcomeFinished, wire.OutcomeRetired:
		return over
	}
	return untracked
}

// noticePhrases has what a headline says of the beginning and the end of a notice, after the id of its node.
var noticePhrases = map[Kind][2]string{
	Blind: {"cannot follow the cluster", "the cluster is back"}, Gap: {"events were missed"},
	NoMajority: {"has lost the majority", "has a majority again"}, kindTest: {"test message"},
}

// news returns what the receiver has yet to hear of the notices, and of some incidents, the open ones first.
func (s *State) news(r *Receiver, incidents []*incident.Incident) (items []*item) {
	for _, n := range s.Notices {
		at, about := place{ns: r.NS, id: n.ID}, wire.ThingRef{Name: n.ID}
		if !n.Told {
			it := &item{place: at, about: about, says: noticePhrases[n.Kind][0], text: n.Text, notice: n.Kind}
			it.grave, it.warning = true, n.Kind == Gap
			items = append(items, it)
		}
		if n.Outcome != "" {
			items = append(items, &item{place: at, tone: good, about: about, says: noticePhrases[n.Kind][1], text: n.Outcome})
		}
	}
	type subject struct {
		ns, source string
		wire.Subject
	}
	open := map[subject]bool{} // the end of an earlier incident would be the last word about these
	for _, in := range incidents {
		k, own := subject{in.NS, in.Finding.Source, in.Subject}, s.badNews(in)
		if !open[k] {
			own = append(own, s.goodNews(in)...)
		}
		r.attribute(own, in)
		items = append(items, own...)
		open[k] = open[k] || in.IsOpen()
	}
	return items
}

// attribute tells the items of an incident what thing they are about, and what the headline is to say of it.
func (r *Receiver) attribute(items []*item, in *incident.Incident) {
	if len(items) == 0 {
		return
	}

	about, title, page, diedWith, trouble := in.Thing(), in.Title(), pageOf(in), in.DiedWith(), describeTrouble(in)
	if in.IsOverflow() && in.Outcome == OutcomeForgotten {
		about = wire.ThingRef{Name: theRest}
	}
	partial := r.Partial && !in.Declared
	if about.Kind == thing.Service && in.Service != "" && in.Service != in.Subject.Name { // a watch gives each visitor a subject
		about.Name, partial = in.Service, true
	}

	for _, it := range items {
		it.about, it.title, it.page, it.diedWith = about, title, page, diedWith
		it.past = !in.IsOpen()
		it.grave, it.warning = in.IsGrave(), in.Severity() == wire.SeverityWarning
		if it.says = trouble; it.tone != bad {
			it.says, it.after = describeRelief(in, it.tone)
		} else {
			it.advice = in.Advice()
		}
		if it.member && in.Subject.Kind == wire.SubjectService && (partial || it.tone == untracked) {
			it.standAlone()
		}
	}
}

// standAlone makes news of an instance that says nothing of its service.
func (it *item) standAlone() {
	f := it.failure
	it.about, it.page = wire.ThingRef{Kind: thing.Instance, Name: f.ID}, page(pagePrefixes[wire.SubjectInstance], f.ID)
	it.member, it.context, it.after = false, "", ""

	switch {
	case it.tone == good:
		it.says, it.past = thing.Predicate(thing.Up)+" again", true
	case it.tone != bad:
	case f.BackAt != 0:
		it.says, it.past = hadFailure, true
	default:
		it.about.State = cmp.Or(instanceStates[f.Cause], thing.Dead)
		it.says = thing.Predicate(it.about.State)
	}
}

var instanceStates = map[string]string{wire.IncidentCritical: thing.Unhealthy, wire.IncidentCrashLoop: thing.Restarting}
