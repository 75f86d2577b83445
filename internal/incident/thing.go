package incident

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry/lock"
)

// LockNameOf returns the name of the lock for which an id contends. inMeta is its value of lockname.MetaKey,
// which counts only if it leads to the lock's key.
func LockNameOf(id, inMeta string) string {
	key := lock.Name(id)
	if inMeta != "" && lockname.Key(inMeta) == key {
		return inMeta
	}
	return key
}

// Thing returns what the incident is about, with its state while the incident is open.
func (in *Incident) Thing() wire.ThingRef {
	ref := wire.ThingRef{Kind: cmp.Or(in.Finding.Source, in.Subject.Kind), Name: cmp.Or(in.LockName, in.Subject.Name), Watched: in.Watched}
	switch {
	case in.BesideRunning:
		ref.Name = catalog.WatchersOf(ref.Name)
	case in.IsAboutRequests():
		_, host, _ := strings.Cut(in.Subject.Name, " on ")
		ref.Kind, ref.Name = thing.Client, host
	case in.Device:
		ref.Kind = thing.Device
	case in.IsPingedInstance():
		ref.Kind = thing.Instance
	case in.Finding.Mail != nil:
		ref.Name = in.Finding.Mail.Name
	}

	if in.IsOpen() {
		ref.State, _ = in.condition()
	}
	return ref
}

// IsPingedInstance reports whether the subject is a pinged lease with an address. People see an instance, while the
// rules, filters and silences go by its subject, which is a job.
func (in *Incident) IsPingedInstance() bool {
	return in.Subject.Kind == wire.SubjectJob && in.Addressed
}

// findingStates has the state of a subject by the source of its finding.
var findingStates = map[string]string{
	wire.SourceCertificate: thing.Expiring, wire.SourceCheck: thing.Warning, wire.SourceRelease: thing.Stuck, wire.SourceJob: thing.Late,
	wire.SourceSpace: thing.Warning, wire.SourceBootstrap: thing.Warning,
}

// condition returns the state of the subject of an open incident, and what a summary adds to it.
func (in *Incident) condition() (state, detail string) {
	if state, detail := in.watchedCondition(); state != "" {
		return state, detail
	}

	latest := latestFailure(in.Failures, in.Cause)
	hasInstances := in.Subject.Kind == wire.SubjectService && !in.Watched

	switch kind := in.Subject.Kind; {
	case in.Cause == wire.IncidentOverflow:
		return thing.Full, ""
	case in.IsAboutRequests():
		return thing.Failing, ""
	case in.Finding.Mail != nil && in.Healthy == 0:
		return in.Finding.Mail.state(), ""
	case in.Finding.Source == wire.SourceJob && in.Finding.Warning && in.Healthy == 0:
		return thing.Degraded, ""
	case in.Finding.Source == wire.SourceSpace && !in.Finding.Warning && in.Healthy == 0:
		return thing.Full, ""
	case in.Finding.Source != "" && in.Healthy == 0:
		return cmp.Or(findingStates[in.Finding.Source], thing.Failing), ""
	case in.IsLooping() && kind == wire.SubjectService:
		return thing.Failing, "too few instances stay healthy"
	case in.IsLooping() && kind == wire.SubjectLock:
		return thing.Failing, "no contender stays healthy"
	case kind == wire.SubjectService && in.Healthy < in.Wanted:
		state = thing.Degraded
		if in.Healthy == 0 {
			state = thing.Down
		}
		noun, well := in.memberNoun()
		return state, fmt.Sprintf("%d of %s %s", in.Healthy, words.Count(in.Wanted, noun), well)
	case kind == wire.SubjectLock && in.Healthy == 0:
		return thing.Vacant, "it has no holder"
	case in.CannotStart():
		return thing.Degraded, words.Count(in.Healthy, "healthy instance") + ", but a new one could not start"
	case latest.Cause == wire.IncidentCrashLoop && in.Healthy > 0:
		return thing.Restarting, ""
	case latest.Cause == wire.IncidentCritical && latest.HealthySince == 0 && hasInstances:
		return thing.Degraded, latest.ID + " failed its check"
	case in.IsCalledOff() && in.Memo.Ending == wire.OutcomePaused:
		return thing.Paused, ""
	case in.IsCalledOff():
		return thing.Stopped, ""
	case in.Healthy >= in.Wanted && in.IsFlapping():
		return thing.Flapping, ""
	case in.Healthy >= in.Wanted || in.Memo.Ending != "":
		return thing.Recovering, ""
	case kind == wire.SubjectNode:
		return thing.Unreachable, ""
	case latest.Cause == wire.IncidentCritical && latest.BackAt == 0:
		return thing.Unhealthy, "it failed its check"
	case in.Device:
		return thing.Offline, ""
	case latest.Cause == wire.IncidentMissing || latest.BackAt != 0: // it came back, and has left since
		return thing.Missing, ""
	case kind == wire.SubjectJob && !in.IsPingedInstance():
		return latest.JobState(), ""
	}
	return thing.Dead, ""
}

