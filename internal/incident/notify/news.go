package notify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/thing"
	"github.com/rollcall/rollcall/internal/lib/words"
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

// isGroup reports whether the members of the subject stand in for each other.
func isGroup(in *incident.Incident) bool {
	return in.Subject.Kind == wire.SubjectService || in.Subject.Kind == wire.SubjectLock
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

	text    string
	output  string // the last lines of a job
	context string // a line about its thing, shared with other items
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
	return &item{place: place{in.NS, f.Service, f.ID}, tone: t, text: text, member: isGroup(in), failure: f, parent: parentOf(f)}
}

// isBad reports whether the receiver has yet to hear bad news with that stamp.
func (s *State) isBad(stamp incident.Step, silenced bool) bool {
	return stamp > s.Step || s.New && stamp != 0 && !silenced
}

// latestStamp returns the step of the latest news of an incident.
func latestStamp(in *incident.Incident) incident.Step {
	stamp := max(in.Worsened, in.Ended)
	if in.OutlastsOutage {
		stamp = max(stamp, in.Outage.Ended)
	}
	for i := range in.Failures {
		stamp = max(stamp, in.Failures[i].Returned)
	}
	return stamp
}

func (s *State) hasNews(in *incident.Incident) bool { return s.isBad(latestStamp(in), in.Silenced) }

// badNews returns the items about what has begun or worsened.
func (s *State) badNews(in *incident.Incident) (items []*item) {
	if !s.isBad(in.Worsened, in.Silenced) {
		return nil
	}
	whole := &item{place: placeOf(in), text: describeSubject(in)}
	if in.Cause == wire.IncidentOverflow || in.IsAboutRequests() {
		return []*item{whole}
	}
	if isCheckLoop(in) {
		whole.text = in.Title() + " keeps failing its check"
	}

	for i := range in.Failures {
		f := &in.Failures[i]
		if !s.isBad(f.Reported, f.Silenced) || f.Returned != 0 && f.Returned <= s.Step {
			continue
		}
		it := failureItem(in, f, bad, describeFailure(in, f))
		if it.output = f.Output; in.Ended == 0 && in.Subject.Kind == wire.SubjectLock {
			it.context = describeLock(in)
		} else if in.Ended == 0 && isGroup(in) && (in.Healthy < in.Wanted || in.IsOutage || in.CannotStart()) {
			it.context = whole.text
		}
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

// isCheckLoop reports whether the news is the beginning of an outage that only the flapping check of a single instance has caused.
func isCheckLoop(in *incident.Incident) bool {
	o := &in.Outage
	return o.IsOpen() && o.Looping && o.Worsened == o.Reported && o.Worsened == in.Worsened && max(in.Healthy, in.Wanted) <= 1 && len(in.Failures) > 0 &&
		!slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return f.Cause != wire.IncidentCritical })
}

// describeTrouble returns what a headline says of a thing with bad news.
func describeTrouble(in *incident.Incident) string {
	switch state := in.Thing().State; {
	case in.IsAboutRequests():
		return "abandoned requests"
	case !in.IsOpen():
		return describePast(in)
	case state == thing.Full:
		return "is full of incidents"
	case state == thing.Recovering && in.MayBeBlocked():
		return incident.LostContender
	case state == thing.Recovering:
		return "is recovering from a failure"
	default:
		return thing.Predicate(state)
	}
}

// describePast says what was wrong with a thing whose incident has ended before anybody heard of it.
func describePast(in *incident.Incident) string {
	switch service := in.Subject.Kind == wire.SubjectService; {
	case service && (in.Cause == wire.IncidentMissing || in.IsOutage && in.Declared):
		return "was below its minimum"
	case in.Device:
		return "was " + thing.Offline
	case in.Cause == wire.IncidentMissing:
		return "was " + thing.Missing
	case service && in.IsOutage:
		return "was " + thing.Down
	case in.Subject.Kind == wire.SubjectJob && len(in.Failures) == 1 && in.Failures[0].JobState() != thing.Failed:
		return "was " + in.Failures[0].JobState()
	}
	return hadFailure
}

