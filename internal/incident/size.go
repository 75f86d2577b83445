package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
)

// size is how many healthy instances a subject had before its failures.
type size struct {
	Had     int   `json:"had,omitempty"`      // the highest count at the last sign of life of any failed instance
	HeardAt int64 `json:"heard_at,omitempty"` // the time of that count

	// Servers counts the instances with an address, once one has failed. The rules only test it for zero, but
	// a leader of an earlier release needs the number.
	Servers struct {
		Had int `json:"had,omitempty"`
	} `json:"servers,omitzero"`
}

// sizeAt returns the size of a subject when a lease that has failed was last heard from. Call it before recount.
func (s *subject) sizeAt(l *Lease, heardAt int64) size {
	z := size{Had: max(s.healthy.at(heardAt), 1), HeardAt: heardAt}
	if l.isServer() {
		z.Servers.Had = max(s.servers.at(heardAt), 1)
	}
	return z
}

// raise adds the size at another failure.
func (z *size) raise(other size) {
	if other.Had > z.Had {
		z.Had, z.HeardAt = other.Had, other.HeardAt
	}
	z.Servers.Had = max(z.Servers.Had, other.Servers.Had)
}

// noteDeploy notes a clean stop, or an arrival that does not restore a known size. Either may be part of a deploy or of
// scaling, but the end of a container's work is not. Call it after recount.
func (e *Engine) noteDeploy(s *subject, c *Change, t *transition) {
	repairs := e.now <= s.previous.FailedAt && s.previous.UnsureAt == 0 // during a replay, the subject already has its later records
	if in := s.incident; in != nil && in.Since <= e.wall(e.now) {
		repairs = s.healthy.now <= in.Memo.Had && in.Memo.UnsureAt == 0
	}

	was, is := t.before.State, t.after.State
	stops := is == Absent && was != Critical && !s.listsCritical(c.ID) && c.Details.Exit == ""
	passesAgain := s.critical[c.ID] != nil && s.critical[c.ID].had.Had > 0 && c.End == NotEnded
	if !t.failed && (stops || is == Healthy && was != Healthy && !repairs && !passesAgain) {
		s.movedAt = e.now
	}
}

// doubtSize marks the former size of a service as a guess if a deploy came shortly before it was counted, or since.
func (e *Engine) doubtSize(s *subject) {
	m := &s.incident.Memo
	if s.kind == wire.SubjectService && m.Had > 1 && m.UnsureAt == 0 && s.movedAt > max(0, cmp.Or(m.HeardAt, m.FailedAt)-maxSteadyMS) {
		m.UnsureAt = s.movedAt
		e.postpone(s)
	}
}
