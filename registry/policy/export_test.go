package policy

// HasOverdueBans reports whether the time of a ban is over.
func (r *Reader) HasOverdueBans(now uint64) bool { return r.bans.Overdue(now) }
