package mail

// OwnerMailbox returns the id of the mailbox in which messages wait for an owner.
func OwnerMailbox(owner string) string { return ownerMailbox + owner }

// WaitingMessages returns the messages after an offset that wait for an owner at now (cluster time).
// Unlike Messages, it includes those behind a strict one.
func (s *Store) WaitingMessages(ns, owner string, after uint64, limit int, now uint64) (list []Message) {
	if b := s.mailbox(ns, ownerMailbox+owner); b != nil {
		p := page{mail: &s.mailroom, free: limit, now: now, timely: true}
		p.addDue(b.pending[s.indexAfter(b.pending, after):], func(m Message) { list = append(list, m) })
	}
	return list
}
