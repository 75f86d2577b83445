package notify

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// choose returns the receiver's views of the open incidents, and of those that have ended after a step. One
// that was only just dismissed has no stamp yet, and counts as open.
func (r *Receiver) choose(input Input, after incident.Step) (chosen []*incident.Incident) {
	for _, list := range [][]*incident.Incident{input.Open, input.Ended} {
		for _, in := range list {
			if in.Ended != 0 && in.Ended <= after {
				break
			}
			for _, view := range r.filteredViews(in) {
				if view != nil && (view.Ended == 0 || view.Ended > after) {
					chosen = append(chosen, view)
				}
			}
		}
	}
	return chosen
}

// filteredViews returns the views of an incident with what the filter admits of each. Either may be nil.
func (r *Receiver) filteredViews(in *incident.Incident) [2]*incident.Incident {
	views := r.viewsOf(in)
	for i, view := range views {
		if view != nil {
			views[i] = r.Filter.apply(view)
		}
	}

	outage := r.Filter.missingOutage(in)
	switch {
	case outage == nil:
	case views[0] == nil || views[0].IsOutage:
		views[0] = outage
	case !r.Uniform: // the receiver takes some failures too, and has one view for both
		both := *views[0]
		both.Worsened = max(both.Worsened, outage.Worsened)
		views[0] = &both
	}
	return views
}

// viewsOf returns an incident as the receiver is to see it. Only Alertmanager gets two views, since an alert
// cannot change its severity.
func (r *Receiver) viewsOf(in *incident.Incident) [2]*incident.Incident {
	isProgram := r.Format == Webhook && r.Template == nil // it expects each incident to end once

	var view *incident.Incident
	switch {
	case r.isOwnFailure(in):
	case r.Filter.Critical:
		view = in.OutageView()
	case r.Uniform && isProgram:
		view = in
	case r.Uniform:
		view = in.FailureView()
	case r.Format != Alertmanager:
		view = in.CombinedView(!isProgram)
	default:
		return viewsBySeverity(in)
	}
	return [2]*incident.Incident{view}
}

// isOwnFailure reports whether the incident says that the receiver fails. It would hear of that only after its recovery.
func (r *Receiver) isOwnFailure(in *incident.Incident) bool {
	return in.Finding.Source == wire.SourceReceiver && in.Subject.Name == r.Name && !in.Finding.Partial
}

// viewsBySeverity returns the outage and the warning of an incident. The warning is nil if it adds nothing.
func viewsBySeverity(in *incident.Incident) [2]*incident.Incident {
	outage := in.OutageView()
	hasOwnFailures := slices.ContainsFunc(in.Failures, hasFailed) && !in.IsOverflow()
	if outage != nil && !hasOwnFailures {
		return [2]*incident.Incident{outage}
	}
	return [2]*incident.Incident{outage, in.FailureView().WithoutOutage()}
}
