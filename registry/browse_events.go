package registry

// LastDropped returns the time of the newest event that is no longer kept, in Unix milliseconds.
// It is 0 if all events are kept.
func (s *State) LastDropped() int64 {
	if s.events.dropped.revision <= s.first {
		return 0
	}
	return s.events.dropped.wall
}
