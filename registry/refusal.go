package registry

import "github.com/rollcall/rollcall/registry/core"

// WhyNotLive says why an epoch of an id is not live: a newer epoch holds the id,
// the epoch ended, or nothing is known about it.
func (s *State) WhyNotLive(ns, id string, epoch uint64) Result {
	if slot, ok := s.leases.FindID(ns, id); ok && s.leases.At(slot).Epoch > epoch {
		r := s.unchangedResult(core.Superseded)
		r.CurrentEpoch = s.leases.At(slot).Epoch
		return r
	}

	if end := s.history.EndOfEpoch(ns, id, epoch); end != nil {
		r := s.unchangedResult(core.Ended)
		r.EndRecord = &end.EndRecord
		return r
	}
	return s.unchangedResult(core.NotFound)
}

// refuseHolder is WhyNotLive for a request that only the holder of the epoch sends.
func (s *State) refuseHolder(ns, id string, epoch uint64) Result {
	s.noteRefusal(ns, id, epoch)
	return s.WhyNotLive(ns, id, epoch)
}

// noteRefusal tells the timer of a refused request. It ignores the epoch of another id, for which the sender may
// have no permission.
func (s *State) noteRefusal(ns, id string, epoch uint64) {
	if s.history.EndOfEpoch(ns, id, epoch) != nil {
		s.timer.NoteRefusal(epoch)
	}
}

// checkEpoch refuses a request whose epoch does not hold the id, because the epoch has ended
// or never existed. Epoch 0 is not checked.
func (s *State) checkEpoch(ns, id string, epoch uint64) (Result, bool) {
	if epoch == 0 {
		return Result{}, false
	}
	slot, alive := s.leases.FindID(ns, id)
	if alive && s.leases.At(slot).Epoch == epoch {
		return Result{}, false
	}

	s.noteRefusal(ns, id, epoch)
	if alive {
		r := s.unchangedResult(core.Superseded)
		r.CurrentEpoch = s.leases.At(slot).Epoch
		return r, true
	}

	end := s.history.EndOfEpoch(ns, id, epoch)
	if end == nil {
		end = s.history.NewestEnd(ns, id)
	}
	if end == nil {
		return s.unchangedResult(core.NotFound), true
	}

	r := s.unchangedResult(core.Ended)
	r.EndRecord = &end.EndRecord
	return r, true
}
