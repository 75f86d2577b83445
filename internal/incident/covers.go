package incident

import "github.com/rollcall/rollcall/api/wire"

// Covers reports whether a silence matches the subject of an incident, or one of its failures or mailboxes.
func Covers(s wire.Silence, in *wire.Incident) bool {
	c := coverageOf(s, in, func(*wire.Failure) bool { return true })
	return c.subject || c.anySilenced
}

// Silences reports whether a silence on its own silences an open incident, or else only some of the failures that
// last. Like news.report, it needs to match the subject or all of these failures.
func Silences(s wire.Silence, in *wire.Incident) (all, some bool) {
	c := coverageOf(s, in, func(f *wire.Failure) bool { return f.BackAt == 0 })
	all = c.subject || c.coversAllFailures() && in.Unlisted+in.UnlistedMailboxes == 0
	return all, c.anySilenced && !all
}

// coverageOf returns what a silence covers of a subject, and of those of its failures that count.
func coverageOf(s wire.Silence, in *wire.Incident, counts func(*wire.Failure) bool) coverage {
	ss := silences{}
	ss.add(s)

	c := coverage{subject: ss.ofSubject(&identity{ns: in.NS, subject: in.Subject, service: in.Service}) != 0}
	for _, f := range in.Failures {
		if counts(&f) {
			c.addFailure(ss.ofMember(in.NS, (&Failure{Failure: f}).member()) != 0)
		}
	}
	for _, b := range in.Mailboxes {
		c.addFailure(ss.until(in.NS, wire.MatchID, b.ID) != 0)
	}
	return c
}
