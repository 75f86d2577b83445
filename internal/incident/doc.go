// Package incident has the rules that say what is wrong, and when it is over. An [Engine] follows the changes of
// leases, and keeps at most one open [Incident] per subject. It has no clock, lock or I/O.
//
// docs/reference/incidents.md states the rules, and docs/internals/decisions/0029-incidents.md gives their reasons.
// Each rule has one file, with its own constants:
//
//  1. failure.go: what counts as a failure; takeover.go and kill.go say when a takeover does
//  2. steadiness.go and stop.go: how many instances a subject needs, and when it is steady; makeup.go and fleet.go
//     say what counts towards a minimum
//  3. outage.go: when an outage begins, and when it pages
//  4. recovery.go: when an outage ends, and how each page delays that
//  5. warning.go: when a warning ends
//  6. flapping.go: when repeated warnings wait
//  7. servers.go: servers and batch work
//
// policy.go says how services, locks, machines, jobs, devices and nodes differ under these rules. The special cases
// of the manual are in start.go (failed starts), finish.go (successes and retirements), takeover.go, kill.go,
// shutdown.go, reboot.go, reprieve.go (a run missed during a silence), requests.go (per-request locks), nodes.go,
// finding.go, warns.go, mail.go, and for watched services watched.go, unwatched.go and namesakes.go.
//
// For availability, downtime.go reads the outages of an incident, and phase.go accounts for the time that no incident
// covers.
//
// # The way of a change
//
// [Engine.Apply] (apply.go) passes a change to the subjects that it concerns. A subject (subject.go) counts its
// members (members.go), and adds a failure to its record (record.go). Before the clock moves on, the agenda
// (agenda.go) has the subject evaluated. The evaluation (evaluate.go) moves the outage and the warning on, and stamps
// their news (report.go) unless a silence (silence.go) covers it.
//
// The engine finds the changed records by comparing them (changes.go). [Engine.Take] returns them in their stored
// form (stored.go), from which readers derive views (views.go) and words (describe.go, thing.go).
//
// Conditions change nothing. A rule that waits for something has a function that returns its next time, and the
// evaluation sets the subject's timer to the earliest of those.
package incident
