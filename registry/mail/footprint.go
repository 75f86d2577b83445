package mail

import "github.com/rollcall/rollcall/registry/core"

// The footprints without bodies. TestUsageMatchesTheHeap in package registry checks them.
var (
	perMessage   = core.Footprint{Disk: 80, Memory: 110}
	perCopy      = core.Footprint{Disk: 16, Memory: 16} // in addition to perMessage
	perBody      = core.Footprint{Disk: 50}
	perShare     = core.Footprint{Memory: 50}
	perReceipt   = core.Footprint{Disk: 20, Memory: 80}
	perSender    = core.Footprint{Memory: 300}
	perTombstone = core.Footprint{Disk: 80, Memory: 100}
	perMailbox   = core.Footprint{Disk: 80, Memory: 480}
	perGap       = core.Footprint{Disk: 70, Memory: 80}
)

// PendingFootprint returns the footprint of the pending messages and dead letters, with their mailboxes.
func (s *Store) PendingFootprint() core.Footprint {
	messages := s.deadlines.Len()
	bodies := core.Footprint{Disk: s.bodies - s.repeatedBytes}
	return bodies.Plus(
		perMessage.Times(messages),
		perCopy.Times(s.copies),
		perBody.Times(messages-s.copies),
		perShare.Times(len(s.shares)),
		perReceipt.Times(s.originals),
		perSender.Times(len(s.senders.byName)),
		perMailbox.Times(s.occupied),
	)
}

// TombstoneFootprint returns the footprint of the tombstones, with the mailboxes that have nothing else.
func (s *Store) TombstoneFootprint() core.Footprint {
	return perTombstone.Times(s.tombstones()).Plus(
		perReceipt.Times(len(s.receipts)-min(len(s.receipts), s.originals)),
		perMailbox.Times(len(s.names)-s.idle.Len()-s.occupied),
	)
}

// IdleFootprint returns the number of empty mailboxes, and their footprint with the remembered gaps.
func (s *Store) IdleFootprint() (count int, size core.Footprint) {
	count = s.idle.Len()
	return count, perMailbox.Times(count).Plus(perGap.Times(len(s.gaps.names)))
}

// HasTooManyIdle reports whether the next entry will forget empty mailboxes.
func (s *Store) HasTooManyIdle() bool { return s.idle.Len() > int(s.limits.Idle) }

// MessageFootprint returns an upper bound for the footprint of a message and its copies. body is its size.
func MessageFootprint(body, copies int) core.Footprint {
	each := perMessage.Plus(perCopy)
	return core.Footprint{Disk: uint64(body)}.Plus(perBody, perMailbox, each.Times(1+copies))
}