// IsCalledOff reports whether the incident is about to end because its job was paused or retired.
func (in *Incident) IsCalledOff() bool {
	return in.Subject.Kind == wire.SubjectJob && (in.Memo.Ending == wire.OutcomePaused || in.Memo.Ending == wire.OutcomeRetired)
}

// jobStates has the state of a job by the result of a bad run.
var jobStates = map[string]string{wire.RunFailed: wire.JobFailed, wire.RunHung: wire.JobHung, wire.RunMissed: wire.JobLate}

// JobStateAfter returns the state in which a run leaves its job. It returns "" unless the result is a bad one.
func JobStateAfter(result string) string { return jobStates[result] }

// JobState returns the state in which the failure leaves a job.
func (f *Failure) JobState() string {
	if f.Result == "" && f.Expired { // the job has no record of its runs
		return wire.JobLate
	}
	return cmp.Or(JobStateAfter(f.Result), wire.JobFailed)
}

// Reason says why the subject of an open incident is in its state.
func (in *Incident) Reason() string {
	if in.hasOwnWords() && in.Finding.Mail != nil {
		return in.describeMail()
	}
	if in.hasOwnWords() && in.Finding.Source == wire.SourceSpace {
		_, reason, _ := strings.Cut(in.Finding.Text, ": ")
		return reason
	}
	if in.hasOwnWords() {
		return strings.TrimPrefix(in.describeTrouble(), isUnreachable)
	}

	state, detail := in.condition()
	latest := latestFailure(in.Failures, in.Cause)
	onlyStart := in.CannotStart() && in.Healthy >= in.Wanted // a table has no room for both the count and the cause
	isUnexplained := latest.Text == "" && detail == "" && state != thing.Unreachable
	who := latest.Who() + latest.where()

	switch {
	case state == thing.Recovering || state == thing.Flapping:
		return in.describeComeback()
	case in.Unwatched && latest.Cause != wire.IncidentMissing:
		return detail
	case isUnexplained && in.LacksInstances():
		return "it is expected, and has no lease"
	case latest.Text == "":
		return detail
	case !in.HasMembers() && latest.where() != "":
		return "it ran" + latest.where() + ", and " + latest.Undated()
	case !in.HasMembers() && in.LeftUnwatched.count() > 0:
		return latest.Undated() + "; nobody watches " + words.Count(in.LeftUnwatched.count(), "service") + " now"
	case !in.HasMembers():
		return latest.Undated()
	case onlyStart && latest.Cause == wire.IncidentCritical:
		return who + " could not start: it " + latest.Undated()
	case onlyStart || detail == "" || strings.HasPrefix(detail, latest.ID+" "):
		return who + " " + latest.Undated()
	}
	return detail + "; " + who + " " + latest.Undated()
}

// DiedWith returns the machine whose death explains all that the subject lacks, or "".
func (in *Incident) DiedWith() (machine string) {
	if in.Unlisted > 0 || in.Cause == wire.IncidentOverflow {
		return ""
	}

	for i := range in.Failures {
		switch f := &in.Failures[i]; {
		case f.BackAt != 0:
		case !f.WithMachine || machine != "" && machine != f.Machine:
			return ""
		default:
			machine = f.Machine
		}
	}
	return machine
}
