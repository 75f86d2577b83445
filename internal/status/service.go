package status

import (
	"slices"
	"sort"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// maxExamples is how many ids of a service are shown as needing attention.
const maxExamples = 5

// service follows the instances of one service through time. All times are Unix milliseconds, and never decrease.
// Only a draft may be changed; see roster.draft.
type service struct {
	name   string
	counts wire.Counts

	draft       bool  // no snapshot has it
	nameable    bool  // it is known to be no room; see history.Traits.Nested
	endedPinged bool  // the last instance that ended was pinged
	watched     bool  // only a shown service knows; see watched.go
	fleet       bool  // it has no instances, and counts devices or machines; see roster.declaredService
	finished    bool  // the last instance that ended has said that its work is done
	shared      int32 // so many points belong to a snapshot, too

	first       uint64 // the revision of its first change
	born, now   int64  // the times of its first and of its latest change
	status      string
	statusSince int64 // 0 if it is not known
	flippedAt   int64 // when the last alive instance went, or the first one returned

	points []point
	*past  // nil for most services
}

// past has the fields that a service needs once an instance has ended or was in trouble.
type past struct {
	deaths          []death // oldest first
	lastDeath       lastDeath
	lastEnded       uint64 // the epoch of the last instance that ended in any way
	expired, failed uint64 // see Follower.StartCounting
	troubleAt       int64  // the end of the last trouble
	troubleCause    string // see wire.ServiceHealth.RecoveredFrom

	recent []string        // the ids that were in trouble last
	left   []string        // the ids that left last
	ailing map[string]bool // the ids that are critical or held; not for requests

	// Only a shown service has these; see roster.showService.
	incidents []*incident.Incident // its own and those of its instances; see compareRelevance and awaitedIncident
	open      *incident.Incident   // the gravest open one, or nil
	wanted    []string             // some ids that are missing, critical or held
	dismissed bool                 // it is short, but not in trouble: that was dismissed, is tolerated, or is within its grace
}

type death struct {
	at    int64
	epoch uint64
}

type lastDeath struct {
	id              string
	epoch, revision uint64
}

// point is a change of the number of alive instances.
type point struct {
	at    int64
	alive int32
}

func (s *service) listedAs() string { return s.name }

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

// deathsSince returns how many instances have died at a time or later.
func (s *service) deathsSince(since int64) int {
	if s.past == nil {
		return 0
	}
	return len(s.deaths) - sort.Search(len(s.deaths), func(i int) bool { return s.deaths[i].at >= since })
}

// clone returns a copy that shares the ailing ids, and the points and deaths so far.
func (s service) clone() *service {
	s.shared = int32(len(s.points))
	if s.past != nil {
		s.past = new(*s.past)
		s.recent = slices.Clone(s.recent)
		s.left = slices.Clone(s.left)
	}
	return &s
}

func (s *service) needPast() {
	if s.past == nil {
		s.past = new(past)
	}
}

// restate counts the lease after a change. stays says that its id was an instance of the service before, too.
func (s *service) restate(ch *history.Change, stays bool, at int64) {
	var before history.Traits
	if stays {
		before = ch.Before.Traits
	}

	s.advance(ch, at)
	s.move(ch.ID, before, ch.After.Traits)
	s.nameable = s.nameable || !ch.After.Nested
}

// end counts the end of the lease before a change.
func (s *service) end(ch *history.Change, at int64) {
	s.advance(ch, at)
	s.move(ch.ID, ch.Before.Traits, history.Traits{})

	s.needPast()
	s.lastEnded = ch.Before.Epoch
	s.finished = false // see roster.readExit
	s.endedPinged = ch.Before.Pinged
	if ch.Died {
		s.deaths = append(s.deaths, death{at: s.now, epoch: ch.Before.Epoch})
		s.lastDeath = lastDeath{id: strings.Clone(ch.ID), epoch: ch.Before.Epoch, revision: ch.Revision}
	} else {
		s.left = remember(s.left, strings.Clone(ch.ID))
	}
}

func (s *service) countDeath(cause lease.Cause) {
	if cause == lease.CauseExpired {
		s.expired++
	} else {
		s.failed++
	}
}

// advance moves the service to the time of its next change.
func (s *service) advance(ch *history.Change, at int64) {
	if len(s.points) == 0 {
		s.first = ch.Revision
		s.born = at
	}
	s.now = max(at, s.now)
}

// move counts an instance under other traits. Either may be zero.
func (s *service) move(id string, from, to history.Traits) {
	count(&s.counts, from, -1)
	count(&s.counts, to, 1)

	if isAiling(to) {
		s.needPast()
		if s.ailing == nil {
			s.ailing = map[string]bool{}
		}
		s.ailing[strings.Clone(id)] = true
	} else if isAiling(from) {
		delete(s.ailing, id)
	}

	if from.State == lease.Held {
		s.troubleAt = s.now
		s.troubleCause = wire.RecoveredFromHold
		s.recent = remember(s.recent, strings.Clone(id))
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

// settle ends a change: it updates the status and the points. Of all trouble it knows only held leases.
func (s *service) settle(when moment, keptSince int64) {
	p := point{at: s.now, alive: int32(s.counts.Alive)}
	if status := statusOf(p.alive > 0, s.counts.Held > 0); status != s.status {
		s.status = status
		s.statusSince = 0
		if when.exact {
			s.statusSince = s.now
		}
	}

	n := len(s.points)
	if n > 0 && when.exact && (s.points[n-1].alive > 0) != (p.alive > 0) {
		s.flippedAt = s.now
	}

	switch {
	case n == 1 && s.past == nil && s.now < keptSince:
		s.replaceLastPoint(p)
	case n > 0 && s.points[n-1].alive == p.alive:
	case n > 0 && s.points[n-1].at == p.at && !s.dipsBefore(p): // instances that start or end together
		s.replaceLastPoint(p)
	default:
		s.points = append(s.points, p)
	}
}

// dipsBefore reports whether the last point has fewer alive instances than both the one before it and the next.
func (s *service) dipsBefore(next point) bool {
	n := len(s.points)
	return n > 1 && s.points[n-1].alive < min(s.points[n-2].alive, next.alive)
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

// mostAliveSince returns the highest number of healthy instances that the service has had since a time.
func (s *service) mostAliveSince(since wire.Time) (most int) {
	for _, p := range slices.Backward(s.points) {
		most = max(most, int(p.alive))
		if p.at <= int64(since) {
			break
		}
	}
	return most
}

// usualAlive returns the number of healthy instances that the service had for the longest part of a period.
func (s *service) usualAlive(from, to wire.Time) (usual int) {
	lasted := map[int]int64{}
	until := int64(to)
	before := sort.Search(len(s.points), func(i int) bool { return s.points[i].at >= until })
	for _, p := range slices.Backward(s.points[:before]) {
		alive := int(p.alive)
		lasted[alive] += until - max(p.at, int64(from))
		if lasted[alive] > lasted[usual] {
			usual = alive
		}

		until = p.at
		if until <= int64(from) {
			break
		}
	}
	return usual
}