// describeRelief returns what a headline says of a thing with good news, and how long its trouble lasted.
func describeRelief(in *incident.Incident, t tone) (says, after string) {
	state := in.Thing().State
	switch {
	case state == thing.Recovering && in.MayBeBlocked():
		return incident.HasContender, ""
	case in.IsOpen() && t == over:
		return "no longer has an outage, but " + thing.Predicate(state), ""
	case in.IsOpen() && in.Healthy < in.Wanted && thing.Predicate(state) == "is "+state:
		return "is still " + state, ""
	case in.IsOpen():
		return thing.Predicate(state), ""
	case in.Outcome == OutcomeForgotten:
		return noLongerTracked, ""
	case in.Outcome != wire.OutcomeRecovered || in.Finding.Source != "" || in.IsAboutRequests() || in.CannotStart():
		return in.Ending(), ""
	case in.IsOutage && in.Subject.Kind == wire.SubjectService && 0 < in.Healthy && in.Healthy < in.Wanted:
		return "no longer has an outage, but " + thing.Predicate(thing.Degraded), ""
	}

	if lasted := int64(in.EndedAt - troubleSince(in)); lasted >= time.Second.Milliseconds() {
		after = " after " + words.Milliseconds(lasted)
	}
	return in.Ending(), after
}

// troubleSince returns when the trouble began whose end is news. The receiver has heard of earlier returns.
func troubleSince(in *incident.Incident) wire.Time {
	if in.IsOutage || len(in.Failures) == 0 {
		return in.Since
	}

	since := in.EndedAt
	for i := range in.Failures {
		f := &in.Failures[i]
		if f.AgainAt == 0 || hadToLast(in, f) {
			return in.Since
		}
		since = min(since, f.AgainAt)
	}
	return since
}

// hadToLast reports whether a return has counted only after FlapHold. One from before the latest bad news may be
// older than the flapping.
func hadToLast(in *incident.Incident, f *incident.Failure) bool {
	return in.IsFlapping() && (f.Returned > in.Worsened || f.Untold)
}

// goodNews returns the items about what has returned or ended.
func (s *State) goodNews(in *incident.Incident) (items []*item) {
	ended, allBack, parent := in.Ended > s.Step, in.Unlisted == 0 && in.Cause != wire.IncidentMissing, ""
	var untold []*item
	for i := range in.Failures {
		f := &in.Failures[i]
		it := failureItem(in, f, good, "")
		allBack, parent = allBack && f.BackAt != 0, it.parent
		switch {
		case !isGroup(in) && in.Ended != 0: // its end says that it is back
			continue
		case f.Returned > s.Step:
			it.text = describeReturn(in, f)
			if in.Ended == 0 && in.Healthy < in.Wanted {
				it.context = in.Summary()
			}
		case ended && f.Untold && f.Reported == 0 && f.BackAt != 0 && !f.Silenced:
			it.text = describeReturn(in, f)
			untold = append(untold, it)
			continue
		case ended && in.Outcome == OutcomeForgotten && f.BackAt == 0 && f.Reported != 0:
			it.tone, it.text = untracked, f.Who()+notTracked
		default:
			continue
		}
		items = append(items, it)
	}

	if len(items) > 0 { // flapping kept their failures back, but a count of the returns must include them
		items = append(items, untold...)
	}
	if in.OutlastsOutage && in.Outage.Ended > s.Step {
		items = append(items, outageOver(in))
	}

	if !ended || len(items) > 0 && (allBack && in.Outcome == wire.OutcomeRecovered || in.Outcome == OutcomeForgotten) {
		return items
	}
	whole := &item{place: placeOf(in), tone: toneOfEnd(in), text: describeEnd(in)}
	if !isGroup(in) {
		whole.parent = parent
	}
	return append(items, whole)
}

