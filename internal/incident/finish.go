package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/internal/catalog"
)

// This file has the rules for containers that run to completion. They have an address like any server, so only
// Details.Exit tells their success from a stop.

// followFinish lets a successful run make up for the failure of its own id. The subject then wants one instance
// less, until that id runs again. For example, if a and b have failed and a succeeds, the incident ends when b
// succeeds too, or is back.
func (e *Engine) followFinish(s *subject, c *Change, after Lease) {
	in := s.incident
	if i, listed := s.listed[c.ID]; listed {
		switch f := &in.Failures[i]; {
		case c.succeeds():
			f.Finished, f.BackAt, e.changed[in.ID] = true, cmp.Or(f.BackAt, e.wall(e.now)), in
		case f.Finished && after.State == Healthy:
			f.Finished, e.changed[in.ID] = false, in
		}
	}
	if in.Memo.Finished == 0 && !c.succeeds() {
		return
	}

	in.Memo.Finished = 0
	for i := range in.Failures {
		if in.Failures[i].Finished {
			in.Memo.Finished++
		}
	}
}

// hasFinished reports whether successful runs have made up for the failures of an undeclared subject.
func (e *Engine) hasFinished(s *subject, c *Change) bool {
	in := s.incident
	own := in.Memo.Finished > 0 && allHealthy(in)

	// Under another name, a run counts only if it cannot be a replica of the failed one.
	renamed := c.succeeds() && c.Details.Exit == catalog.ExitRemoved && in.Memo.Had <= 1 && c.Before.GrantedAt >= in.LastFailure()

	return (own || renamed) && s.minimum() == 0 && !e.hasCriticalFailure(s)
}

// succeeds reports whether the change is the end of a container that has done its work.
func (c *Change) succeeds() bool { return c.End == Left && c.Details.Exit.IsSuccess() }
