package job

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// The record keeps what a declaration says apart from what the pings say, and never copies one to the other. So a
// deleted declaration, or a deleted key of one, leaves nothing behind.

// Preview returns the job as it would be with another expectation of its id, or with nil without one. It returns
// nil if there would be no job. Do not commit the job afterwards.
func (j *Job) Preview(x *wire.Expectation) *wire.Job {
	j.declaration = wire.Expectation{}
	if x != nil && x.Subject.Kind == wire.SubjectJob {
		j.declaration = *x
	}

	j.followDeclaration()
	if !j.exists {
		return nil
	}
	return new(j.Wire(false))
}

// Retire deletes the job and its expectation.
func (j *Job) Retire() {
	j.remove()
	j.undeclare = true
}

// followDeclaration brings the record up to date with j.declaration.
func (j *Job) followDeclaration() {
	x, before := &j.declaration, j.Declared

	switch {
	case x.Subject.Kind == wire.SubjectJob:
		j.recorded = true
		j.DeclaredLabels = labels{x.Service, *cmp.Or(x.Tags, new([]string))}
		j.retime(new(x.Timing()), j.Own)
	case before == nil:
		return
	case j.outlastsDeclaration():
		j.DeclaredLabels = labels{}
		j.retime(nil, j.Own)
	default:
		j.remove()
		return
	}

	if before != nil && lacksPartOf(x.Timing(), *before) {
		j.excuseMisses()
	}
}

// outlastsDeclaration reports whether the job is still watched when its declaration is deleted. If only the declaration
// has said when it runs, the default TTL would be a guess, and would page for a weekly job or one that is shut down.
func (j *Job) outlastsDeclaration() bool {
	switch {
	case !j.Heard:
		return false
	case j.IsPaused(): // or else its next ping would end the pause
		return true
	case j.Declared.Schedule == "" && j.Declared.TTLMS == 0:
		return true
	}
	return j.Own.Schedule != "" || j.NamesTTL || j.Own.TTLMS != wire.DefaultPingTTL.Milliseconds()
}

// lacksPartOf reports whether a declared timing has lost a setting that says when a run is missed.
func lacksPartOf(t, before wire.Timing) bool {
	switch {
	case t.Schedule == "" && before.Schedule != "":
		return true
	case t.TTLMS == 0 && before.TTLMS != 0:
		return true
	case t.TZ == "" && before.TZ != "":
		return true
	}
	return t.GraceMS == 0 && before.GraceMS != 0
}

// excuseMisses clears the missed runs, unless the job is also late by its present timing.
func (j *Job) excuseMisses() {
	isMiss := func(r *run) bool { return r.Result == wire.RunMissed && r.Standing != cleared }
	if j.newest(isMiss) == nil {
		return
	}

	last := j.newest(func(r *run) bool { return r.Result != wire.RunMissed && r.Result != wire.RunLog })
	if last != nil {
		due := max(j.dueAfterEarlyRun(last.began()), j.dueAfter(last.EndedAt))
		if due+j.grace() <= j.now {
			return
		}
		j.Due = due
	}

	for _, r := range j.Runs {
		if isMiss(r) {
			r.Standing = cleared
		}
	}
	j.settle()

	if j.State == wire.JobOK && j.lastSuccess() == nil {
		j.State = wire.JobWaiting
	}
}

// remove deletes the record, and ends the lease. A later ping inherits the labels of the end record, so that gets
// the job's own.
func (j *Job) remove() {
	own := *j.Labels
	showsDeclared := own.Service != j.leaseLabels.Service || !slices.Equal(own.Tags, j.leaseLabels.Tags)
	if showsDeclared && !j.foreign && !j.wasForeign {
		j.Leased = true // so that leave writes a new end record
	}

	j.leave()
	if j.leaves {
		j.ping.Service, j.ping.Tags = &own.Service, &own.Tags
	}
	j.forget()
	j.Labels = &own
}

// inheritFromLeave completes a plain ping that overtakes the leave of a removed job. The lease still shows the declaration.
func (j *Job) inheritFromLeave(ping *registry.Ping) {
	if !j.leaves {
		return
	}

	ping.Service = cmp.Or(ping.Service, j.ping.Service)
	ping.Tags = cmp.Or(ping.Tags, j.ping.Tags)
	ping.TTL = cmp.Or(ping.TTL, j.ping.TTL)
}
