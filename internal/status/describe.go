package status

import (
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// maxIncidents limits the incidents of a description.
const maxIncidents = wire.DefaultLimit

// The statuses that a check has beyond those of the catalog.
const (
	checkMaintenance = "maintenance"
	checkUnknown     = "unknown" // the agent that ran it is gone
)

// Describe returns a thing with one page of its parts, and the position of the next page, or "". Of the query, it
// uses Caller, After and Limit.
func (s *Snapshot) Describe(ns, kind, name string, q *Query) (d wire.Description, next string, found bool) {
	n := s.namespace(ns)
	if d.Thing, found = n.findOrResting(kind, name); !found {
		return d, "", false
	}

	k := keyOf(d.Kind, d.Name)
	concerning := n.incidentsOf(k)
	d.Incidents = []wire.Incident{}
	for _, in := range concerning[:min(len(concerning), maxIncidents)] {
		d.Incidents = append(d.Incidents, Visible(in, q.Caller).Wire())
	}

	parts, next := n.partsOf(k, concerning, q)
	all := append([]wire.Thing{d.Thing}, parts...)
	s.countMail(all, q.Caller)
	s.locate(all)
	s.redact(all, q.Caller)
	d.Thing, d.Parts = all[0], all[1:]

	switch d.Kind {
	case thing.Machine:
		record := n.catalogRecord(k.name)
		d.Agent, d.Checks = n.agentOf(k.name), n.machineChecks(&record, d.Parts)
	case thing.Instance:
		d.Checks, d.Mailboxes = n.instanceChecks(k.name), n.mailboxesOf(k, q.Caller)
		d.MailHidden = !q.Caller.MayCountMail(ns, k.name)
	case thing.Person, thing.Device:
		d.Mailboxes = n.mailboxesOf(k, q.Caller)
	}

	d.History = n.historyOf(k)
	if d.Kind == thing.Device && d.History.Count == 0 && !n.isDeclared(k.name) {
		d.History = nil // its absence opens no incident, so "no outage" would be wrong
	}
	return d, next, true
}

func (n *namespace) isDeclared(id string) bool {
	return slices.ContainsFunc(expectationsIn(n.incidents.Expectations, n.name), func(e wire.Expectation) bool {
		return e.Subject == wire.Subject{Kind: wire.SubjectInstance, Name: id}
	})
}

// incidentsOf returns the open incidents about a thing, and then those about its parts or about the whole that misses it.
func (n *namespace) incidentsOf(k key) []*incident.Incident {
	var own, related []*incident.Incident
	for _, in := range n.records()[n.name] {
		switch {
		case in.Hidden:
		case n.isAbout(in, k):
			own = append(own, in)
		case n.isRelated(in, k):
			related = append(related, in)
		}
	}
	return append(own, related...)
}

func (n *namespace) isRelated(in *incident.Incident, k key) bool {
	lacks := func(is func(*incident.Failure) bool) bool {
		return slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return f.BackAt == 0 && is(&f) })
	}

	if in.Finding.Mail != nil && (k.kind == thing.Instance || k.kind == thing.Device) {
		return in.HasMailbox(k.name)
	}

	switch kind := in.Thing().Kind; k.kind {
	case thing.Service:
		service := n.byKey[k]
		return in.Service == k.name && kind != thing.Job && kind != thing.Device || service != nil && service.Incident == in.ID
	case thing.Machine:
		return lacks(func(f *incident.Failure) bool { return f.RunsOn == k.name || f.Machine == k.name })
	case thing.Instance:
		return in.Subject == wire.Subject{Kind: wire.SubjectInstance, Name: k.name} || lacks(func(f *incident.Failure) bool { return f.ID == k.name })
	}
	return false
}

