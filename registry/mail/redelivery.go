package mail

// Delivery identifies a message as a reader saw it. It matches nothing once the message was
// nacked again or requeued, so a late Redeliver is harmless.
type Delivery struct {
	Offset   uint64
	Attempts uint32
}

// Awaits reports whether a nacked message awaits a delivery, which Redeliver must then record.
func (s *Store) Awaits(ns, id string, d Delivery) bool {
	if d.Attempts == 0 { // spares most messages the search for their mailbox
		return false
	}
	_, ok := s.findAwaiting(s.mailbox(ns, id), d)
	return ok
}

// Redeliver records that a nacked message was handed to a reader again. It takes no revision.
func (s *Store) Redeliver(ns, id string, d Delivery) {
	if slot, ok := s.findAwaiting(s.mailbox(ns, id), d); ok {
		s.changeMessage(slot, func(m *message) { m.due = 0 })
	}
}

// awaitsRedelivery reports whether a pending message has not been delivered since its last
// nack. Only Redeliver clears due, so below its rules level this holds for every nacked message.
func (m *message) awaitsRedelivery() bool { return m.attempts > 0 && m.due != 0 }

// findAwaiting returns the message that awaits delivery d. The mailbox may be nil.
func (r *mailroom) findAwaiting(b *mailbox, d Delivery) (slot uint32, ok bool) {
	if b == nil {
		return 0, false
	}
	i := r.indexAfter(b.nacked, d.Offset)
	if i == 0 {
		return 0, false
	}

	slot = b.nacked[i-1]
	m := r.at(slot)
	matches := d == Delivery{Offset: m.offset, Attempts: m.attempts}
	return slot, matches && m.awaitsRedelivery()
}
