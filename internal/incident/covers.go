package incident

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// Covers reports whether a silence matches the subject of an incident, or one of its failures.
func Covers(s wire.Silence, in *wire.Incident) bool {
	e := New(Config{})
	e.SetSilences([]wire.Silence{s})
	return e.silences.ofSubject(&Incident{NS: in.NS, Subject: in.Subject, Service: in.Service}) != 0 ||
		slices.ContainsFunc(in.Failures, func(f wire.Failure) bool { return e.silences.ofMember(in.NS, (&Failure{Failure: f}).member()) != 0 })
}
