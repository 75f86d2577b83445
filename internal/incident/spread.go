package incident

import "slices"

// spread says that an outage has reached further ids, machines or tags since it was last reported, or has a
// further cause. That is no news, except to a receiver whose filter names only those.
type spread struct {
	// When each list of names last grew. New ids must not page a receiver that selects by machine.
	IDs      Step `json:"ids,omitempty"`
	Machines Step `json:"machines,omitempty"`
	Tags     Step `json:"tags,omitempty"`

	From nameCounts `json:"from"` // the names of the last report; during an outage, Names only grow

	Cause   string `json:"cause,omitempty"` // the latest that is not the cause of the incident
	CauseAt Step   `json:"cause_at,omitempty"`
}

// latest returns when one of the chosen lists last grew. A count above 0 chooses a list.
func (sp *spread) latest(chosen nameCounts) (step Step) {
	if chosen.IDs > 0 {
		step = sp.IDs
	}
	if chosen.Machines > 0 {
		step = max(step, sp.Machines)
	}
	if chosen.Tags > 0 {
		step = max(step, sp.Tags)
	}
	return step
}

// note records that the names have grown at a step. The outage was last reported at another.
func (sp *spread) note(before, after nameCounts, step, reported Step) {
	if max(sp.IDs, sp.Machines, sp.Tags) <= reported {
		sp.From = before
	}

	if after.IDs > before.IDs {
		sp.IDs = step
	}
	if after.Machines > before.Machines {
		sp.Machines = step
	}
	if after.Tags > before.Tags {
		sp.Tags = step
	}
}

type nameCounts struct {
	IDs      int `json:"ids"`
	Machines int `json:"machines"`
	Tags     int `json:"tags"`
}

func (n *Names) counts() nameCounts { return nameCounts{len(n.IDs), len(n.Machines), len(n.Tags)} }

// canSpread reports whether the outage has paged, and the subject is still down.
func (o *outage) canSpread(s *subject) bool { return o.hasPaged() && o.state(s) == outageDown }

// noteSpread notes whether the outage has reached further names with an instance that has gone.
func (o *outage) noteSpread(s *subject, gone Member, before nameCounts) {
	after := s.lacks.Names.counts()
	if after == before || !o.canSpread(s) {
		return
	}

	if s.engine.silences.ofMember(s.ns, gone) <= s.wallNow() {
		o.latest.Spread.note(before, after, s.step(), o.latest.Worsened)
	}
}

// Spread returns the names that the last report of an outage had, and a view in which the later names are bad news.
// The view is nil unless the incident is an OutageView with later names of the kinds that a filter has.
func (in *Incident) Spread(filter Names) (reported Names, view *Incident) {
	sp, n := in.Outage.Spread, &in.Lacks.Names
	step := sp.latest(filter.counts())
	if !in.IsOutage || step <= in.Worsened {
		return *n, nil
	}

	first := func(list []string, count int) []string { return list[:min(count, len(list))] }
	return Names{first(n.IDs, sp.From.IDs), first(n.Machines, sp.From.Machines), first(n.Tags, sp.From.Tags)}, in.worsenedAt(step)
}

// noteCause notes a failure that gives an open outage a further cause.
func (o *outage) noteCause(s *subject, f *Failure) {
	sp := &o.latest.Spread
	isKnown := f.Cause == s.record.cause || f.Cause == sp.Cause
	if isKnown || !o.canSpread(s) {
		return
	}

	ss := s.engine.silences
	if max(ss.ofSubject(&s.record.identity), ss.ofMember(s.ns, f.member())) <= s.wallNow() {
		sp.Cause, sp.CauseAt = f.Cause, s.step()
	}
}

// WithCauses returns an OutageView in which a further cause is bad news, if it is one of those given.
// It returns any other incident as it is.
func (in *Incident) WithCauses(causes []string) *Incident {
	if sp := &in.Outage.Spread; in.IsOutage && sp.CauseAt > in.Worsened && slices.Contains(causes, sp.Cause) {
		return in.worsenedAt(sp.CauseAt)
	}
	return in
}

// worsenedAt returns a copy of an OutageView that was reported again at a step.
func (in *Incident) worsenedAt(step Step) *Incident {
	view := in.Clone()
	view.Worsened, view.Outage.Worsened = step, step
	for i := range view.Failures {
		view.Failures[i].Reported = step
	}
	return view
}
