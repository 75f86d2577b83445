package mail

// A pending strict message hides the later messages of its mailbox from readers. For an owner, two
// more rules keep a device from getting a strict message after a later one:
//
//   - A device that had no space for a strict message gets no later message of the owner before it.
//   - Once a copy is dead or expired, later messages pass it, so its original stops waiting for new devices.

// lastReadable returns the highest offset that readers may see.
func (r *mailroom) lastReadable(b *mailbox) uint64 {
	if len(b.strict) == 0 {
		return b.last
	}
	return r.at(b.strict[0]).offset
}

// unlistStrict removes the strict ones among some pending messages from b.strict, and notifies the
// readers that may have waited behind them.
func (s *Store) unlistStrict(b *mailbox, slots []uint32) {
	var ended []uint32
	for _, slot := range slots {
		if s.at(slot).marks&strict != 0 {
			ended = append(ended, slot)
		}
	}
	s.removeFrom(&b.strict, ended...)
	if len(ended) > 0 && len(b.pending) > 0 {
		s.notifyReaders(b)
	}
}

// lacksStrict reports whether a device is still to get a strict message that waits in home, the mailbox
// of its owner. Both may be nil. Devices get these messages in order, so the last one decides.
func (s *Store) lacksStrict(device, home *mailbox) bool {
	return home != nil && len(home.strict) > 0 && !s.knows(device, s.at(home.strict[len(home.strict)-1]).id)
}

// noteFailure is called for a message that is about to be dead or expired. If it is a strict copy, its
// original expires at the end of the entry, because the caller may be iterating over originals.
func (s *Store) noteFailure(slot uint32) {
	if s.at(slot).marks&(strict|copied) == strict|copied {
		s.entry.failed = append(s.entry.failed, s.sources[slot])
	}
}

func (s *Store) expireFailedOriginals() {
	for _, key := range s.entry.failed {
		if at := s.shares[key].original; at != 0 {
			s.expireMessage(at - 1)
		}
	}
	s.entry.failed = nil
}
