package incident

import "github.com/rollcall/rollcall/api/wire"

// Covers reports whether a silence matches the subject of an incident, or one of its failures.
func Covers(s wire.Silence, in *wire.Incident) bool {
	wholly, quiet, _ := match(s, in, func(*wire.Failure) bool { return true })
	return wholly || quiet
}

// Silences reports whether a silence on its own silences an open incident, or else only some of the failures that
// last. Like Engine.report, it needs to match the subject or all of these failures.
func Silences(s wire.Silence, in *wire.Incident) (all, some bool) {
	wholly, quiet, loud := match(s, in, func(f *wire.Failure) bool { return f.BackAt == 0 })
	all = wholly || quiet && !loud && in.Unlisted == 0
	return all, quiet && !all
}

// match reports whether a silence matches the subject, and whether the failures that count include matched and other ones.
func match(s wire.Silence, in *wire.Incident, counts func(*wire.Failure) bool) (wholly, quiet, loud bool) {
	ss := silences{}
	ss.add(s)

	for _, f := range in.Failures {
		if counts(&f) {
			silent := ss.ofMember(in.NS, (&Failure{Failure: f}).member()) != 0
			quiet, loud = quiet || silent, loud || !silent
		}
	}
	return ss.ofSubject(&Incident{NS: in.NS, Subject: in.Subject, Service: in.Service}) != 0, quiet, loud
}
