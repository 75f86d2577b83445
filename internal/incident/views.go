package incident

import "github.com/rollcall/rollcall/api/wire"

// An incident is a warning and an outage in one record. Receivers take one of them, or both, so each gets a view: a
// copy in which Reported, Worsened and Ended stamp only what is news to it.

// OutageView returns the latest outage as an incident of its own, for those who take no warnings. It is nil
// if there was none.
func (in *Incident) OutageView() *Incident {
	if !in.hasCriticalOutage() {
		return nil
	}

	o := &in.Outage
	if o.Reported == 0 && in.Earlier.Reported != 0 { // some receiver may not have heard of that one's end yet
		o = &in.Earlier
	}

	v := *in
	v.IsOutage = true
	v.Outage = *o
	v.Since = o.Since
	v.Silenced = o.Silenced
	v.Reported = o.Reported
	v.Worsened = o.Worsened
	v.Ended = o.Ended
	if o.Outcome != "" {
		v.Outcome, v.EndedAt = o.Outcome, o.EndedAt
	}
	if o.Ended != in.Ended {
		v.Dismissal = nil
	}

	v.Failures = nil
	for _, f := range in.Failures {
		if o.includes(&f) {
			f.Reported, f.Returned = o.Worsened, 0
			v.Failures = append(v.Failures, f)
		}
	}
	return &v
}

// includes reports whether the page for an outage names a failure.
func (o *Outage) includes(f *Failure) bool {
	if f.Silenced && f.Reported == 0 {
		return false
	}
	return f.BackAt == 0 || !o.IsOpen() && f.BackAt >= o.Since
}

// FailureView returns the incident for a receiver that does not tell outages from failures. In this view the
// incident ends when the failed instances are back, and opens again with its next bad news.
func (in *Incident) FailureView() *Incident {
	if in.Settled.Step <= in.Worsened {
		return in
	}

	v := *in
	v.Ended = in.Settled.Step
	v.EndedAt = in.Settled.At
	v.Outcome = in.Settled.Outcome
	v.Dismissal = nil
	return &v
}

// WithoutOutage returns a copy that is only a warning, for a receiver that gets the OutageView beside it.
func (in *Incident) WithoutOutage() *Incident {
	v := *in
	v.Outage = Outage{}
	return &v
}

// CombinedView returns the incident for a receiver that takes warnings and pages as one. With tellsOutageEnd, the end
// of an outage is news even if the warning stays open.
func (in *Incident) CombinedView(tellsOutageEnd bool) *Incident {
	v := *in
	v.Worsened = max(in.Worsened, in.Outage.Worsened)

	recovered := in.hasCriticalOutage() && in.Outage.Reported != 0 && in.Outage.Outcome == wire.OutcomeRecovered
	v.OutlastsOutage = tellsOutageEnd && recovered && in.IsOpen()
	return &v
}

// LatestStamp returns the step of the latest news in a view.
func (in *Incident) LatestStamp() Step {
	stamp := max(in.Worsened, in.Ended)
	if in.OutlastsOutage {
		stamp = max(stamp, in.Outage.Ended)
	}

	for i := range in.Failures {
		stamp = max(stamp, in.Failures[i].Returned)
	}
	return stamp
}

// BeginsCheckLoop reports whether the latest news is the beginning of an outage that only the flapping check of a
// single instance has caused.
func (in *Incident) BeginsCheckLoop() bool {
	o := &in.Outage
	if !o.IsOpen() || !o.Looping {
		return false
	}
	if o.Worsened != o.Reported || o.Worsened != in.Worsened {
		return false
	}
	if max(in.Healthy, in.Wanted) > 1 || len(in.Failures) == 0 {
		return false
	}

	for i := range in.Failures {
		if in.Failures[i].Cause != wire.IncidentCritical {
			return false
		}
	}
	return true
}

// WasBackBeforeItsEnd reports whether the return of a single id was news before its outage ended, and with that the
// incident.
func (in *Incident) WasBackBeforeItsEnd() bool {
	if len(in.Failures) != 1 || in.Outage.Ended != in.Ended {
		return false
	}

	returned := in.Failures[0].Returned
	return returned != 0 && returned < in.Ended
}
