package evaluator

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	// awayMS is how long the certificates of an agent outlast its lease, so that a reboot ends no incident.
	awayMS = 10 * 60_000
	// maxCertificates limits the incidents about certificates. The first to expire have one.
	maxCertificates = 1000
)

type leaseKey struct{ ns, id string }

// agent is what an agent says in the meta of its lease.
type agent struct {
	failedChecks string
	certificates []catalog.Expiry
	forgetAt     int64 // 0 while it has a lease
}

// agents follows the agents that have something to say.
type agents struct {
	byID map[leaseKey]agent
	// firstEvents has, by epoch, the event that shows a lease as it was before the event log began.
	firstEvents map[uint64]history.KeptEvent
	named       map[leaseKey]bool // the instances that have certificates
	dueAt       int64             // when the engine needs the certificates again
}

func newAgents(c *history.Snapshot) agents {
	a := agents{byID: map[leaseKey]agent{}, firstEvents: map[uint64]history.KeptEvent{}}
	var change history.Change
	for _, e := range slices.Backward(c.Events) {
		if e.Read(&change); change.Before.Service == catalog.AgentService && change.Before.Epoch <= c.Base {
			a.firstEvents[change.Before.Epoch] = e
		}
	}
	return a
}

func readAgent(spec *lease.Spec) (a agent) {
	for _, pair := range spec.Meta {
		switch {
		case spec.Service != catalog.AgentService || spec.Owner != "":
		case pair.Key == catalog.MetaFailedChecks:
			a.failedChecks = strings.Clone(pair.Value)
		case strings.HasPrefix(pair.Key, catalog.MetaCertificates):
			a.certificates = append(a.certificates, catalog.ParseCertificates(strings.Clone(pair.Value))...)
		}
	}
	return a
}

// followAgent adds the host and the failed checks of a machine to a change, and returns the text of those checks.
func (f *follower) followAgent(p *Past, c *incident.Change) (failedChecks string) {
	a, k := &f.agents, leaseKey{p.NS, p.ID}
	if a.named[k] {
		a.dueAt = 0
	}
	if p.Before.Service != catalog.AgentService && p.After.Service != catalog.AgentService {
		return ""
	}
	var l lease.Lease
	if first, changed := a.firstEvents[p.Revision]; p.event.Revision != 0 {
		e := p.event.Event()
		l = *cmp.Or(e.Lease, e.Before)
	} else if p.After.State == 0 {
		l.Spec, _ = p.ended.Spec()
	} else if changed {
		l = *first.Event().Before
	} else {
		f.view(func(r *registry.Replica, _ time.Duration) { l, _ = r.Leases().Get(p.NS, p.ID) })
	}
	c.Details.Host = hostOf(&l.Spec)
	before, after := a.byID[k], readAgent(&l.Spec)
	if before.failedChecks != "" {
		c.Before.FailCheck(p.Before.State == lease.Alive)
	}
	if failedChecks = after.failedChecks; p.After.State == 0 {
		after.failedChecks, after.forgetAt = "", p.ClusterMS+awayMS
	} else if failedChecks != "" {
		c.After.FailCheck(p.After.State == lease.Alive)
	}
	if delete(a.byID, k); after.failedChecks != "" || after.certificates != nil {
		a.byID[leaseKey{strings.Clone(p.NS), strings.Clone(p.ID)}] = after
	}
	if before.certificates != nil || after.certificates != nil {
		a.dueAt = 0
	}
	return failedChecks
}

// stateCertificates gives the engine the expiring certificates, if they may have changed.
func (f *follower) stateCertificates(now int64) {
	a := &f.agents
	if now < a.dueAt {
		return
	}
	a.dueAt, a.named = now+awayMS, map[leaseKey]bool{}
	maps.DeleteFunc(a.byID, func(_ leaseKey, of agent) bool { return of.forgetAt != 0 && of.forgetAt <= now })
	var found []incident.Found
	for k, of := range a.byID {
		a.dueAt = min(a.dueAt, cmp.Or(of.forgetAt, a.dueAt))
		for _, x := range of.certificates {
			about := wire.Subject{Kind: wire.SubjectInstance, Name: x.ID}
			a.named[leaseKey{k.ns, x.ID}] = true
			for _, m := range f.membersOf(k.ns, about) {
				if m.ID == k.id {
					m.Machine = strings.TrimPrefix(k.id, catalog.MachineID(""))
				}
				if catalog.MachineID(m.Machine) == k.id { // an agent speaks only for its own
					text := "expires at " + x.At.Format(time.DateTime) + " UTC"
					found = append(found, incident.Found{Finding: incident.Finding{Source: wire.SourceCertificate, Text: text, Warning: true}, NS: k.ns, Subject: about, Member: m})
				}
			}
		}
	}
	sorting.Func(found, func(a, b incident.Found) int {
		return cmp.Or(cmp.Compare(a.Text, b.Text), cmp.Compare(a.NS, b.NS), cmp.Compare(a.Subject.Name, b.Subject.Name))
	})
	f.engine.SetFindings(wire.SourceCertificate, found[:min(len(found), maxCertificates)])
}
