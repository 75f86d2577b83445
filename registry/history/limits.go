package history

import "cmp"

// ForgetFloor is how many end records, and how many events, one entry may forget in addition to
// twice the number that it adds. So lower limits take effect in steps, none of which takes long.
const ForgetFloor = 1000

// Limits determines which end records and events are kept. Ages are in cluster time. A field that
// is 0 takes the default, which stands beside it.
type Limits struct {
	EndMS      uint64 // age of an end record; 24 h
	EndMax     uint32 // end records of each list; 100,000
	EventMS    uint64 // age of an event; 24 h
	EventMax   uint32 // 100,000
	EventBytes uint64 // 64 MiB

	// EndBytes limits the weight of each list of end records. It needs BudgetRules, and has no default.
	EndBytes uint64
}

const (
	defaultAgeMS      = 24 * 60 * 60 * 1000
	defaultCount      = 100_000
	defaultEventBytes = 64 << 20
)

// WithDefaults returns l with the default in each field that is 0.
func (l Limits) WithDefaults() Limits {
	l.EndMS = cmp.Or(l.EndMS, defaultAgeMS)
	l.EndMax = cmp.Or(l.EndMax, defaultCount)
	l.EventMS = cmp.Or(l.EventMS, defaultAgeMS)
	l.EventMax = cmp.Or(l.EventMax, defaultCount)
	l.EventBytes = cmp.Or(l.EventBytes, defaultEventBytes)
	return l
}

// SetLimits sets the limits. Records that exceed them are dropped in the following entries.
func (s *Store) SetLimits(l Limits) { s.limits = l.WithDefaults() }

// ExceedsLimits reports whether a list exceeds its limit of number or size. That can last for
// some entries, because each drops only a part.
func (r *Reader) ExceedsLimits() bool {
	for i := range r.ends.lists {
		if r.ends.lists[i].overLimit(&r.limits) {
			return true
		}
	}
	return r.events.isTooLarge(&r.limits)
}
