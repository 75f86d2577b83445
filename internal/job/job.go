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
)

// The limits of the jobs that have a record. Declared jobs may take as many again, so that pings
// cannot keep them out.
const (
	MaxJobs      = ledger.MaxExpectations
	MaxJobsPerNS = ledger.MaxExpectationsPerNS
)

// basis is the part of the replica that a change of a job depends on.
type basis struct {
	stored, expectation string
	epoch               uint64 // 0 without a live lease
}

func readBasis(r *registry.Replica, who registry.Identity) basis {
	record, expectation := ledger.JobKeys(who)
	return basis{r.IncidentValue(record), r.IncidentValue(expectation), r.EpochOf(who.NS, who.ID)}
}

// Job is one job at one moment, with the changes that were made to it since. It need not exist.
type Job struct {
	record
	who      registry.Identity
	basis    basis
	tolerate int
	service  string
	foreign  bool // the id has a lease that is not pinged

	now       wire.Time // by the leader's clock
	clusterMS int64
	revision  uint64

	exists bool
	// recorded is false for a job that has sent only plain pings. Its record is inferred from its lease, and is not stored.
	recorded  bool
	undeclare bool
	ping      *registry.Ping // nil if the lease stays as it is
	leaves    bool
}

// Load reads a job, and brings it up to date with its lease and its expectation.
func Load(view ledger.View, ns, id string) *Job {
	j := &Job{who: registry.Identity{NS: ns, ID: id}}
	var lease registry.Lease
	var end registry.Certificate
	var remainingMS int64
	view(func(r *registry.Replica, mono time.Duration) {
		j.basis, j.revision, j.service = readBasis(r, j.who), r.Revision(), r.PingedService(ns, id)
		j.now, j.clusterMS = wire.Time(r.WallNow(mono)), int64(r.ClusterNow(mono))
		if lease, _ = r.Lease(ns, id); lease.Spec.Pinged {
			remainingMS = r.Remaining(lease.Slot, mono)
		}
		end, _ = r.Certificate(ns, id)
	})
	j.foreign = lease.Epoch != 0 && !lease.Spec.Pinged
	j.record, j.recorded = decode(j.basis.stored)
	switch spec, _ := end.Spec(); {
	case j.recorded:
		j.exists = true
	case lease.Spec.Pinged:
		j.infer(lease.TTL, lease.RenewedAt, true)
		j.Expires = j.clusterMS + remainingMS
	case spec.Pinged && end.Died() && !j.foreign:
		j.infer(end.TTL, end.RenewedAt, !end.Failed || end.RenewedAt < end.At)
	default:
		j.State = wire.JobWaiting
	}
	ended := j.Leased && !lease.Spec.Pinged
	j.Leased = lease.Spec.Pinged
	var x wire.Expectation
	declared := j.basis.expectation != "" && json.Unmarshal([]byte(j.basis.expectation), &x) == nil && x.Subject.Kind == wire.SubjectJob
	j.tolerate = x.Tolerate
	if ended {
		j.followEnd(&end, declared)
	}
	switch {
	case declared:
		j.recorded = true
		j.retime(new(x.Timing()), j.Own)
	case j.foreign:
		j.forget()
	case j.Declared != nil && j.Heard: // it is still watched, like any job that has pinged
		j.retime(nil, j.timing())
	case j.Declared != nil:
		j.leave()
		j.forget()
	}
	return j
}

// infer makes the record of a job from its lease.
func (j *Job) infer(ttl uint32, renewedAt int64, succeeded bool) {
	j.exists, j.Heard, j.Leased, j.State = true, true, true, wire.JobOK
	j.Own.TTLMS, j.Due = int64(ttl), wire.Time(renewedAt+int64(ttl))
	if j.Deadline = j.Due; succeeded {
		j.add(wire.Run{Result: wire.RunOK, EndedAt: wire.Time(renewedAt)})
	}
}

// followEnd records an expiry, an eviction or a leave that happened after the last write.
func (j *Job) followEnd(end *registry.Certificate, declared bool) {
	switch {
	case end.Cause == registry.CauseExpired:
		j.giveUp(wire.Time(end.At)).Revision = end.Revision
	case end.Died():
		run := j.add(wire.Run{Result: wire.RunFailed, Reason: end.Reason, EndedAt: wire.Time(end.At)})
		if j.State = wire.JobFailed; !end.Failed {
			run.Reason = "evicted by an operator"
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

func (j *Job) forget() { j.record, j.exists, j.recorded = record{State: wire.JobWaiting}, false, false }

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

// IsPlain reports whether the job has no record, and needs none.
func (j *Job) IsPlain() bool { return !j.recorded && j.basis.stored == "" }

// IsPaused reports whether nobody waits for the job's runs.
func (j *Job) IsPaused() bool { return j.State == wire.JobPaused }

// Pause stops watching the job until Resume.
func (j *Job) Pause() {
	j.leave()
	j.recorded, j.State = true, wire.JobPaused
}

// Resume waits for the next run of a paused job.
func (j *Job) Resume() {
	if !j.IsPaused() {
		return
	}
	j.State, j.Misses, j.Due = wire.JobWaiting, 0, j.dueAfter(j.now)
	for _, run := range j.Runs {
		if run.isRunning() && run.StartedAt+j.runLimit() <= j.now {
			run.Result = wire.RunUnknown
		}
	}
}

// Retire deletes the job and its expectation.
func (j *Job) Retire() {
	j.leave()
	j.forget()
	j.undeclare = true
}

// Command returns the command that commits the changes, or nil if there are none. Call it once.
func (j *Job) Command() *registry.WriteJob {
	key, expectation := ledger.JobKeys(j.who)
	c := &registry.WriteJob{Write: registry.WriteIncidents{
		If:    []registry.IncidentRecord{{Key: key, Value: j.basis.stored}, {Key: expectation, Value: j.basis.expectation}},
		Limit: MaxJobs, LimitPerNS: MaxJobsPerNS,
	}}
	if j.Declared != nil {
		c.Write.Limit, c.Write.LimitPerNS = 2*MaxJobs, 2*MaxJobsPerNS
	}
	value := ""
	if j.recorded {
		j.arm()
		j.trim()
		value = j.encode()
	}
	if value != j.basis.stored {
		c.IfEpoch, c.Write.Records = &j.basis.epoch, []registry.IncidentRecord{{Key: key, Value: value}}
	}
	if j.undeclare {
		c.Write.Records = append(c.Write.Records, registry.IncidentRecord{Key: expectation})
	}
	c.Ping, c.Pings, c.Leaves = *cmp.Or(j.ping, j.newPing()), j.ping != nil, j.leaves
	if !c.Pings && c.Write.Records == nil {
		return nil
	}
	return c
}
