package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/tables"
)

// Usage is the footprint of a state by kind. It is not part of the replicated state.
type Usage struct {
	Leases     core.Footprint // with everything that is never trimmed, such as locks, jobs and declarations
	Mail       core.Footprint // pending messages and dead letters
	Tombstones core.Footprint
	Incidents  core.Footprint // that have ended

	Events    history.List
	Ends      [history.EndLists]history.List
	LastSeen  history.List
	Mailboxes history.List // empty ones
}

// Lists returns all lists of the history.
func (u *Usage) Lists() (lists [history.EndLists + 3]history.List) {
	all := append(lists[:0], u.Events)
	all = append(all, u.Ends[:]...)
	return [len(lists)]history.List(append(all, u.LastSeen, u.Mailboxes))
}

// The footprints without strings. TestUsageMatchesTheHeap checks them.
var (
	perLock      = core.Footprint{Memory: 400}
	perTableItem = core.Footprint{Disk: 60, Memory: 400}
)

// decodedCopies is how often a node has a record of WriteIncidents in memory, since its readers decode it.
const decodedCopies = 4

// Usage returns the footprint of the state, in constant time.
func (s *State) Usage() Usage {
	u := Usage{Mail: s.mail.PendingFootprint(), Tombstones: s.mail.TombstoneFootprint()}
	u.LastSeen.Count, u.LastSeen.Footprint = s.presence.LastSeenFootprint()
	u.Mailboxes.Count, u.Mailboxes.Footprint = s.mail.IdleFootprint()

	var pinned core.Footprint
	u.Events, u.Ends, pinned = s.history.Usage()

	allCount, allBytes := s.tables.Size()
	endedCount, endedBytes := s.tables.SizeOf(tables.History)
	u.Incidents = TableFootprint(endedCount, endedBytes)

	u.Leases = s.leases.Footprint().Plus(
		s.presence.PresentFootprint(),
		perLock.Times(s.locks.Len()),
		pinned,
		TableFootprint(allCount-endedCount, allBytes-endedBytes),
	)
	return u
}

// TableFootprint returns the footprint of records of WriteIncidents whose values have that size in all.
func TableFootprint(count, bytes int) core.Footprint {
	return perTableItem.Times(count).Plus(core.Footprint{Disk: uint64(bytes), Memory: decodedCopies * uint64(bytes)})
}

// MailFootprint returns the most that a command can add to the mail, or zero if it sends none. It needs no state.
func MailFootprint(cmd Command) core.Footprint {
	switch c := cmd.(type) {
	case *Send:
		return mail.MessageFootprint(len(c.Body.Data), 0)
	case *Deliver:
		return mail.MessageFootprint(len(c.Body.Data), mail.MaxRecipientLeases)
	}
	return core.Footprint{}
}

// MailFootprint is like the function MailFootprint, but counts the present recipients.
func (s *State) MailFootprint(cmd Command) core.Footprint {
	c, ok := cmd.(*Deliver)
	if !ok {
		return MailFootprint(cmd)
	}

	copies := len(s.presence.Find(c.NS, c.Owner).Devices)
	if c.Owner == "" {
		copies = min(s.presence.Count(c.NS, c.Service).Leases, mail.MaxRecipientLeases)
	}
	return mail.MessageFootprint(len(c.Body.Data), copies)
}
