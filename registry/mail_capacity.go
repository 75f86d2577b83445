package registry

// demand is what new messages add to the mail of their namespace and to all mail.
type demand struct {
	bytes     uint64 // bodies, and messageOverhead for each
	mailboxes uint64 // mailboxOverhead for each mailbox that has no mail yet
}

// add counts a message with a body of that size for a mailbox, which may be nil.
func (d demand) add(b *mailbox, size int) demand {
	d.bytes += uint64(size) + messageOverhead
	if b == nil || !b.occupied {
		d.mailboxes += mailboxOverhead
	}
	return d
}

// checkCapacity checks a demand against the limit of all mail and the quota of a namespace. It assumes
// that freed bytes of that namespace's mail are dropped first.
func (s *State) checkCapacity(ns string, d demand, freed uint64) Code {
	if s.rules == 0 {
		d.mailboxes = 0
	}
	switch quota := s.policy.quotas.MailBytes; {
	case s.mail.weight(s.rules)-freed+d.bytes+d.mailboxes > s.kept.Mail.TotalBytes:
		return MailboxFull
	case quota != 0 && s.mail.used[ns]-freed+d.bytes > quota:
		return OverQuota
	}
	return OK
}
