package evaluator

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// maxCheckWarnings limits the incidents about checks that warn. The oldest have one.
const maxCheckWarnings = 1000

// checkWarnings follows the instances and machines that have a check which warns. Only their records in the
// catalog show that, because such a lease stays healthy.
type checkWarnings struct {
	byID    map[leaseKey]*warner
	changed map[leaseKey]int64 // when the record or the lease last changed, if it has not been read since

	declared []wire.Expectation // from which graces was made
	graces   map[subjectKey]int64
	dueAt    int64 // when the engine needs the findings again
}

type subjectKey struct {
	ns string
	wire.Subject
}

// newCheckWarnings continues the findings of the stored records.
func newCheckWarnings(records []*incident.Incident) checkWarnings {
	c := checkWarnings{byID: map[leaseKey]*warner{}, changed: map[leaseKey]int64{}}
	for _, in := range records {
		if in.Finding.Source == wire.SourceCheck && in.IsOpen() && in.Healthy == 0 {
			k := leaseKey{in.NS, in.Subject.Name}
			c.byID[k], c.changed[k] = warnerOf(in.Finding), 0
		}
	}
	return c
}

// note takes any change of the replica.
func (c *checkWarnings) note(p *Past) {
	k := leaseKey{p.NS, p.ID}
	if ns, isRecord := strings.CutPrefix(p.NS, catalog.RecordNS("")); isRecord {
		k = leaseKey{ns, leaseOfRecord(p.ID)}
	} else if _, unread := c.changed[k]; !unread && c.byID[k] == nil {
		return
	}

	if k.id != "" {
		c.changed[leaseKey{strings.Clone(k.ns), strings.Clone(k.id)}] = p.ClusterMS
	}
}

// leaseOfRecord returns the id of the instance or the machine whose checks are in a record, or "".
func leaseOfRecord(key string) string {
	if node, isNode := strings.CutPrefix(key, catalog.NodePrefix); isNode {
		return catalog.MachineID(node)
	}
	if id, isService := strings.CutPrefix(key, catalog.ServicePrefix); isService {
		return id
	}
	return ""
}

func recordOfLease(id string) string {
	if machine := catalog.MachineName(id); machine != "" {
		return catalog.NodeKey(machine)
	}
	return catalog.ServicePrefix + id
}

// setExpectations notes the declared grace periods.
func (c *checkWarnings) setExpectations(declared []wire.Expectation) {
	if sameSlice(declared, c.declared) {
		return
	}

	c.declared = declared
	c.dueAt = 0
	c.graces = map[subjectKey]int64{}
	for _, x := range declared {
		if x.GraceMS > 0 {
			c.graces[subjectKey{x.NS, x.Subject}] = x.GraceMS
		}
	}
}

// graceOf returns the grace period for the checks of a lease.
func (c *checkWarnings) graceOf(k leaseKey, service string) int64 {
	of := func(kind, name string) int64 { return c.graces[subjectKey{k.ns, wire.Subject{Kind: kind, Name: name}}] }

	own := of(wire.SubjectInstance, k.id)
	if machine := catalog.MachineName(k.id); machine != "" {
		own = of(wire.SubjectMachine, machine)
	}
	return cmp.Or(own, of(wire.SubjectService, service), incident.DefaultGrace.Milliseconds())
}

// stateCheckWarnings gives the engine the checks that have warned for their grace period, if they may have changed.
func (f *follower) stateCheckWarnings(now int64) {
	c := &f.checkWarnings
	c.setExpectations(f.applied.Expectations)
	for k, at := range c.changed {
		f.readChecks(k, at, now)
	}
	if len(c.changed) > 0 {
		c.changed = map[leaseKey]int64{} // a replay leaves it large
	}
	if now < c.dueAt {
		return
	}

	c.dueAt = math.MaxInt64
	var stated []leaseKey
	for k, w := range c.byID {
		c.dueAt = min(c.dueAt, w.advance(now, c.graceOf(k, w.member.Service)))
		if w.isStated() {
			stated = append(stated, k)
		} else if w.end != "" {
			f.engine.EndFinding(wire.SourceCheck, k.ns, k.id, w.end)
			w.end = ""
		}
	}
	maps.DeleteFunc(c.byID, func(_ leaseKey, w *warner) bool { return len(w.checks) == 0 })

	if !f.hasAlertRules() {
		c.dueAt = now // the level may rise at any time
		return
	}

	sorting.Func(stated, func(a, b leaseKey) int {
		return cmp.Or(cmp.Compare(c.byID[a].statedAt, c.byID[b].statedAt), cmp.Compare(a.ns, b.ns), cmp.Compare(a.id, b.id))
	})
	var found []incident.Found
	for _, k := range stated[:min(len(stated), maxCheckWarnings)] {
		about := wire.Subject{Kind: wire.SubjectInstance, Name: k.id}
		found = append(found, incident.Found{Finding: c.byID[k].finding(), NS: k.ns, Subject: about, Member: c.byID[k].member})
	}
	f.engine.SetFindings(wire.SourceCheck, found)
}

// readChecks brings the warner of a lease up to date, after a change at a time.
func (f *follower) readChecks(k leaseKey, at, now int64) {
	c := &f.checkWarnings
	w := c.byID[k]

	var stored, l lease.Lease
	var ended lease.EndRecord
	var endedAt int64
	f.view(func(r *registry.Replica, _ time.Duration) {
		stored, _ = r.Leases().Get(catalog.RecordNS(k.ns), recordOfLease(k.id))
		if w == nil && !catalog.MayHaveBadCheck(&stored) {
			return
		}

		l, _ = r.Leases().Get(k.ns, k.id)
		ended, _ = r.History().EndRecord(k.ns, k.id)
		clock, wall := r.Now()
		endedAt = ended.At - wall + int64(clock)
		if max(stored.Revision, l.Revision) > f.revision { // the replica is ahead of the changes
			at = int64(clock)
		}
	})

	var record *catalog.Record
	if w != nil || l.Epoch != 0 {
		record = catalog.DecodeRecord(&stored)
	}
	if w == nil && !hasWarningCheck(record) {
		return
	}
	if w == nil {
		w = new(warner)
		c.byID[k] = w
	}

	c.dueAt = 0
	w.member = f.memberOf(k)
	switch {
	case l.Epoch != 0 && record != nil:
		w.follow(record, l.State == lease.Alive, at)
	case l.Epoch != 0: // the records of an agent go just before its leases
		w.suspend(now + awayMS)
	case ended.Died() || ended.WithParent || ended.Service == catalog.AgentService:
		w.suspend(endedAt + awayMS)
	default:
		w.suspend(now)
	}
}

func hasWarningCheck(r *catalog.Record) bool {
	return r != nil && slices.ContainsFunc(r.Checks, func(c catalog.Check) bool { return c.Status == catalog.Warning })
}

// memberOf returns what silences and filters know of a lease, which may have ended.
func (f *follower) memberOf(k leaseKey) incident.Member {
	m := incident.Member{ID: k.id}
	if known := f.membersOf(k.ns, wire.Subject{Kind: wire.SubjectInstance, Name: k.id}); len(known) > 0 {
		m = known[0]
	}

	m.Machine = cmp.Or(catalog.MachineName(k.id), m.Machine)
	return m
}
