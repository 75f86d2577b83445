package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/tables"
)

// WriteJob changes the records of a job and its lease, both or neither. Its writer has computed the
// change from what it read, so the code is Superseded if that has changed since. The other codes are
// TooManyJobs and those of Ping.
type WriteJob struct {
	Write WriteIncidents
	// IfEpoch, unless it is nil, is the epoch that the id must have, or 0 if the id must not be alive.
	IfEpoch *uint64
	Ping    Ping // names the id
	Pings   bool // or else the lease stays as it is
	Leaves  bool // with Pings: the lease then ends cleanly, which also clears an earlier death

	Runs []tables.DayRuns // added to the daily counts, unless the id is an instance
}

// The flags of an encoded WriteJob.
const (
	jobIfEpoch = 1 << iota
	jobPings
	jobLeaves
	jobRuns
	jobAll = 1<<iota - 1
)

// dayRunsSize is the largest size of an encoded tables.DayRuns, in bytes.
const dayRunsSize = 3 * binary.MaxVarintLen64

func (c *WriteJob) rules() uint32 {
	if len(c.Runs) > 0 {
		return core.RunCountRules
	}
	return core.JobRules
}

func (c *WriteJob) size() int { return c.Write.size() + c.Ping.size() + dayRunsSize*len(c.Runs) }

func (c *WriteJob) effect() effect {
	if c.Pings && !c.Leaves {
		return c.Ping.effect()
	}
	return changesRecords
}

func (c *WriteJob) encode(dst []byte) []byte {
	flags := record.Bit(c.IfEpoch != nil, jobIfEpoch) |
		record.Bit(c.Pings, jobPings) |
		record.Bit(c.Leaves, jobLeaves) |
		record.Bit(len(c.Runs) > 0, jobRuns)

	dst = kindWriteJob.append(dst)
	dst = append(dst, flags)
	if c.IfEpoch != nil {
		dst = binary.AppendUvarint(dst, *c.IfEpoch)
	}
	if len(c.Runs) > 0 {
		dst = tables.AppendDayRuns(dst, c.Runs)
	}
	dst = c.Write.appendFields(dst)
	return c.Ping.appendFields(dst)
}

func (*WriteJob) decode(r *reader, _ commandKind) Command {
	flags := r.Flags(jobAll)
	c := &WriteJob{
		Pings:  flags&jobPings != 0,
		Leaves: flags&jobLeaves != 0,
	}
	if flags&jobIfEpoch != 0 {
		c.IfEpoch = new(r.Uvarint())
	}
	if flags&jobRuns != 0 {
		c.Runs = tables.ReadDayRuns(&r.Reader)
	}
	c.Write = *r.writeIncidents()
	c.Ping = *r.ping()
	return c
}

func (c *WriteJob) apply(s *State) Result {
	if c.IfEpoch != nil && *c.IfEpoch != s.leases.EpochOf(c.Ping.NS, c.Ping.ID) {
		return s.unchangedResult(core.Superseded)
	}

	// Write the records last, because the ping may still be refused.
	r := s.unchangedResult(c.Write.check(s))
	if r.Code == core.OverQuota {
		r.Code = core.TooManyJobs
	}
	if r.Code == core.OK && c.Pings {
		r = c.Ping.applyAndEnd(s, c.Leaves || c.Ping.Failed)
	}
	if r.Code == core.OK {
		c.Write.put(s)
		c.countRuns(s)
	}
	return r
}

func (c *WriteJob) countRuns(s *State) {
	if len(c.Runs) == 0 {
		return
	}

	ns, id := c.Ping.NS, c.Ping.ID
	if spec := s.InheritedByPing(ns, id); !spec.Pinged || countsRuns(&spec) {
		s.tables.CountRuns(ns, id, s.entry.wall, c.Runs...)
	}
}

// countsRuns reports whether a pinged lease is a job. It is a rule of the state machine, so it cannot use lease.Kind.
func countsRuns(spec *lease.Spec) bool { return spec.Address == "" && spec.Port == 0 }

// countExpiredJob counts the missed run of a job that has no record. The leader counts those of other jobs.
func (s *State) countExpiredJob(l *lease.Lease) {
	if s.core.Rules < core.RunCountRules || !countsRuns(&l.Spec) || s.tables.HasJobRecord(l.NS, l.ID) {
		return
	}
	s.tables.CountRuns(l.NS, l.ID, s.entry.wall, tables.DayRuns{Day: s.entry.wall / tables.DayMS, Bad: 1})
}
