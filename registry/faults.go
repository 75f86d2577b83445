package registry

import "github.com/rollcall/rollcall/registry/internal/core"

// Faults are planted bugs: each breaks one promise on purpose, so that the simulator can show that
// it would notice. They take effect only in a program that is built with the tag planted.
type Faults core.Faults

// planted is false without that tag, so the compiler leaves out every check for a fault.
const planted = core.Planted

// Plant switches planted bugs on, in a program that is built with the tag planted.
func (r *Replica) Plant(f Faults) {
	r.core.Faults = core.Faults(f)
	r.deadlines.faults = f
}

// eachShuffled visits the burials in the order of a map.
func (c *Expire) eachShuffled(f func(Burial)) {
	set := make(map[uint64]Burial, len(c.Burials))
	for _, b := range c.Burials {
		set[b.Epoch] = b
	}
	for _, b := range set {
		f(b)
	}
}

// misload loads events wrongly.
func (s *State) misload(g *eventLog) {
	switch {
	case g.count == 0:
	case planted && s.core.Faults.EventTwice:
		newest := g.at(g.count - 1)
		g.add(newest.revision, newest.record)
	case planted && s.core.Faults.EventNotLoaded:
		unknown := g.dropped
		g.forgetOldest()
		g.dropped = unknown
	}
}
