package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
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
}

// The flags of an encoded WriteJob.
const (
	jobIfEpoch = 1 << iota
	jobPings
	jobLeaves
	jobAll = 1<<iota - 1
)

func (*WriteJob) rules() uint32 { return core.JobRules }
func (c *WriteJob) size() int   { return c.Write.size() + c.Ping.size() }

func (c *WriteJob) effect() effect {
	if c.Pings && !c.Leaves {
		return c.Ping.effect()
	}
	return changesRecords
}

func (c *WriteJob) encode(dst []byte) []byte {
	flags := record.Bit(c.IfEpoch != nil, jobIfEpoch) |
		record.Bit(c.Pings, jobPings) |
		record.Bit(c.Leaves, jobLeaves)

	dst = kindWriteJob.append(dst)
	dst = append(dst, flags)
	if c.IfEpoch != nil {
		dst = binary.AppendUvarint(dst, *c.IfEpoch)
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
	}
	return r
}
