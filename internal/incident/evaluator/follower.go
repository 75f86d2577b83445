// Package evaluator applies the rules of package incident to a replica. The [Leader] commits the
// results, and a [Source] serves them on every node.
package evaluator

import (
	"cmp"
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/calendar"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

const (
	// stepSize is about how many changed incidents one step has at most.
	stepSize = 100
	// batchSize is how many events are read under one lock.
	batchSize = 8192
	// maxMembers is how many present instances of a service give their names to its outage.
	maxMembers = 100
)

// errLost says that a follower has to start over from the stored records.
var errLost = errors.New("the evaluation has lost its place in the event log")

// follower feeds an engine with the events of a replica.
type follower struct {
	view ledger.View
	// declared returns what people have declared. keep stores a step.
	declared func() *ledger.Snapshot
	keep     func(incident.Result) error

	engine     *incident.Engine
	silences   calendar.Calendar // empty until started
	started    bool              // the engine has had its replay
	mark       history.Mark
	revision   uint64    // of the last event that the engine has got
	stopsAfter uint64    // see ledger.Cursor
	wall       wire.Time // at the engine's time
	applied    *ledger.Snapshot
	batch      []history.KeptEvent
	agents     agents
	startups   startups
	lifetimes  *lifetimes // nil unless the node leads

	checkWarnings checkWarnings
}

// cursor returns the position of the engine after a step.
func (f *follower) cursor(r incident.Result) ledger.Cursor {
	return ledger.Cursor{Progress: r.Progress, Revision: f.revision, Now: f.engine.Now(), StopsAfter: f.stopsAfter}
}

// rebuild makes a new engine from stored records and from all that the replica still knows of the
// past. It evaluates what came after the cursor, and calls started just before.
func (f *follower) rebuild(stored *ledger.Snapshot, from ledger.Cursor, started func()) error {
	f.engine = incident.New(incident.Config{
		Grace:         incident.DefaultGrace,
		Members:       f.membersOf,
		NextRun:       f.nextRun,
		IsDevice:      f.isDevice,
		ExpectsReturn: f.expectsReturn,
		Fate:          f.fateOf,
		AwaitsRun:     f.awaitsRun,
	})
	f.applied = new(ledger.Snapshot)
	for _, in := range slices.Concat(stored.Ended, stored.Records) {
		f.engine.Restore(in)
	}
	for _, log := range stored.Phases {
		f.engine.RestorePhases(log)
	}
	snapshot := TakeSnapshot(f.view)
	f.agents, f.startups = newAgents(snapshot), startups{}
	f.checkWarnings = newCheckWarnings(stored.Records)
	offset := snapshot.Wall - int64(snapshot.ClusterMS)
	f.engine.Advance(0, wire.Time(offset), 0)
	f.declare(stored, wire.Time(snapshot.Wall), func(string, string) incident.Lease { return incident.Lease{} })
	f.mark, f.revision = snapshot.Mark, from.Revision
	f.stopsAfter = from.StopsAfter
	f.started, f.silences = false, calendar.Calendar{}
	start := func() {
		f.started = true
		f.engine.Advance(from.Now, wire.Time(from.Now+offset), 0)
		f.silences.Set(f.engine, stored.Silences, wire.Time(f.engine.Now()+offset))
		f.engine.Start(from.Progress)
		f.stateCertificates(from.Now)
		f.stateCheckWarnings(from.Now)
		started()
	}
	for p := range PastOf(snapshot) {
		if !f.started && p.Revision > from.Revision {
			start()
		}
		if err := f.feed(p); err != nil {
			return err
		}
	}
	if !f.started {
		start()
	}
	if f.revision = max(f.revision, snapshot.Base); from.Revision < snapshot.Base {
		f.engine.Recheck(from.Now)
	}
	return nil
}

// catchUp feeds the new events, and moves the engine to the present.
func (f *follower) catchUp() error {
	if f.batch == nil {
		f.batch = make([]history.KeptEvent, 0, batchSize)
	}
	defer func() { clear(f.batch) }()

	// A silence that was ended since the last call still covers the events since then. Or else a script that
	// repairs something and then ends its silence would page.
	earlier := f.applied.Silences
	for {
		var kept bool
		var now, offset int64
		f.view(func(r *registry.Replica, mono time.Duration) {
			f.batch, kept = r.History().AppendKeptEvents(f.batch[:0], f.revision)
			kept = kept && r.History().Mark().SameReplica(f.mark)
			last, wall := r.Now()
			now, offset = int64(r.ClusterNow(mono)), wall-int64(last)
		})
		if !kept {
			return errLost
		}
		f.engine.Advance(f.engine.Now(), wire.Time(f.engine.Now()+offset), stepSize) // the wall clock may have stepped
		// Read after the events, so that it has every silence that came before them.
		declared := f.declared()
		if !sameSlice(declared.Silences, f.applied.Silences) {
			f.silences.Set(f.engine, slices.Concat(earlier, declared.Silences), wire.Time(f.engine.Now()+offset))
		}
		f.declare(declared, wire.Time(now+offset), f.currentLease)
		var p Past
		for _, e := range f.batch {
			if err := f.feed(p.readEvent(e)); err != nil {
				return err
			}
		}
		if len(f.batch) < batchSize {
			if f.stopsAfter == 0 && f.hasAlertRules() {
				f.stopsAfter = max(f.revision, 1)
			}

			err := f.advance(now, wire.Time(now+offset))
			if err == nil {
				err = f.applyKills()
			}
			if !sameSlice(declared.Silences, earlier) {
				f.silences.Set(f.engine, declared.Silences, wire.Time(f.engine.Now()+offset))
			}
			f.stateCertificates(now)
			f.stateCheckWarnings(now)
			f.stateStartups()
			return err
		}
	}
}

// flush keeps all that has changed.
func (f *follower) flush() error {
	for {
		result := f.engine.Take(stepSize)
		if err := f.keep(result); err != nil || !result.More {
			return err
		}
	}
}

func (f *follower) advance(now int64, wall wire.Time) error {
	for !f.silences.Advance(f.engine, now, wall, stepSize) {
		if err := f.keep(f.engine.Take(stepSize)); err != nil {
			return err
		}
	}
	f.wall = wall + wire.Time(f.engine.Now()-now)
	return nil
}

// feed passes one change to the engine. The records of the Consul API are no instances.
func (f *follower) feed(p *Past) error {
	f.checkWarnings.note(p)
	if !catalog.IsRecordNS(p.NS) {
		if err := f.advance(p.ClusterMS, wire.Time(p.At)); err != nil {
			return err
		}
		f.apply(p)
		f.lifetimes.note(&p.Change)
	}

	f.revision = max(f.revision, p.Revision)
	if p.Revision%64 == 0 {
		runtime.Gosched() // renewals go first
	}
	return nil
}

// apply passes a change that happens at the engine's time.
func (f *follower) apply(p *Past) {
	c := incident.Change{NS: p.NS, ID: p.ID, Before: leaseOf(p.ID, &p.Before), After: leaseOf(p.ID, &p.After)}
	if c.Before.State != incident.Absent {
		c.End = endOf(&p.Change)
	}
	if c.Before.HasOwner() || c.After.HasOwner() {
		f.engine.Screen(&c, func() incident.Details { return f.detailsOf(p, c.End) })
	}

	failedChecks := f.followAgent(p, &c)
	if c.Before.State == incident.Absent && c.After.State == incident.Absent {
		return
	}

	fails := c.End > incident.Left || c.After.State == incident.Critical
	endsRun := c.End == incident.Left && c.Before.Pinged
	if fails || endsRun || f.engine.Follows(&c) {
		c.Details = f.detailsOf(p, c.End)
		c.Details.Quote = cmp.Or(c.Details.Quote, failedChecks)
	}
	f.engine.Apply(&c)
}

func leaseOf(id string, o *history.Outline) incident.Lease {
	l := incident.Lease{
		State:     incident.Idle,
		Kind:      o.Kind(id),
		Service:   o.Service,
		Pinged:    o.Pinged,
		Addressed: o.Addressed,
		GrantedAt: wire.Time(o.GrantedAt),
	}

	switch {
	case o.State == 0:
		return incident.Lease{}
	case o.Critical:
		l.State = incident.Critical
	case o.State == lease.Alive:
		l.State = incident.Healthy
	case o.State == lease.Draining:
		l.State = incident.Drained(o.Service)
	}
	return l
}

func endOf(c *history.Change) incident.End {
	switch {
	case c.Cause == lease.CauseExpired:
		return incident.Expired
	case c.Cause == lease.CauseEvicted:
		return incident.Evicted
	case c.Died:
		return incident.Failed
	case c.Cause == lease.CauseReplaced:
		return incident.Replaced
	case c.Cause == lease.CauseLeft:
		return incident.Left
	}
	return incident.NotEnded
}

// detailsOf decodes the whole record, which only failures need.
func (f *follower) detailsOf(p *Past, end incident.End) incident.Details {
	var l lease.Lease
	ended := p.ended
	switch {
	case p.event.Revision != 0:
		e := p.event.Event()
		ended, l = e.EndRecord, *cmp.Or(e.Lease, e.Before)
	case end != incident.NotEnded && end != incident.Replaced:
		l.Spec, _ = ended.Spec()
	default:
		f.view(func(r *registry.Replica, _ time.Duration) { l, _ = r.Leases().Get(p.NS, p.ID) })
	}
	d := incident.Details{
		Address: l.Spec.Address, Port: int(l.Spec.Port), Tags: l.Spec.Tags, Parent: l.Spec.Parent.ID, Quote: l.Spec.Check.Output, TTLMS: int64(l.TTL),
		Host: hostOf(&l.Spec), LockName: l.Spec.MetaValue(lockname.MetaKey), Exit: catalog.Exit(l.Spec.MetaValue(catalog.MetaExit)),
	}
	d.FromCatalog = catalog.IsMarked(&l)
	if ended != nil {
		d.WithParent, d.TTLMS, d.SilentMS, d.Renewed = ended.WithParent, int64(ended.TTL), int64(ended.LastRenewalAgeMS), p.Renewed
		d.Epoch, d.Replaced = ended.Epoch, replacedDetails(ended)
		if ended.Failed {
			d.Quote = ended.Reason
		}
		if p.Before.Pinged && f.started {
			j := job.Load(f.view, p.NS, p.ID)
			d.Run, d.Paused = j.RunOf(ended), j.IsPaused()
			d.Advice = j.Advice()
			d.ResumedStreak = j.ResumedStreak(ended)
		}
	}
	return d
}

func hostOf(spec *lease.Spec) string { return spec.MetaValue(hostname.MetaKey) }

// isDevice implements incident.Config.IsDevice.
func (f *follower) isDevice(ns, id string) (owned bool) {
	f.view(func(r *registry.Replica, _ time.Duration) {
		if spec, known := r.Query().LatestSpec(ns, id); known {
			owned = spec.Owner != ""
			return
		}
		owner, _ := r.Presence().OwnerTraits(ns, id)
		owned = owner.IsDevice
	})
	return owned
}

func (f *follower) hasAlertRules() (has bool) {
	f.view(func(r *registry.Replica, _ time.Duration) { has = r.Rules() >= core.AlertRules })
	return has
}

// expectsReturn implements incident.Config.ExpectsReturn. A kept drain says that the server is out on purpose.
func (f *follower) expectsReturn(c incident.Change) bool {
	if f.stopsAfter == 0 || f.revision < f.stopsAfter {
		return false
	}
	if d := &c.Details; d.FromCatalog && d.Port == 0 && !d.WithParent { // a worker has its machine's address there
		return false
	}

	var drained bool
	f.view(func(r *registry.Replica, _ time.Duration) {
		drained = r.Tables().KeepsDrain(c.NS, c.ID) || r.Tables().KeepsDrain(c.NS, c.Details.Parent)
	})
	return !drained
}

// membersOf implements incident.Config.Members.
func (f *follower) membersOf(ns string, about wire.Subject) (members []incident.Member) {
	add := func(id string, spec *lease.Spec) {
		members = append(members, incident.NewMember(id, spec.Service, spec.Parent.ID, spec.Tags))
	}
	f.view(func(r *registry.Replica, _ time.Duration) {
		id := incident.LeaseID(about)
		if about.Kind == wire.SubjectService {
			for _, l := range r.Query().List(query.Query{NS: ns, Service: about.Name, Limit: maxMembers}).Leases {
				add(l.ID, &l.Spec)
			}
		} else if l, alive := r.Leases().Get(ns, id); alive {
			add(id, &l.Spec)
		} else if ended, known := r.History().EndRecord(ns, id); known {
			spec, _ := ended.Spec()
			add(id, &spec)
		}
	})
	return members
}

// nextRun implements incident.Config.NextRun.
func (f *follower) nextRun(ns, id string, after wire.Time) (due, deadline wire.Time) {
	return job.Load(f.view, ns, id).NextRun(after)
}

// awaitsRun implements incident.Config.AwaitsRun.
func (f *follower) awaitsRun(ns, id string) bool {
	j := job.Load(f.view, ns, id)
	return j.Exists() && !j.IsPaused()
}

// currentLease returns the lease that an id has in the replica, which may be ahead of the engine.
func (f *follower) currentLease(ns, id string) (current incident.Lease) {
	f.view(func(r *registry.Replica, _ time.Duration) {
		l, _ := r.Leases().Get(ns, id)
		traits := history.Traits{State: l.State, Critical: l.Spec.Check.Critical, Marks: l.Spec.Marks(id)}

		current = leaseOf(id, &history.Outline{Traits: traits, Service: l.Spec.Service})
		if l.State == lease.Alive && readAgent(&l.Spec).failedChecks != "" {
			current.State = incident.Critical
		}
	})
	return current
}

// declare passes on the expectations that have changed.
func (f *follower) declare(s *ledger.Snapshot, now wire.Time, current func(ns, id string) incident.Lease) {
	f.engine.DeclaredUntil(now)
	if !sameSlice(s.Expectations, f.applied.Expectations) {
		stays := make(map[wire.Expectation]bool, len(f.applied.Expectations))
		for _, x := range f.applied.Expectations {
			stays[x] = false
		}
		var added []wire.Expectation
		for _, x := range s.Expectations {
			if _, known := stays[x]; !known {
				added = append(added, x)
			}
			stays[x] = true
		}
		for _, x := range f.applied.Expectations {
			if !stays[x] {
				f.engine.Withdraw(x.NS, x.Subject)
			}
		}
		for _, x := range added {
			x.CreatedAt = min(cmp.Or(x.CreatedAt, now), now) // the clock that set it may have been ahead
			f.engine.Expect(x, current(x.NS, incident.LeaseID(x.Subject)))
		}
	}
	f.applied = s
}

func sameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }
