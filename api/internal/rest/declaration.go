package rest

import (
	"cmp"
	"reflect"
	"runtime"

	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
)

// planDeclaration returns what a declaration does to the stored expectations of its namespace. An unchanged
// expectation keeps its CreatedAt, and so its grace.
func planDeclaration(d wire.Declaration, stored []wire.Expectation, now wire.Time) wire.Declared {
	plan := wire.Declared{Expectations: d.Expectations, Deleted: []wire.Subject{}, Changes: []wire.ExpectationChange{}, DryRun: d.DryRun}
	others := map[wire.Subject]wire.Expectation{}
	for _, x := range stored {
		others[params.StoredSubject(x.Subject)] = x
	}

	for i := range plan.Expectations {
		x := &plan.Expectations[i]
		key := params.StoredSubject(x.Subject)
		old, known := others[key]
		delete(others, key)

		x.CreatedAt = old.CreatedAt
		x.LockName = cmp.Or(x.LockName, old.LockName) // a client may send only the key
		if reflect.DeepEqual(*x, old) {
			continue
		}

		change := wire.ExpectationChange{Subject: x.Subject, After: x}
		if known {
			change.Before = new(old)
		}
		plan.Changes = append(plan.Changes, change)
		plan.Changed++

		old.LockName = x.LockName // the name alone does not restart the grace
		if !reflect.DeepEqual(*x, old) {
			x.CreatedAt = now
		}
	}

	for _, x := range stored {
		if _, undeclared := others[params.StoredSubject(x.Subject)]; undeclared && d.Prune {
			plan.Deleted = append(plan.Deleted, x.Subject)
			plan.Changes = append(plan.Changes, wire.ExpectationChange{Subject: x.Subject, Before: &x})
		}
	}
	return plan
}

// previewJobs adds to each change what it does to a job. Call it before the changes are committed.
func previewJobs(view ledger.View, ns string, changes []wire.ExpectationChange) {
	isOfJob := func(x *wire.Expectation) bool { return x != nil && x.Subject.Kind == wire.SubjectJob }

	for i := range changes {
		c := &changes[i]
		if !isOfJob(c.Before) && !isOfJob(c.After) {
			continue
		}

		j := job.Load(view, ns, c.Subject.Name)
		if j.Exists() {
			c.JobBefore = new(j.Wire(false))
		}
		c.JobAfter = j.Preview(c.After)
		runtime.Gosched() // renewals go first
	}
}
