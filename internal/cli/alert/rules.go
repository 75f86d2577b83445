package alert

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/lease"
)

// Rules choose what the engine gets to see.
type Rules struct {
	// On has the troubles of single instances that raise an alert: "died" or single causes of
	// a death, and "critical".
	On []string
	// Owned includes leases that have an owner, which are people's devices and memberships.
	Owned bool
	// Minimums has the least number of instances in the state alive, by service.
	Minimums map[string]int
	// Grace is incident.Config.Grace.
	Grace time.Duration
	// ForgetAfter is when an incident ends although nothing has come back. 0 means never.
	ForgetAfter time.Duration
	// Filter is that of the watch. It selects among the cluster's incidents.
	Filter clientsdk.WatchQuery
}

const stateAlive = "alive"

func (r *Rules) alertsOn(trouble, owner string) bool {
	return (owner == "" || r.Owned) && slices.Contains(r.On, trouble)
}

// ownerSeparator joins a service and an owner. The engine gets the names of rooms percent-encoded,
// so none has it.
const ownerSeparator = "/"

// leaseOf returns a lease as the engine is to see it. The leases of tickets form a service of their
// own for each owner, so that visitors stand in for no instance.
func (r *Rules) leaseOf(l *wire.Lease) incident.Lease {
	// The rules say which leases with an owner count, and those count like any other.
	marks := incident.MarksOf(l)
	marks.Owned, marks.SelfOwned = false, false

	seen := incident.Lease{
		State:     incident.Idle,
		Kind:      lease.KindOf(l.ID, l.Service, marks),
		Service:   url.PathEscape(l.Service),
		Pinged:    marks.Pinged,
		Addressed: marks.Addressed,
		Device:    l.Owner != "",
		GrantedAt: l.GrantedAt,
	}

	switch byTicket := ticketid.Matches(l.ID, l.Owner); {
	case l.Owner != "" && !r.Owned && (byTicket || r.Minimums[l.Service] == 0):
		return incident.Lease{}
	case byTicket && l.Service != "":
		seen.Service += ownerSeparator + l.Owner
	}
	if l.State == stateAlive {
		seen.State = incident.Healthy
	} else if l.Check != nil && r.alertsOn(wire.IncidentCritical, l.Owner) {
		seen.State = incident.Critical
	} else if l.State == "draining" && l.Check == nil {
		seen.State = incident.Drained(l.Service)
	}
	if failedChecks(l) != "" && r.alertsOn(wire.IncidentCritical, l.Owner) {
		seen.FailCheck(l.State == stateAlive)
	}
	return seen
}

// failedChecks returns what the lease of an agent says of the checks of its machine.
func failedChecks(l *wire.Lease) string {
	if l.Service != catalog.AgentService {
		return ""
	}
	return l.Meta[catalog.MetaFailedChecks]
}

// dropOwners gives an incident the service that its leases really have.
func dropOwners(in *incident.Incident) {
	in.Service = realService(in.Service)
	for i := range in.Failures {
		in.Failures[i].Service = realService(in.Failures[i].Service)
	}
}

func realService(seen string) string {
	escaped, _, _ := strings.Cut(seen, ownerSeparator)
	service, _ := url.PathUnescape(escaped) // leaseOf has escaped it
	return service
}

func detailsOf(l *wire.Lease) incident.Details {
	d := incident.Details{Address: l.Address, Port: l.Port, Tags: l.Tags, TTLMS: l.TTLMS, Quote: failedChecks(l), Host: l.Meta[hostname.MetaKey]}
	d.LockName, d.Exit = l.Meta[lockname.MetaKey], catalog.Exit(l.Meta[catalog.MetaExit])
	if l.Parent != nil {
		d.Parent = l.Parent.ID
	}
	if l.Check != nil {
		d.Quote = l.Check.Output
	}
	return d
}

// endedLease returns what an end record says of its lease, which was presumably alive unless it was critical.
func endedLease(c *wire.Certificate) *wire.Lease {
	l := &wire.Lease{ID: c.ID, Service: c.Service, Address: c.Address, Port: c.Port, TTLMS: c.TTLMS, Owner: c.Owner, Parent: c.Parent, Check: c.Check, Pinged: c.Pinged}
	if l.Contends = c.Contends; c.Check == nil {
		l.State = stateAlive
	}
	if c.Tags != nil {
		l.Tags = *c.Tags
	}
	if c.Meta != nil {
		l.Meta = map[string]string{hostname.MetaKey: (*c.Meta)[hostname.MetaKey], lockname.MetaKey: (*c.Meta)[lockname.MetaKey]}
		l.Meta[catalog.MetaExit] = (*c.Meta)[catalog.MetaExit]
	}
	return l
}

