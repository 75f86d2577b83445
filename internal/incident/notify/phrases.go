package notify

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// This file has the words for the news of an incident. news.go decides what is news.

const (
	theRest         = "the rest" // the failures for which an overflow stands
	hadFailure      = "had a failure"
	noLongerTracked = "is no longer tracked"
	notTracked      = " has not come back, and " + noLongerTracked
)

// describeTrouble returns what a headline says of a thing with bad news.
func describeTrouble(in *incident.Incident) string {
	switch state := in.Thing().State; {
	case in.IsAboutRequests():
		return "abandoned requests"
	case in.Finding.Mail != nil:
		return in.Finding.Mail.Predicate()
	case !in.IsOpen():
		return describePast(in)
	case in.Finding.Source == wire.SourceSpace:
		return "is " + in.Finding.SpaceState()
	case in.Unwatched && !in.Declared:
		return "is no longer watched"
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
	service := in.Subject.Kind == wire.SubjectService
	hadMinimum := in.Cause == wire.IncidentMissing || in.IsOutage && in.Declared

	switch {
	case in.Finding.Source == wire.SourceSpace:
		return "was " + in.Finding.SpaceState()
	case in.HasOnlyLostWatcher():
		return "was not watched"
	case in.IsStopped():
		return "was " + thing.Down
	case service && hadMinimum:
		return "was below its minimum"
	case in.Device:
		return "was " + thing.Offline
	case in.Cause == wire.IncidentMissing:
		return "was " + thing.Missing
	case service && in.IsOutage:
		return "was " + thing.Down
	case in.IsPingedInstance():
		return hadFailure
	case in.Subject.Kind == wire.SubjectJob && len(in.Failures) == 1 && in.Failures[0].JobState() != thing.Failed:
		return "was " + in.Failures[0].JobState()
	}
	return hadFailure
}

// describeRelief returns what a headline says of a thing with good news, and how long its trouble lasted.
func describeRelief(in *incident.Incident, t tone) (says, after string) {
	isDegraded := in.Subject.Kind == wire.SubjectService && in.Healthy > 0 && in.LacksInstances()

	switch {
	case in.IsOpen():
		return describePartialRelief(in, t), ""
	case in.Outcome == OutcomeForgotten:
		return noLongerTracked, ""
	case in.Outcome != wire.OutcomeRecovered:
		return in.Ending(), ""
	case in.Finding.Source != "" || in.IsAboutRequests() || in.CannotStart(): // nothing has returned
		return in.Ending(), ""
	case in.IsOutage && isDegraded:
		return "no longer has an outage, but " + thing.Predicate(thing.Degraded), ""
	}

	if lasted := int64(in.EndedAt - troubleSince(in)); lasted >= time.Second.Milliseconds() {
		after = " after " + words.Milliseconds(lasted)
	}
	return in.Ending(), after
}

// describePartialRelief is describeRelief for an incident that stays open.
func describePartialRelief(in *incident.Incident, t tone) string {
	switch state := in.Thing().State; {
	case state == thing.Recovering && in.MayBeBlocked():
		return incident.HasContender
	case t == over:
		return "no longer has an outage, but " + thing.Predicate(state)
	case in.LacksInstances() && thing.Predicate(state) == "is "+state:
		return "is still " + state
	default:
		return thing.Predicate(state)
	}
}

// troubleSince returns when the trouble began whose end is news. The receiver has heard of earlier returns.
func troubleSince(in *incident.Incident) wire.Time {
	if in.IsOutage || len(in.Failures) == 0 {
		return in.Since
	}

	since := in.EndedAt
	for i := range in.Failures {
		f := &in.Failures[i]
		if f.AgainAt == 0 || in.HadToLast(f) {
			return in.Since
		}
		since = min(since, f.AgainAt)
	}
	return since
}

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
		return in.Title() + " " + in.Statement()
	case !in.IsOpen():
		return in.Title() + " " + describePast(in)
	case in.IsOverflow() && len(in.Failures) > 0:
		return in.Summary() + ". The latest: " + in.Failures[len(in.Failures)-1].Text
	}
	return in.Summary()
}

// explainShortage returns lines about the latest failures of a subject's members, and the advice. A route may send
// the alert of the subject to somebody who gets no alerts about its members.
func explainShortage(in *incident.Incident) string {
	var lines []string
	for _, f := range in.Failures[max(0, len(in.Failures)-maxLines):] {
		lines = append(lines, f.Text)
	}
	return strings.TrimSpace(strings.Join(append(lines, in.Advice()), "\n"))
}

// describeReturn says that an id is back, and after how long. The line about an instance is the same with and
// without a service, because programs wait for it.
func describeReturn(in *incident.Incident, f *incident.Failure) string {
	text, since := f.Who()+" is back", f.At
	if f.WasCritical && !f.Died {
		text = f.Who() + " passes its check again"
	} else if !in.HasMembers() && in.Thing().Kind != thing.Instance && in.Outcome == wire.OutcomeRecovered {
		text = in.Title() + " " + in.Ending()
	}

	isOnlyTrouble := len(in.Failures) == 1 && in.Unlisted == 0 && in.Cause != wire.IncidentMissing
	if !in.HasMembers() || isOnlyTrouble {
		since = in.Since
	}
	after := func(t wire.Time) string {
		const instantMS = 10 // a kill is noticed when its id is back already
		if f.BackAt-t < instantMS {
			return ""
		}
		return " after " + words.Milliseconds(int64(f.BackAt-t))
	}
	stable := " and has been stable for " + words.Duration(incident.FlapHold)

	switch held := in.HadToLast(f); {
	case in.IsOutage:
		return text + after(since)
	case held && f.Count > 1:
		return text + stable + "," + after(in.Since) + " of repeated failures"
	case held:
		return text + after(since) + "," + stable
	}
	return text + after(cmp.Or(f.AgainAt, since))
}

// describeEnd says how an incident has ended, and after how long.
func describeEnd(in *incident.Incident) string {
	idHasRecovered := in.Outcome == wire.OutcomeRecovered && !in.HasMembers()

	switch {
	case in.Outcome == OutcomeForgotten && in.IsOverflow():
		return theRest + notTracked
	case in.Outcome == OutcomeForgotten:
		return in.Title() + notTracked
	case idHasRecovered && in.WasBackBeforeItsEnd():
		return in.Title() + " has stayed healthy, so its outage is over"
	case idHasRecovered && len(in.Failures) == 1 && in.Failures[0].BackAt != 0:
		return describeReturn(in, &in.Failures[0])
	case in.Dismissal != nil && in.Dismissal.Reason != "":
		return in.Summary() + ": " + words.Line(in.Dismissal.Reason, maxQuote)
	}
	return in.Summary()
}
