// Package job has the rules of scheduled jobs: when a run is due, and what its start, its end or its
// absence does to the job's record and to its pinged lease. A node loads a [Job] from its replica, changes
// it, and commits its Command. docs/internals/decisions/0030-jobs.md gives the reasons.
package job

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/tables"
)

// The limits of the jobs that have a record. Declared jobs may take as many again, so that pings
// cannot keep them out.
const (
	MaxJobs      = ledger.MaxExpectations
	MaxJobsPerNS = ledger.MaxExpectationsPerNS
)

// basis is the part of the replica that a change of a job depends on.
type basis struct {
	stored, expectation, heartbeats string
	epoch                           uint64 // 0 without a live lease
	ended                           uint64 // without a live lease, the epoch of the last one
	origin                          uint64 // the revision of the bootstrap or the last restore
	restored                        bool   // origin is that of a restore
}

func readBasis(r *registry.Replica, who core.Identity) basis {
	record, expectation, heartbeats := ledger.JobKeys(who)
	b := basis{stored: r.Tables().Get(record), expectation: r.Tables().Get(expectation), heartbeats: r.Tables().Get(heartbeats)}
	b.origin, b.restored = r.Origin(), r.WasRestored()
	if b.epoch = r.Leases().EpochOf(who.NS, who.ID); b.epoch == 0 {
		end, _ := r.History().EndRecord(who.NS, who.ID)
		b.ended = end.Epoch
	}
	return b
}

// Job is one job at one moment, with the changes that were made to it since. It need not exist.
type Job struct {
	record
	who         core.Identity
	basis       basis
	declaration wire.Expectation // zero unless it is declared
	foreign     bool             // the id has a lease that is not pinged
	isInstance  bool             // see IsInstance
	wasForeign  bool             // its last lease was not pinged

	leaseLabels labels       // of the pinged lease, or else of its end record
	leaseMeta   []lease.Pair // likewise
	addressed   bool         // likewise; it makes the job an instance
	leaseEnds   int64        // cluster time

	now       wire.Time // by the leader's clock
	clusterMS int64
	revision  uint64

	exists bool
	// recorded is false for a job that has sent only plain pings. Its record is inferred from its lease, and is not stored.
	recorded  bool
	undeclare bool
	retimed   bool           // Due was computed anew, so it says nothing about a run that is due now
	ping      *registry.Ping // nil if the lease stays as it is
	leaves    bool

	countsRuns bool  // the cluster knows core.RunCountRules
	uncounted  tally // with the runs of the record, this is what the stored counts lack; see counts.go
}

// Load reads a job, and brings it up to date with its lease and its expectation.
func Load(view ledger.View, ns, id string) *Job {
	j := &Job{who: core.Identity{NS: ns, ID: id}}
	var l lease.Lease
	var end lease.EndRecord
	var succeededAt int64
	view(func(r *registry.Replica, mono time.Duration) {
		j.basis, j.revision = readBasis(r, j.who), r.Revision()
		j.countsRuns = r.Rules() >= core.RunCountRules
		j.now, j.clusterMS = wire.Time(r.WallNow(mono)), int64(r.ClusterNow(mono))
		if l, _ = r.Leases().Get(ns, id); l.Spec.Pinged {
			j.leaseEnds = j.clusterMS + r.Expiry().Remaining(l.Slot, mono)
		} else if l.Epoch == 0 {
			end, _ = r.History().EndRecord(ns, id)
			if l.Spec, _ = end.Spec(); l.Spec.Pinged && j.basis.stored == "" {
				succeededAt = lastPlainSuccess(r, &end)
			}
		}
	})
	leased, ended := l.Epoch != 0 && l.Spec.Pinged, l.Epoch == 0 && l.Spec.Pinged
	if j.foreign = l.Epoch != 0 && !leased; l.Spec.Pinged {
		j.leaseLabels, j.leaseMeta = labels{l.Spec.Service, l.Spec.Tags}, l.Spec.Meta
		j.addressed = l.Spec.Kind(id) == lease.Instance
	}
	j.wasForeign = end.Epoch != 0 && !ended
	j.record, j.recorded = decode(j.basis.stored)
	j.decodeHeartbeats(j.basis.heartbeats)
	j.inferStandings()
	j.markCounted()
	restored := j.recorded && j.predatesOrigin()
	switch {
	case j.recorded:
		j.exists = true
	case leased:
		j.infer(l.TTL, l.RenewedAt, l.RenewedAt)
		j.Expires = j.leaseEnds
		if j.isBeforeRestore(wire.Time(l.RenewedAt)) { // the restore may have given the lease a full TTL
			j.Due = min(j.dueAfter(j.originTime()), j.now+wire.Time(j.leaseEnds-j.clusterMS))
		}
	case ended && end.Died():
		j.infer(end.TTL, end.RenewedAt, succeededAt)
	default:
		j.State = wire.JobWaiting
	}
	var x wire.Expectation
	declared := j.basis.expectation != "" && json.Unmarshal([]byte(j.basis.expectation), &x) == nil && x.Subject.Kind == wire.SubjectJob
	if declared {
		j.declaration = x
	}
	wasLeased := j.Leased
	if j.Leased = leased; wasLeased && ended {
		j.followEnd(&end, declared)
	}
	if !j.recorded { // what its lease shows was counted when it happened
		j.markCounted()
	}
	j.Labels = cmp.Or(j.Labels, new(j.leaseLabels))
	j.followDeclaration()
	if restored && j.exists {
		j.resumeAfterRestore()
	}
	j.isInstance = !j.exists && (j.basis.expectation != "" || end.Died())
	return j
}

