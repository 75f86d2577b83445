package incident

import "github.com/rollcall/rollcall/api/wire"

// policy says how the rules apply to one kind of subject. The rules read these traits. Only names,
// silences, limits and the special case of per-request locks go by the kind itself.
type policy struct {
	// singleID says that the subject is one id. No other lease can replace it, and each further failure is a repeat.
	singleID bool
	// statedHealth says that Engine.Expect also sets the count. The engine keeps none for an id or a node until then.
	statedHealth bool
	// takesMinimum says that an expectation can ask for more than one instance.
	takesMinimum bool

	// needsDeclaration says that the subject has outages only if it is expected (rule 3).
	needsDeclaration bool
	// noGrace says that an outage begins at once (rule 3).
	noGrace bool
	// intermittent says that the subject is normally healthy for only one run, connection or attempt. It has no
	// crash loops, and need not become steady (rules 3 and 4).
	intermittent bool
	// ignoresBriefReturns says that a flapping subject counts as down until it has been back for briefMS (rule 3).
	ignoresBriefReturns bool
	// mustBecomeSteady says that a mere return does not even end the first outage (rule 4).
	mustBecomeSteady bool
	// keepsSize says that the warning lasts until the subject has its former size (rule 5).
	keepsSize bool
	// hasServers says that instances with an address are told from batch work (rule 7).
	hasServers bool
	// hasFailedStarts says that an instance can fail to start beside the others; see start.go.
	hasFailedStarts bool
	// judgedByRuns says that the subject lacks nothing between its runs. A tolerated run is no shortage, one success
	// resets the tolerance, and a clean leave retires the subject.
	judgedByRuns bool
	// watched says that the members are watchers; see watched.go.
	watched bool
}

var (
	servicePolicy = policy{takesMinimum: true, mustBecomeSteady: true, keepsSize: true, hasServers: true, hasFailedStarts: true}

	watchedPolicy = policy{takesMinimum: true, mustBecomeSteady: true, watched: true}

	// A lock may have no further user, so a vacant one is down only if it is expected.
	lockPolicy = policy{needsDeclaration: true}

	// A machine follows the same rules as an instance that is declared or has no service.
	instancePolicy = policy{singleID: true, statedHealth: true}

	// The deadline of a job includes its grace.
	jobPolicy = policy{singleID: true, statedHealth: true, intermittent: true, noGrace: true, judgedByRuns: true}

	nodePolicy = policy{statedHealth: true}

	// The source of a finding applies its own delay before it states the finding.
	findingPolicy = policy{intermittent: true, noGrace: true}
)

// forDevice returns the policy for a subject whose latest lease is a device's. A device has no crash loops, so its
// brief returns must not end a shortage.
func (p policy) forDevice() policy {
	p.intermittent = true
	p.ignoresBriefReturns = true
	return p
}

// forPings returns the policy for a subject that lives on pings.
func (p policy) forPings() policy {
	p.intermittent = true
	return p
}

// policyOf returns the policy for a kind of subject, as far as the kind alone decides it.
func policyOf(kind string) policy {
	switch kind {
	case wire.SubjectService:
		return servicePolicy
	case SourceWatched:
		return watchedPolicy
	case wire.SubjectLock:
		return lockPolicy
	case wire.SubjectInstance, wire.SubjectMachine:
		return instancePolicy
	case wire.SubjectJob:
		return jobPolicy
	case wire.SubjectNode:
		return nodePolicy
	}
	return policy{} // the overflow of a namespace
}

// policy returns the policy that applies to the subject now. An id can return in another role, so this also depends
// on its latest lease. An incident that has become a job's stays one.
func (s *subject) policy() policy {
	if s.finding != nil {
		return findingPolicy
	}

	p := s.kindPolicy
	if s.record != nil && s.record.subject.Kind == wire.SubjectJob {
		p = jobPolicy
	}

	switch {
	case s.latest.device:
		return p.forDevice()
	case s.latest.pinged, s.members.areAllOthers():
		return p.forPings()
	}
	return p
}

// HasMembers reports whether the subject has members that stand in for each other, as a service or a lock has.
func (in *Incident) HasMembers() bool {
	return in.Subject.Kind == wire.SubjectService || in.Subject.Kind == wire.SubjectLock
}

// canHaveOutage reports whether the subject has an outage once it has been short for the grace period.
func (in *Incident) canHaveOutage() bool {
	if in.stoppedWithAgent() || in.IsOnlyUnwatched() {
		return false
	}
	return in.Declared || !policyOf(in.Subject.Kind).needsDeclaration
}