// agentOf returns the live or last agent of a machine, or nil.
func (n *namespace) agentOf(machine string) *wire.Agent {
	var spec lease.Spec
	var known bool
	if n.read(func(r *registry.Replica) { spec, known = r.Query().LatestSpec(n.name, catalog.MachineID(machine)) }); !known {
		return nil
	}

	a := &wire.Agent{Version: spec.MetaValue(catalog.MetaVersion)}
	for _, p := range spec.Meta {
		if part, isProblem := strings.CutPrefix(p.Key, catalog.MetaProblem); isProblem && p.Value != "" {
			a.Problems = append(a.Problems, part+": "+p.Value)
		} else if p.Key == catalog.MetaRefused && p.Value != "" {
			a.Problems = append(a.Problems, "services that the cluster refuses: "+p.Value)
		}
	}
	return a
}

// catalogRecord returns the lease that has a machine's entry in the catalog, or a zero lease.
func (n *namespace) catalogRecord(machine string) (record lease.Lease) {
	n.read(func(r *registry.Replica) {
		var found bool
		if record, found = r.Leases().Get(catalog.RecordNS(n.name), catalog.NodeKey(machine)); found {
			return
		}
		for _, l := range r.Query().List(query.Query{NS: catalog.RecordNS(n.name), Tags: []string{catalog.NodeTag(machine)}, Limit: 1}).Leases {
			record = l
		}
	})
	return record
}

// machineChecks returns the checks of a machine, and then those of some of its parts.
func (n *namespace) machineChecks(record *lease.Lease, parts []wire.Thing) []wire.ThingCheck {
	checks := n.checksIn(record, "")
	for i := range parts {
		checks = append(checks, n.instanceChecks(parts[i].Name)...)
	}
	return checks[:min(len(checks), wire.MaxLimit)]
}

func (n *namespace) instanceChecks(id string) []wire.ThingCheck {
	var record lease.Lease
	n.read(func(r *registry.Replica) {
		record, _ = r.Leases().Get(catalog.RecordNS(n.name), catalog.ServicePrefix+id)
	})
	return n.checksIn(&record, id)
}

func (n *namespace) checksIn(l *lease.Lease, instance string) (checks []wire.ThingCheck) {
	record := catalog.DecodeRecord(l)
	if record == nil {
		return nil
	}

	var isStale bool
	n.read(func(r *registry.Replica) {
		isStale = record.ByAgent && r.Leases().EpochOf(n.name, catalog.MachineID(record.OnNode)) == 0
	})

	for _, c := range record.Checks {
		check := wire.ThingCheck{Name: c.Name, Instance: instance, Status: c.Status, Output: wire.FitReason(c.Output)}
		if c.IsMaintenance() {
			check.Status, check.Output = checkMaintenance, wire.FitReason(c.Notes)
		}
		if isStale {
			check.Status = checkUnknown
		}
		checks = append(checks, check)
	}
	return checks
}

// idsOf returns the name of an owner, and the ids that it has or whose end records are kept.
func (n *namespace) idsOf(owner string) []string {
	ids := []string{owner}
	scan := &query.IDScan{Selection: query.Selection{NS: n.name, Owner: owner}}
	var found []query.Brief
	for more := true; more; runtime.Gosched() { // renewals go first
		n.read(func(r *registry.Replica) { found, more = r.Query().ScanIDs(scan, found[:0]) })
		for i := range found {
			ids = append(ids, found[i].ID)
		}
	}

	slices.Sort(ids)
	return slices.Compact(ids)
}

// mailboxesOf returns the mailboxes with messages among those of a thing's ids. A message to an id outlives its lease.
func (n *namespace) mailboxesOf(k key, who Caller) (list []wire.ThingMailbox) {
	ids := []string{k.name}
	if k.kind != thing.Instance {
		ids = n.idsOf(k.name)
	}

	n.view(func(r *registry.Replica, mono time.Duration) {
		for _, id := range ids {
			if box := r.Mail().Mailbox(n.name, id, r.ClusterNow(mono)); box.Pending+box.Dead > 0 && who.MayCountMail(n.name, id) {
				list = append(list, wire.ThingMailbox{ID: id, Pending: box.Pending, Dead: box.Dead})
			}
		}
	})
	return list[:min(len(list), wire.MaxLimit)]
}