// infer makes the record of a job from its lease. succeededAt is 0 if no success is known.
func (j *Job) infer(ttl uint32, renewedAt, succeededAt int64) {
	j.exists, j.Heard, j.Leased, j.State = true, true, true, wire.JobOK
	j.Own.TTLMS, j.Due = int64(ttl), wire.Time(renewedAt+int64(ttl))
	if j.Deadline = j.Due; succeededAt != 0 {
		j.add(wire.Run{Result: wire.RunOK, EndedAt: wire.Time(succeededAt)}).MetaHost = hostIn(j.leaseMeta)
	}
}

// followEnd records an expiry, an eviction or a leave that happened after the last write.
func (j *Job) followEnd(end *lease.EndRecord, declared bool) {
	switch {
	case end.Cause == lease.CauseExpired:
		j.giveUp(wire.Time(end.At)).Revision = end.Revision
	case end.Died():
		run := j.add(wire.Run{Result: wire.RunFailed, Reason: end.Reason, EndedAt: wire.Time(end.At)})
		if j.count(run); !end.Failed {
			run.Reason = evictedReason
		}
	case declared:
		j.State = wire.JobWaiting
	default:
		j.forget()
	}
	if !j.recorded && j.exists {
		j.Due = j.dueAfter(wire.Time(end.At))
	}
	j.Deadline = 0 // so that arm computes Expires again
}

func (j *Job) forget() {
	j.uncounted.addRuns(j.Runs, 1) // its counts outlast it
	j.record, j.exists, j.recorded = record{State: wire.JobWaiting, Labels: new(j.leaseLabels)}, false, false
}

// leave ends the lease cleanly, and with it the job's incident.
func (j *Job) leave() {
	if !j.foreign && (j.Leased || j.inTrouble()) {
		j.ping, j.leaves = j.newPing(), true
		j.ping.TTL = cmp.Or(uint32(j.Own.TTLMS), j.ping.DefaultTTL) // a later ping must not inherit a computed one
	}
}

func (j *Job) newPing() *registry.Ping {
	return &registry.Ping{NS: j.who.NS, ID: j.who.ID, DefaultTTL: uint32(wire.DefaultPingTTL.Milliseconds())}
}

func (j *Job) inTrouble() bool {
	return j.State == wire.JobFailed || j.State == wire.JobHung || j.State == wire.JobLate
}

// Exists reports whether the job has pinged or is declared, and was not retired since.
func (j *Job) Exists() bool { return j.exists }

// IsInstance reports whether the id is no job, but an instance or a machine that is expected or has died.
func (j *Job) IsInstance() bool { return j.isInstance }

// Service returns the service of the job. If there is no job, it is the service that a ping would inherit.
func (j *Job) Service() string { return j.labels().Service }

// IsPlain reports whether the job has no record, and needs none.
func (j *Job) IsPlain() bool { return !j.recorded && j.basis.stored == "" }

// Command returns the command that commits the changes, or nil if there are none. Call it once. maxTTL
// caps the TTL of the lease.
func (j *Job) Command(maxTTL time.Duration) *registry.WriteJob {
	key, expectation, heartbeats := ledger.JobKeys(j.who)
	c := &registry.WriteJob{Write: registry.WriteIncidents{
		If:    []tables.Record{{Key: heartbeats, Value: j.basis.heartbeats}},
		Limit: MaxJobs, LimitPerNS: MaxJobsPerNS,
	}}
	if j.Declared != nil {
		c.Write.Limit, c.Write.LimitPerNS = 2*MaxJobs, 2*MaxJobsPerNS
	}
	c.Runs = j.changedCounts()
	value := ""
	if j.recorded {
		j.arm(leaseCap(maxTTL))
		j.trim()
		if value = j.encode(); value != j.basis.stored && j.Origin != j.basis.origin { // an upgrade alone rewrites no record
			j.Origin = j.basis.origin
			value = j.encode()
		}
	}
	if j.ping != nil {
		j.fitHost()
	}
	if value != j.basis.stored || j.recorded && j.ping != nil {
		c.IfEpoch = &j.basis.epoch
	}
	if value != j.basis.stored {
		c.Write.Records = []tables.Record{{Key: key, Value: value}}
	}
	if j.undeclare {
		c.Write.Records = append(c.Write.Records, tables.Record{Key: expectation})
	}
	c.Ping, c.Pings, c.Leaves = *cmp.Or(j.ping, j.newPing()), j.ping != nil, j.leaves
	if c.Pings || c.Write.Records != nil { // a heartbeat omits these conditions, which would copy the whole record
		c.Write.If = append(c.Write.If, tables.Record{Key: key, Value: j.basis.stored}, tables.Record{Key: expectation, Value: j.basis.expectation})
	}
	if value := j.encodeHeartbeats(); value != j.basis.heartbeats {
		c.Write.Records = append(c.Write.Records, tables.Record{Key: heartbeats, Value: value})
	}
	if !c.Pings && c.Write.Records == nil {
		return nil
	}
	return c
}
