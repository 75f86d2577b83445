package expiry

// expiryShare is how many leases of each service per second expire ahead of the other due leases. So
// a mass expiry in some services hardly delays the others.
const expiryShare = 200

// expiryShares counts the leases that fell due in one second of the lease clock.
type expiryShares struct {
	second  LeaseTime
	byGroup map[uint32]int
}

// take counts a due lease, and reports whether it is within the share of its group.
func (s *expiryShares) take(group uint32, now LeaseTime) bool {
	if second := now / 1000; second != s.second || s.byGroup == nil {
		s.second = second
		s.byGroup = make(map[uint32]int)
	}

	s.byGroup[group]++
	return s.byGroup[group] <= expiryShare
}

// park queues a due lease for ListOverdue. Protected leases keep their order: the protector would let those
// that went ahead expire before it has counted the rest.
func (t *Tracker) park(slot uint32) {
	w := t.wheelOf(slot)
	if w != t.locks && !t.protector.protects(slot) && t.shares.take(t.leases.At(slot).Group, t.now()) {
		w.ParkAhead(slot)
	} else {
		w.Park(slot)
	}
}
