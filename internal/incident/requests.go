package incident

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/lockname"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/registry"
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

func (k key) isAboutRequests() bool {
	return k.kind == wire.SubjectLock && (strings.HasPrefix(k.name, clientOn) || k.name == otherClients)
}

// IsAboutRequests reports whether the incident is a host's warning about per-request locks.
func (in *Incident) IsAboutRequests() bool { return in.key().isAboutRequests() }

// chargesHost reports whether the failures of an id are charged to its host instead of to a subject.
// Somebody misses an expected lock, however it was taken.
func (s *subject) chargesHost(id string) bool {
	return s.kind == wire.SubjectLock && s.expected == nil && lockname.IsPerRequest(id)
}

// abandonRequest counts the failure of a contender for a per-request lock.
func (e *Engine) abandonRequest(c *Change, cause string) {
	s := e.subjectOfHost(c.NS, lockname.Host(c.ID))
	e.touch(s)

	// A lease with a long TTL can outlast the warning about its process.
	alreadyTold := s.incident == nil && e.lastHeard(c) < s.previous.HeardAt
	if alreadyTold || s.incident == nil && e.allOpen.all >= 2*e.cfg.MaxOpen {
		return
	}

	f := e.newFailure(c, cause)
	f.Silenced = e.exampleSilencedUntil(c.NS, &f) > e.wall(e.now)

	in := s.incident
	if in == nil {
		in = e.begin(s, cause)
		in.Hidden, in.Memo = true, memo{Rounds: 1, LowSince: e.now, TTLMS: c.Details.TTLMS}
	}
	in.Memo.Count++
	in.Memo.FailedAt, in.Memo.HeardAt, e.changed[in.ID] = e.now, e.now, in

	if len(in.Failures) > 0 {
		if in.Unlisted++; f.Silenced || !in.Failures[0].Silenced {
			return
		}
		e.unlist(s, 0) // a silenced example must not hide this failure
	}
	f.Text, f.isNews = describeEnd(c, &f), true
	e.list(s, f)
}

// subjectOfHost returns the subject that counts the abandoned requests of a host. While the shared warning is
// open, no host gets a new one, because the shared one may have counted some of its requests.
func (e *Engine) subjectOfHost(ns, host string) *subject {
	own, shared := key{ns, wire.SubjectLock, clientOn + host}, key{ns, wire.SubjectLock, otherClients}
	isOpen := func(k key) bool { return e.subjects[k] != nil && e.subjects[k].incident != nil }
	if !isOpen(own) && (isOpen(shared) || e.open[ns].hosts >= maxRequestHosts) {
		return e.subject(shared)
	}
	return e.subject(own)
}

func (e *Engine) exampleSilencedUntil(ns string, f *Failure) wire.Time {
	return max(e.silences.ofMember(ns, f.member()), e.silences.until(ns, wire.MatchAny, registry.LockName(f.ID)))
}

// evaluateRequests reports a host's warning once, and ends it after a quiet time. A request that was abandoned
// during a silence is never reported, since nothing is still wrong afterwards.
func (e *Engine) evaluateRequests(s *subject) {
	in := s.incident
	// The count is whole after half a TTL, because the leases of one process expire within a third of it.
	if due := in.Memo.LowSince + min(in.Memo.TTLMS/2, maxGatherMS); in.Hidden && due > e.now {
		e.wake(s, due)
		return
	}
	if in.Hidden {
		e.reveal(in)
	}

	for i := range in.Failures {
		f := &in.Failures[i]
		silenced := f.Silenced || e.isSilent(s, e.exampleSilencedUntil(in.NS, f))
		if f.isNews = false; !silenced && in.Reported == 0 {
			f.Reported, in.Reported, in.Worsened, e.changed[in.ID] = e.step(), e.step(), e.step(), in
		}
		if silenced != in.Silenced {
			in.Silenced, e.changed[in.ID] = silenced, in
		}
	}

	if due := in.Memo.FailedAt + requestsQuietMS; due > e.now {
		e.wake(s, due)
		return
	}
	e.end(s, wire.OutcomeRecovered)
	in.EndedAt = e.wall(e.now)
}

// describeRequests says how many requests were abandoned. An end record does not tell a holder from a waiter.
func (in *Incident) describeRequests() string {
	count := len(in.Failures) + in.Unlisted
	text := "abandoned " + words.Count(count, "request")
	if len(in.Failures) == 0 {
		return text
	}

	lock := words.Printable(cmp.Or(in.Failures[0].Lock, registry.LockName(in.Failures[0].ID)))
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
