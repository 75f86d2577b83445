package lease

// Moment is the position of a command in the log: the index of its entry and its number within
// the entry. A lease keeps the moment of its grant. A replay can then ignore an earlier heartbeat
// from a client that guessed the epoch before it was granted.
type Moment uint64

const momentBits = 20

// NewMoment returns the moment of a command of the entry at an index.
func NewMoment(index uint64, command int) Moment {
	return Moment(index<<momentBits | uint64(min(command, 1<<momentBits-1)))
}

func (m Moment) index() uint64 { return uint64(m >> momentBits) }