// outageOver returns the item about the end of an outage whose incident stays open.
func outageOver(in *incident.Incident) *item {
	it := &item{place: placeOf(in), tone: over}
	it.text = "The outage of " + in.Title() + " is over after " + words.Milliseconds(int64(in.Outage.EndedAt-in.Outage.Since))

	if in.IsFlapping() {
		it.text += "; it counts as flapping until it has been stable for " + words.Duration(incident.FlapHold)
	}
	if in.Healthy < in.Wanted {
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

const (
	theRest         = "the rest" // the failures for which an overflow stands
	hadFailure      = "had a failure"
	noLongerTracked = "is no longer tracked"
	notTracked      = " has not come back, and " + noLongerTracked
)

func describeFailure(in *incident.Incident, f *incident.Failure) string {
	if in.IsAboutRequests() {
		return in.RequestsText()
	}
	text := f.Text
	if (f.Result != "" || in.Subject.Kind == wire.SubjectJob) && f.Count > 1 {
		text += fmt.Sprintf(" (%d failures in this incident)", f.Count)
	} else if f.Cause == wire.IncidentDied && f.Count > 1 && !f.WasCritical {
		text += fmt.Sprintf(" (%d deaths in this incident)", f.Count)
	}
	if f.Overdue {
		text = "Still wrong after its silence: " + text
	}
	if in.IsFlapping() && in.Ended == 0 && !in.IsOutage {
		text += "; it is flapping, so it counts as back when it has been stable for " + words.Duration(incident.FlapHold)
	}
	return text
}

// describeLock says what a failed contender has left behind.
func describeLock(in *incident.Incident) string {
	if in.Healthy == 0 || in.IsLooping() {
		return in.Summary()
	}
	if in.MayBeBlocked() {
		return fmt.Sprintf("%s has %s left; %s", in.Title(), words.Count(in.Healthy, "contender"), incident.BlockedByEviction)
	}
	return fmt.Sprintf("%s is held by another contender; it has %d left", in.Title(), in.Healthy)
}

// describeSubject says what is wrong with a subject, or what was.
func describeSubject(in *incident.Incident) string {
	switch {
	case in.IsAboutRequests():
		return in.RequestsText()
	case !in.IsOpen() && in.Finding.Source != "":
		return in.Title() + " " + in.Finding.Text
	case !in.IsOpen():
		return in.Title() + " " + describePast(in)
	case in.Cause == wire.IncidentOverflow && len(in.Failures) > 0:
		return in.Summary() + ". The latest: " + in.Failures[len(in.Failures)-1].Text
	}
	return in.Summary()
}

// describeReturn says that an id is back, and after how long. The line about an instance is the same with and
// without a service, because programs wait for it.
func describeReturn(in *incident.Incident, f *incident.Failure) string {
	text, since := f.Who()+" is back", f.At
	if f.WasCritical && !f.Died {
		text = f.Who() + " passes its check again"
	} else if !isGroup(in) && in.Thing().Kind != thing.Instance && in.Outcome == wire.OutcomeRecovered {
		text = in.Title() + " " + in.Ending()
	}
	if !isGroup(in) || len(in.Failures) == 1 && in.Unlisted == 0 && in.Cause != wire.IncidentMissing {
		since = in.Since
	}
	after := func(t wire.Time) string { return " after " + words.Milliseconds(int64(max(0, f.BackAt-t))) }
	stable := " and has been stable for " + words.Duration(incident.FlapHold)

	switch held := hadToLast(in, f); {
	case in.IsOutage:
		return text + after(since)
	case held && f.Count > 1:
		return text + stable + "," + after(in.Since) + " of repeated failures"
	case held:
		return text + after(since) + "," + stable
	}
	return text + after(cmp.Or(f.AgainAt, since))
}

// wasBackEarlier reports whether the return of a single id was news before its incident ended.
func wasBackEarlier(in *incident.Incident) bool {
	return len(in.Failures) == 1 && in.Failures[0].Returned != 0 && in.Failures[0].Returned < in.Ended && in.Outage.Ended == in.Ended
}

// describeEnd says how an incident has ended, and after how long.
func describeEnd(in *incident.Incident) string {
	switch {
	case in.Outcome == OutcomeForgotten && in.Cause == wire.IncidentOverflow:
		return theRest + notTracked
	case in.Outcome == OutcomeForgotten:
		return in.Title() + notTracked
	case in.Outcome == wire.OutcomeRecovered && !isGroup(in) && wasBackEarlier(in):
		return in.Title() + " has stayed healthy, so its outage is over"
	case in.Outcome == wire.OutcomeRecovered && !isGroup(in) && len(in.Failures) == 1 && in.Failures[0].BackAt != 0:
		return describeReturn(in, &in.Failures[0])
	case in.Dismissal != nil && in.Dismissal.Reason != "":
		return in.Summary() + ": " + words.Line(in.Dismissal.Reason, maxQuote)
	}
	return in.Summary()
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
			items = append(items, &item{place: at, about: about, says: noticePhrases[n.Kind][0], grave: true, text: n.Text})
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
	if in.Cause == wire.IncidentOverflow && in.Outcome == OutcomeForgotten {
		about = wire.ThingRef{Name: theRest}
	}
	partial := r.Partial && !in.Declared
	if about.Kind == thing.Service && in.Service != "" && in.Service != about.Name { // a watch gives each visitor a subject
		about.Name, partial = in.Service, true
	}

	for _, it := range items {
		it.about, it.title, it.page, it.diedWith = about, title, page, diedWith
		it.past = !in.IsOpen()
		it.grave, it.warning = in.IsGrave(), in.Severity() == wire.SeverityWarning
		if it.says = trouble; it.tone != bad {
			it.says, it.after = describeRelief(in, it.tone)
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
