package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// This file has the rules for servers that are not meant to return: they have run to completion, or were removed from
// their agent's file. Only Details.Exit tells that from a stop.

// succeeds reports whether the change is the end of a server that has done its work.
func (c *Change) succeeds() bool { return c.End == Left && c.Details.Exit.IsSuccess() }

// retires reports whether the change is the end of an instance that was removed from its agent's file.
func (c *Change) retires() bool { return c.End == Left && c.Details.Exit == catalog.ExitRetired }

// asDeparture returns the change as the service sees it that its lease leaves. A renamed instance of the catalog is retired there.
func (c *Change) asDeparture() Change {
	departure := *c
	if c.End == Replaced && c.Details.FromCatalog {
		departure.End, departure.Details.Exit = Left, catalog.ExitRetired
	}
	return departure
}

// completes reports whether the service needs the instance of a change no longer.
func (c *Change) completes() bool { return c.succeeds() || c.retires() }

// noteRun lets a success or a retirement make up for the failure of its own id. The subject then wants one instance
// less, until that id runs again. For example, if a and b have failed and a succeeds, the incident ends when b
// succeeds too, or is back.
func (l *failureList) noteRun(c *Change, after *Lease, now wire.Time) {
	f, listed := l.find(c.ID)
	if !listed {
		return
	}

	switch {
	case c.completes():
		f.Finished = true
		f.BackAt = cmp.Or(f.BackAt, now)
		l.replace(f)
	case f.Finished && after.State == Healthy:
		f.Finished = false
		l.replace(f)
	}
}

// countFinished returns how many of the failed ids have succeeded in their latest runs.
func (l *failureList) countFinished() (n int) {
	for _, f := range l.all() {
		if f.Finished {
			n++
		}
	}
	return n
}

// hasMadeUpForFailures reports whether successful runs have made up for all failures of an undeclared subject.
// finished is the number of failed ids that have succeeded themselves.
func (s *subject) hasMadeUpForFailures(c *Change, finished int) bool {
	if s.minimum() > 0 {
		return false
	}
	if !s.record.warning.hasFailures() { // its last server was stopped
		return c.completes()
	}

	byThemselves := finished > 0 && s.record.failures.areAllHealthy()
	if !byThemselves && !s.succeedsUnderAnotherName(c) {
		return false
	}
	return !s.checks.anyFailedInIncident(s)
}

// succeedsUnderAnotherName reports whether a change is the success of a container with a generated name. That counts
// only if the container cannot be a replica of the failed one.
func (s *subject) succeedsUnderAnotherName(c *Change) bool {
	if !c.succeeds() || c.Details.Exit != catalog.ExitRemoved {
		return false
	}
	return s.record.warning.hadOneInstance() && c.Before.GrantedAt >= s.record.lastFailure()
}