func (r *Rules) listed(l *wire.Lease) listed {
	entry := listed{Lease: r.leaseOf(l), grantedAt: l.GrantedAt}
	if entry.State == incident.Critical || l.Service == catalog.AgentService || l.Meta[lockname.MetaKey] != "" { // the engine learns the hosts of agents, and the names of locks
		entry.details = new(detailsOf(l))
	}
	return entry
}

// before infers the lease that an id had before an event.
func (r *Rules) before(e *wire.Event) listed {
	var l wire.Lease
	switch {
	case e.Certificate != nil:
		l = *endedLease(e.Certificate)
	case e.Lease == nil || e.Type == "registered":
		return listed{}
	default:
		if l = *e.Lease; e.Type == "draining" || e.Type == "held" && !l.WasDraining {
			l.State = stateAlive
		} else if e.Type == "released" {
			l.State = "held"
		}
	}
	entry := r.listed(&l)
	entry.guessed = true
	return entry
}

// changeOf returns the change that an event is for an id that had a lease before. An end that is to raise
// no alert is a clean one.
func (r *Rules) changeOf(e *wire.Event, before incident.Lease) incident.Change {
	change := incident.Change{ID: e.ID, Before: before}
	if e.Lease != nil && !e.LeavesFilter {
		change.After, change.Details = r.leaseOf(e.Lease), detailsOf(e.Lease)
	}
	c := e.Certificate
	if c == nil {
		if e.LeavesFilter {
			change.End = incident.Left
		}
		return change
	}
	ended := endedLease(c)
	if before.State == incident.Absent { // the listing has missed it, so it was not counted
		ended.State, ended.Check = "", nil
		change.Before = r.leaseOf(ended)
	}
	d := detailsOf(ended)
	if d.WithParent, d.SilentMS, d.Renewed = c.WithParent, int64(c.LastRenewalAgeMS), c.LastSeq > 0; c.Failed {
		d.Quote = c.Reason
	}
	if change.End = r.endOf(c); change.After.State != incident.Critical {
		change.Details = d
	}
	return change
}

func (r *Rules) endOf(c *wire.Certificate) incident.End {
	switch {
	case !r.alertsOn(wire.IncidentDied, c.Owner) && !r.alertsOn(c.Cause, c.Owner):
	case c.Cause == "expired":
		return incident.Expired
	case c.Cause == "evicted":
		return incident.Evicted
	case c.Died():
		return incident.Failed
	case c.Cause == "replaced":
		return incident.Replaced
	}
	return incident.Left
}

// adoptable returns the part of a cluster's incident that the watch would have seen before its listing,
// or nil. Later failures come as events.
func (r *Rules) adoptable(w wire.Incident, l *listing) *adoption {
	if w.Subject.Kind == wire.SubjectNode || w.Source != "" || w.Cause == wire.IncidentOverflow {
		return nil
	}
	if w.Fleet { // the watch may not see the devices, and then nothing would end the incident
		return nil
	}
	if w.Thing != nil && w.Thing.Watched && r.Filter.Service != "" { // the watch of a service sees none of its watchers
		return nil
	}
	w.Failures = slices.DeleteFunc(slices.Clone(w.Failures), func(f wire.Failure) bool {
		trouble := wire.IncidentDied
		if f.Cause == wire.IncidentCritical {
			trouble = f.Cause
		}
		return !r.alertsOn(trouble, "") || !r.covers(f.ID, f.Service, f.Tags) || f.BackAt != 0 || l.backlogAt != 0 && f.At >= l.backlogAt ||
			l.leases[f.ID].State == incident.Healthy && f.Cause != wire.IncidentCrashLoop
	})
	id, lacking := incident.LeaseID(w.Subject), max(0, w.Wanted-w.Healthy)
	whole := r.covers(id, w.Service, nil) && r.alertsOn(wire.IncidentDied, "")
	if !whole {
		w.Unlisted, lacking = 0, min(lacking, len(w.Failures))
	}
	if len(w.Failures) == 0 && (!whole || lacking == 0 || w.Cause != wire.IncidentMissing && w.Unlisted == 0) {
		return nil
	}
	return &adoption{incident.FromWire(&w), lacking}
}

// covers reports whether the watch matches a lease without an owner. With an empty id and no tags, it
// reports whether it matches the whole service.
func (r *Rules) covers(id, service string, tags []string) bool {
	q := &r.Filter
	return q.Owners == nil && (q.Service == "" || q.Service == service) && (q.IDs == nil || slices.Contains(q.IDs, id)) &&
		strings.HasPrefix(id, q.Prefix) && !slices.ContainsFunc(q.Tags, func(tag string) bool { return !slices.Contains(tags, tag) })
}

// seesPart reports whether the watch may match only some instances of a service.
func (r *Rules) seesPart() bool { return !r.covers("", r.Filter.Service, nil) }
