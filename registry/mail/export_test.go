package mail

// CountMailboxes returns the number of mailboxes, idle ones included.
func (r *Reader) CountMailboxes() int { return len(r.names) }

// IsBehind reports whether the mailbox of an id has yet to catch up with its lease.
func (r *Reader) IsBehind(ns, id string) bool {
	b := r.mailbox(ns, id)
	return b != nil && b.behind
}

// SetCatchUpSteps replaces copySteps.
func (r *Reader) SetCatchUpSteps(steps int) { r.steps = steps }
