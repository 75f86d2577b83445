package incident

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// This file has what incidents say about watched services, and about the machines that watched them.

// maxUnwatchedNames limits the services that the incident of a machine names.
const maxUnwatchedNames = 30

// serviceList has the services whose last watcher has died with a machine. Records share it, so it is replaced and
// never changed.
type serviceList struct {
	Names []string `json:"names,omitempty"` // sorted
	More  int      `json:"more,omitempty"`
}

func (l serviceList) count() int { return len(l.Names) + l.More }

func (l serviceList) with(name string) *serviceList {
	if len(l.Names) == maxUnwatchedNames {
		l.More++
		return &l
	}

	i, _ := slices.BinarySearch(l.Names, name)
	l.Names = slices.Insert(slices.Clone(l.Names), i, name)
	return &l
}

func (l serviceList) without(name string) *serviceList {
	if i, listed := slices.BinarySearch(l.Names, name); listed {
		l.Names = slices.Delete(slices.Clone(l.Names), i, i+1)
	} else if l.More > 0 {
		l.More--
	}
	return &l
}

// noteUnwatched adds a service to the incident of the agent with which its last watcher has died.
func (e *Engine) noteUnwatched(s *subject, agent string) {
	e.noteWatchedAgain(s) // a watcher that was drained or held can die after the last one that reported
	s.watchers.diedWith = strings.Clone(agent)

	if machine := e.machineInTrouble(s); machine != nil {
		machine.record.leftUnwatched = valueOf(machine.record.leftUnwatched).with(s.name)
		machine.touch()
	}
}

// noteWatchedAgain undoes noteUnwatched.
func (e *Engine) noteWatchedAgain(s *subject) {
	if machine := e.machineInTrouble(s); machine != nil {
		machine.record.leftUnwatched = valueOf(machine.record.leftUnwatched).without(s.name)
		machine.touch()
	}
}

// machineInTrouble returns the machine with which the last watcher of a service has died, if that has a record.
// During a replay it returns nil, because the record knows better.
func (e *Engine) machineInTrouble(s *subject) *subject {
	machine := e.subjects[key{s.ns, wire.SubjectInstance, s.watchers.diedWith}]
	if machine == nil || machine.record == nil || !e.started {
		return nil
	}
	return machine
}

// describeUnwatched says which services the death of a machine has left without a watcher, or returns "".
func (in *Incident) describeUnwatched() string {
	l := in.LeftUnwatched
	switch {
	case !in.IsOpen() || l.count() == 0:
		return ""
	case len(l.Names) == 0:
		return "Nobody watches " + words.Count(l.More, "service") + " now."
	}

	text := "Nobody watches these now: " + strings.Join(l.Names, ", ")
	if l.More > 0 {
		text += fmt.Sprintf(" and %d more", l.More)
	}
	return text + "."
}

// NoWatcher is the reason of a watched service on which no watcher reports.
const NoWatcher = "no agent watches it"

// watchedCondition is condition for a watched service that fails or has no watcher. It returns "" for any other state.
func (in *Incident) watchedCondition() (state, detail string) {
	switch {
	case !in.Watched:
		return "", ""
	case in.Unwatched && in.Declared:
		return thing.Missing, NoWatcher
	case in.Unwatched && in.Outage.IsOpen():
		return thing.Unknown, NoWatcher + ", and it was down before"
	case in.Unwatched:
		return thing.Unknown, NoWatcher
	case in.IsLooping():
		return thing.Failing, "its check does not stay healthy"
	case !in.LacksInstances():
		return "", ""
	case in.Healthy == 0:
		state = thing.Down
	default:
		state = thing.Degraded
	}

	switch {
	case in.Wanted == 1:
		return state, "its check fails"
	case in.Declared:
		return state, fmt.Sprintf("its check passes for %d of the %d expected watchers", in.Healthy, in.Wanted)
	}
	return state, fmt.Sprintf("its check fails for %d of %d watchers", in.Wanted-in.Healthy, in.Wanted)
}

// HasOnlyLostWatcher reports whether the subject is a watched service whose check has not failed in the incident.
func (in *Incident) HasOnlyLostWatcher() bool { return in.Watched && in.Memo.Count == 0 }

// IsOnlyUnwatched reports whether the subject has no watcher, and neither an expectation nor an outage says that it is down.
func (in *Incident) IsOnlyUnwatched() bool {
	return in.Unwatched && !in.Declared && !in.Outage.IsOpen()
}
