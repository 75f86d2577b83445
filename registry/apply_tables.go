package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/tables"
)

// WriteIncidents sets and deletes records, all or none. It makes no revision. The codes are OK,
// Superseded if a record of If has another value, OverQuota, and RulesTooOld.
type WriteIncidents struct {
	If, Records []tables.Record
	// Limit, unless it is 0, and LimitPerNS are the most records that a table may grow to.
	Limit, LimitPerNS uint32
}

func (*WriteIncidents) rules() uint32  { return core.IncidentRules }
func (*WriteIncidents) effect() effect { return changesRecords } // a full disk must not stop alerts

func (c *WriteIncidents) size() int {
	n := commandOverhead
	for _, list := range [...][]tables.Record{c.If, c.Records} {
		for _, r := range list {
			n += namedSize(r.NS, r.Name) + len(r.Value)
		}
	}
	return n
}

func (c *WriteIncidents) encode(dst []byte) []byte {
	dst = kindWriteIncidents.append(dst)
	return c.appendFields(dst)
}

func (c *WriteIncidents) appendFields(dst []byte) []byte {
	dst = record.AppendUvarints(dst, uint64(c.Limit), uint64(c.LimitPerNS))
	for _, list := range [...][]tables.Record{c.If, c.Records} {
		dst = binary.AppendUvarint(dst, uint64(len(list)))
		for _, r := range list {
			dst = append(dst, r.Table)
			dst = record.AppendString(dst, r.NS)
			dst = record.AppendString(dst, r.Name)
			dst = record.AppendString(dst, r.Value)
		}
	}
	return dst
}

func (*WriteIncidents) decode(r *reader, _ commandKind) Command { return r.writeIncidents() }

func (r *reader) writeIncidents() *WriteIncidents {
	const smallestRecord = 4

	c := &WriteIncidents{
		Limit:      r.Uvarint32(),
		LimitPerNS: r.Uvarint32(),
	}
	for _, list := range [...]*[]tables.Record{&c.If, &c.Records} {
		for range r.Count(smallestRecord) {
			key := tables.Key{
				Table: r.Byte(),
				NS:    r.Text(),
				Name:  r.Text(),
			}
			*list = append(*list, tables.Record{Key: key, Value: r.Text()})
		}
	}
	return c
}

func (c *WriteIncidents) apply(s *State) Result {
	code := c.check(s)
	if code == core.OK {
		c.put(s)
	}
	return s.unchangedResult(code)
}

// check returns OK if the conditions and the limits hold, or else the code of the refusal.
func (c *WriteIncidents) check(s *State) core.Code {
	for _, r := range c.If {
		if s.tables.Get(r.Key) != r.Value {
			return core.Superseded
		}
	}
	if c.Limit > 0 && !s.tables.Fits(c.Records, c.Limit, c.LimitPerNS) {
		return core.OverQuota
	}
	return core.OK
}

func (c *WriteIncidents) put(s *State) {
	for _, r := range c.Records {
		s.tables.Put(r)
	}
	s.forgetUndeclared(c.Records)
}

// forgetUndeclared drops the pinned end records of the ids whose declarations a write has deleted.
func (s *State) forgetUndeclared(written []tables.Record) {
	for _, r := range written {
		if id, declares := r.DeclaredID(); declares && !s.tables.IsDeclared(r.NS, id) {
			s.history.ForgetPinned(core.Identity{NS: r.NS, ID: id})
		}
	}
}

// CheckIncidents returns OK if the conditions and the limits of a command hold now, or else its code. It writes nothing.
func (s *State) CheckIncidents(c *WriteIncidents) core.Code { return c.check(s) }

// IsEmpty reports whether a restore would discard nothing that a client has written. Tokens, keys, bans
// and quotas outlast a restore, and the leader writes the other tables by itself.
func (s *State) IsEmpty() bool {
	for _, table := range [...]uint8{tables.Expectations, tables.Silences, tables.Jobs, tables.Drains} {
		if s.tables.Version(table) != 0 {
			return false
		}
	}
	return s.Unchanged()
}
