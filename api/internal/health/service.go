package health

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// Times of the rules, in milliseconds.
const (
	minute = 60_000

	// startupMS is how long a new instance may be draining or critical without causing an outage.
	startupMS = 2 * minute
	// longestJobMS is how long a run of a job may take.
	longestJobMS = 60 * minute
)

// maxExamples is how many ids of a service are shown as needing attention.
const maxExamples = 5

// service follows the instances of one service through time. All times are Unix milliseconds,
// and never decrease.
type service struct {
	name string
	ns   *roster // not for requests

	counts wire.Counts // of its instances
	guests wire.Counts // of its devices, rooms and lock contenders
	known  bool        // it has or had an instance
	fleet  bool        // it consists of live guests, and a declared one has or had an incident
	pinged bool        // it has had a pinged instance
	draft  bool        // no summary has it
	shared int32       // so many points belong to a summary, too

	born, now   int64 // the times of its first and of its latest change
	status      string
	statusSince int64 // 0 if it is not known
	flippedAt   int64 // when the last alive instance went, or the first one returned

	// Traits by which a job is recognised.
	daemon   bool // it had an address, two instances at once, or a long run
	finished bool // an instance has left cleanly
	retired  bool // the last one that ended was pinged
	runSince int64

	points []point
	*past  // nil for most services
}

// past has the fields that a service needs once an instance has ended or was in trouble.
type past struct {
	deaths    []int64
	lastDeath death
	troubleAt int64              // the end of the last trouble
	open      *incident.Incident // see Standing.Open

	dismissedAt int64 // the last dismissal of an incident with a failing check

	wanted []string        // some ids that are missing, critical or held
	recent []string        // the ids that were in trouble last
	left   []string        // the ids that left last
	ailing map[string]bool // the ids that are critical or held; not for requests
}

type death struct {
	id              string
	epoch, revision uint64
}

// point is a change of the number of alive instances, or the beginning or the end of trouble.
type point struct {
	at      int64
	alive   int32
	trouble bool
}

// isGuest reports whether a lease comes and goes without being an instance.
func (s *service) isGuest(id string, t history.Traits) bool {
	return t.Owned || s.name == "" && incident.IsContender(id, incident.Lease{Pinged: t.Pinged, Contends: t.Contends})
}

func count(c *wire.Counts, t history.Traits, more int) {
	switch {
	case t.State == lease.Alive:
		c.Alive += more
	case t.State == lease.Held:
		c.Held += more
	case t.State == lease.Draining && t.Critical:
		c.Critical += more
	case t.State == lease.Draining:
		c.Draining += more
	}
}

func isAiling(t history.Traits) bool {
	return t.State == lease.Held || t.State == lease.Draining && t.Critical
}

func live(c wire.Counts) int { return c.Alive + c.Draining + c.Critical + c.Held }

func (s *service) inTrouble() bool {
	return s.status == wire.StatusDown || s.status == wire.StatusDegraded
}

// isJob reports whether it is normal for the service to have no instance.
func (s *service) isJob() bool {
	if s.retired && live(s.counts) == 0 && !s.inTrouble() {
		return true
	}
	return s.name == "" || s.finished && !s.daemon && (s.status != wire.StatusStopped || s.counts.Draining == 0)
}

// isVacant reports whether the service has only had guests, and all have gone.
func (s *service) isVacant() bool { return !s.known && !s.isPresent() }

// clone returns a copy that shares the ailing ids, and the points and deaths so far.
func (s service) clone() *service {
	if s.shared = int32(len(s.points)); s.past != nil {
		s.past = new(*s.past)
		s.recent, s.left = slices.Clone(s.recent), slices.Clone(s.left)
	}
	return &s
}

func (s *service) needPast() {
	if s.past == nil {
		s.past = new(past)
	}
}

// advance moves the service to the time of its next change.
func (s *service) advance(at int64) {
	if !s.known {
		s.known, s.born, s.now = true, at, at
	}
	at = max(at, s.now)
	if live(s.counts) == 0 {
		s.runSince = at
	}
	s.now, s.daemon = at, s.daemon || at-s.runSince > longestJobMS
}

// move counts an instance under other traits. Either may be zero.
func (s *service) move(id string, from, to history.Traits) {
	count(&s.counts, from, -1)
	count(&s.counts, to, 1)
	s.pinged = s.pinged || to.Pinged
	s.daemon = s.daemon || to.Addressed || to.Pinged || live(s.counts) > 1
	if isAiling(to) {
		if s.needPast(); s.ailing == nil {
			s.ailing = make(map[string]bool)
		}
		s.ailing[id] = true
	} else if isAiling(from) {
		delete(s.ailing, id)
	}
	if from.State == lease.Held {
		s.troubleAt, s.recent = s.now, remember(s.recent, id)
	}
}

// remember adds an id to a short list, which has the latest one last.
func remember(ids []string, id string) []string {
	ids = slices.DeleteFunc(ids, func(other string) bool { return other == id })
	if len(ids) == maxExamples {
		ids = slices.Delete(ids, 0, 1)
	}
	return append(ids, id)
}

func statusOf(alive, trouble bool) string {
	switch {
	case trouble && alive:
		return wire.StatusDegraded
	case trouble:
		return wire.StatusDown
	case alive:
		return wire.StatusOK
	}
	return wire.StatusStopped
}

// settle ends a change: it updates the status and the points. Of all trouble it knows only held
// leases. exact is false if the time of the change is not known.
func (s *service) settle(exact bool) {
	p, n := point{s.now, int32(s.counts.Alive), s.counts.Held > 0}, len(s.points)
	if status := statusOf(p.alive > 0, p.trouble); status != s.status {
		if s.status, s.statusSince = status, 0; exact {
			s.statusSince = s.now
		}
	}
	if n > 0 && exact && (s.points[n-1].alive > 0) != (p.alive > 0) {
		s.flippedAt = s.now
	}
	switch {
	case n == 1 && s.past == nil && s.now < s.ns.replay.keptSince:
		s.replaceLastPoint(p)
	case n > 0 && s.points[n-1].alive == p.alive && s.points[n-1].trouble == p.trouble:
	case n > 0 && s.points[n-1].at == p.at && (n == 1 || min(s.points[n-2].alive, p.alive) <= s.points[n-1].alive):
		s.replaceLastPoint(p) // instances that start or end together; a dip stays
	default:
		s.points = append(s.points, p)
	}
}

func (s *service) replaceLastPoint(p point) {
	if len(s.points) == int(s.shared) {
		s.points, s.shared = slices.Clone(s.points), 0
	}
	s.points[len(s.points)-1] = p
}

// examples returns some ids that need attention.
func (s *service) examples(status string) (ids []string) {
	switch status {
	case wire.StatusOK:
		return nil
	case wire.StatusStopped:
		ids = slices.Clone(s.left)
	case wire.StatusRecovered:
		ids = slices.Clone(s.recent)
	default:
		return s.wanted
	}
	slices.Reverse(ids)
	return ids
}
