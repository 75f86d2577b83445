package lease

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// State is the state of a live lease, or of an id whose lease has ended.
type State uint8

// The states of a live lease, then those of an id whose lease has ended.
const (
	Alive State = iota + 1
	Draining
	Held // past its TTL, but the cluster does not expire it now
	Left
	Expired
	Evicted
)

var stateNames = [...]string{"", "alive", "draining", "held", "left", "expired", "evicted"}

func (s State) String() string { return core.NameOf(stateNames[:], s) }

// ParseState returns the state of that name.
func ParseState(name string) (State, bool) {
	i := slices.Index(stateNames[:], name)
	return State(max(i, 0)), i > 0
}

// ValidState reports whether a live lease can have a state, and resume another one when it is
// renewed (0 for none).
func ValidState(state, resumes State) bool {
	switch state {
	case Alive, Draining:
		return resumes == 0
	case Held:
		return resumes == Alive || resumes == Draining
	}
	return false
}
