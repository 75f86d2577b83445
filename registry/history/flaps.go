package history

// Flap detection follows RFC 2439 (route flap damping). Each time the lease of an id ends,
// the id gets penalty points, which halve every 15 minutes of cluster time. From 2,000
// points on it flaps, until it has fewer than 750. Each kept event has the points of its
// id after it, so the points are forgotten with the id's last event.
const (
	pointsExpired  = 1000
	pointsReplaced = 500
	pointsLeft     = 500
	pointsMax      = 12_000 // these fall to 750 within an hour

	flapsFrom  = 2000
	flapsUntil = 750

	pointsHalfMS = 15 * 60 * 1000
)

// penalty is the penalty of one id at the time of an event.
type penalty struct {
	points   uint16
	flapping bool
}

// roots are 2^(-1/2), 2^(-1/4) and so on to 2^(-1/256), in 65,536ths.
var roots = [...]uint64{46341, 55109, 60097, 62757, 64132, 64830, 65182, 65359}

// decayed returns what is left of a penalty after some milliseconds.
func (p penalty) decayed(ms uint64) penalty {
	halves := min(ms/pointsHalfMS, 63)
	points := uint64(p.points) << 16 >> halves

	fraction := ms % pointsHalfMS << len(roots) / pointsHalfMS
	for i, root := range roots {
		if fraction>>(len(roots)-1-i)&1 != 0 {
			points = points * root >> 16
		}
	}

	left := uint16(points >> 16)
	return penalty{points: left, flapping: p.flapping && left >= flapsUntil}
}

// afterEvent returns the penalty after an event of that type.
func (p penalty) afterEvent(kind EventType) penalty {
	switch kind {
	case EventExpired:
		p.points += pointsExpired
	case EventReplaced:
		p.points += pointsReplaced
	case EventLeft:
		p.points += pointsLeft
	}

	p.points = min(p.points, pointsMax)
	p.flapping = p.flapping || p.points >= flapsFrom
	return p
}

// flapCount returns 1 if the id flaps, else 0.
func (p penalty) flapCount() int {
	if p.flapping {
		return 1
	}
	return 0
}

// Flapping reports whether the leases of an id ended too often recently, as of a cluster
// time. It is a hint: a node that was restarted knows the kept events only.
func (r *Reader) Flapping(ns, id string, now uint64) bool {
	if !r.AnyFlaps() {
		return false
	}

	i := r.events.newestOf(r.leases.HashID(ns, id), ns, id)
	if i < 0 {
		return false
	}

	e := r.events.at(i)
	at := e.record.head().cluster
	return e.penalty.decayed(now - min(now, at)).flapping
}

// AnyFlaps reports whether Flapping may be true for any id.
func (r *Reader) AnyFlaps() bool { return r.events.flaps > 0 }
