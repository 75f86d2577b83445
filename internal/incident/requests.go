package incident

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry/lock"
)

// Nobody may ever take a per-request lock again, so its failures are charged to the host of the contender.
// For a process on web-1 that is killed under 60 locks with a TTL of 10 s:
//
//	 7 s    the first lease expires, and a hidden record begins
//	10 s    the last lease expires
//	12 s    the record becomes the warning "lock client on web-1 abandoned 60 requests"
//	5m 10s  the warning ends
//
// The record lists one failure as an example, and counts the others.

const (
	// requestsQuietMS is how long after the last abandoned request the warning ends.
	requestsQuietMS = 5 * 60_000
	// maxGatherMS limits how long a warning waits for its count.
	maxGatherMS = 30_000

	// maxRequestHosts limits the hosts of a namespace that have a warning of their own. Further ones share one.
	maxRequestHosts = 20

	// The names of the subjects. Their spaces keep them apart from the keys of locks.
	clientOn     = "client on "
	otherClients = "clients on other hosts"
)

// requests has the times of the first and the last request that a host's warning counts.
type requests struct{ firstAt, lastAt int64 }

func (r requests) any() bool { return r != requests{} }

func (k key) isAboutRequests() bool {
	return k.kind == wire.SubjectLock && (strings.HasPrefix(k.name, clientOn) || k.name == otherClients)
}

// IsAboutRequests reports whether the incident is a host's warning about per-request locks.
func (in *Incident) IsAboutRequests() bool { return in.key().isAboutRequests() }

// chargesHost reports whether the failures of an id are charged to its host instead of to a subject.
// An expected lock keeps its own incident, even if it was taken per request.
func (s *subject) chargesHost(id string) bool {
	return s.kind == wire.SubjectLock && !s.isExpected() && lockname.IsPerRequest(id)
}

// chargeHost charges the failure of a contender for a per-request lock to its host, and no longer to the lock.
func (e *Engine) chargeHost(t *transition) {
	if t.cause != "" && t.chargesEnd && e.started {
		host := e.subjectOfHost(t.change.NS, lockname.Host(t.change.ID))
		host.abandonRequest(t)
		host.touch()
	}
	t.chargesEnd, t.chargesCheck = false, false
}

// abandonRequest counts a failure in the warning of a host.
func (s *subject) abandonRequest(t *transition) {
	e, c := s.engine, &t.change
	if s.record == nil {
		// A lease with a long TTL can outlast the warning about its process.
		alreadyTold := t.heardAt < s.previous.requests.lastAt
		if alreadyTold || e.capacity.isExhausted() {
			return
		}

		r := s.openHidden(t.cause)
		r.requests.firstAt = s.now()
		r.warning = newTally(c.Details.TTLMS)
	}

	r := s.record
	r.requests.lastAt = s.now()
	r.warning.tally(s.now())

	example := loss{Failure: e.newFailure(c, t.cause), change: *c}
	example.isNews = true
	example.Silenced = s.exampleSilencedUntil(&example.Failure) > s.wallNow()

	if listed := r.failures.all(); len(listed) > 0 {
		r.failures.countUnlisted()
		if example.Silenced || !listed[0].Silenced {
			return
		}
		s.unlist(0) // a silenced example must not hide this failure
	}
	s.list(&example)
}

// subjectOfHost returns the subject that counts the abandoned requests of a host. While the shared warning is
// open, no host gets a new one, because the shared one may have counted some of its requests.
func (e *Engine) subjectOfHost(ns, host string) *subject {
	own, shared := key{ns, wire.SubjectLock, clientOn + host}, key{ns, wire.SubjectLock, otherClients}
	isOpen := func(k key) bool { return e.subjects[k] != nil && e.subjects[k].record != nil }
	if !isOpen(own) && (isOpen(shared) || e.capacity.requestHosts(ns) >= maxRequestHosts) {
		return e.subject(shared)
	}
	return e.subject(own)
}

func (s *subject) exampleSilencedUntil(f *Failure) wire.Time {
	ss := s.engine.silences
	return max(ss.ofMember(s.ns, f.member()), ss.until(s.ns, wire.MatchAny, lock.Name(f.ID)))
}

// evaluateRequests reports a host's warning once, and ends it after a quiet time. It returns its next time.
func (s *subject) evaluateRequests() (next int64) {
	r := s.record

	// The count is whole after half a TTL, because the leases of one process expire within a third of it.
	gatheredAt := r.requests.firstAt + min(r.warning.unnoticedMS()/2, maxGatherMS)
	if r.hidden && s.isBefore(gatheredAt) {
		return gatheredAt
	}
	r.reveal()

	quietAt := r.warning.lastFailedAt() + requestsQuietMS
	next = quietAt

	// A request that was abandoned during a silence is never reported, since nothing is still wrong afterwards.
	for i, example := range r.failures.all() {
		until := s.exampleSilencedUntil(&example)
		next = min(next, s.endOfSilence(until))

		silenced := example.Silenced || s.isSilent(until)
		r.news.setSilenced(silenced)

		if !silenced && !r.news.wasReported() {
			r.news.stamp(s.step())
			example.Reported = s.step()
			r.failures.set(i, example)
		}
	}

	if s.isBefore(quietAt) {
		return next
	}
	s.endWith(ending{outcome: wire.OutcomeRecovered, at: s.wallNow()})
	return never
}

// describeRequests says how many requests were abandoned. An end record does not tell a holder from a waiter.
func (in *Incident) describeRequests() string {
	count := len(in.Failures) + in.Unlisted
	text := "abandoned " + words.Count(count, "request")
	if len(in.Failures) == 0 {
		return text
	}

	lock := words.Printable(cmp.Or(in.Failures[0].Lock, lock.Name(in.Failures[0].ID)))
	if count == 1 {
		return fmt.Sprintf("%s: it held or waited for the lock %s", text, lock)
	}
	return fmt.Sprintf("%s: they held or waited for locks such as %s", text, lock)
}

// RequestsText says in full what a warning about per-request locks is about, also after its end.
func (in *Incident) RequestsText() string {
	text := in.Title() + " " + in.describeRequests()
	if len(in.Failures) > 0 {
		text += ". " + in.Failures[0].Text
	}
	return text
}
