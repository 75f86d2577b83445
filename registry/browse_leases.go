package registry

// ChildCount returns how many live children a lease has. It reads the count of the index, so that
// it takes no longer for a parent of thousands.
func (s *State) ChildCount(l *Lease) int {
	if _, some := s.families.first(kin{parent: l.Epoch}); !some {
		return 0
	}
	return int(s.postings.counts[s.postings.hash(byParent, l.NS, l.ID, "")])
}
