package registry

const (
	// massExpiry is the number of ended leases, for any cause, from which an entry adds much history.
	massExpiry = 100
	// largeFanout is the number of recipients from which a message scatters its changes. It changes
	// one page for each recipient, and so do its acks and the next message to the same room.
	largeFanout = 100
)

// FlushHint tells storage that the changes of an entry are cheaper to write together with those of
// the entries that follow. The zero value gives no reason to wait.
type FlushHint struct {
	// MuchHistory says that the entry added much history (see State.FlushHistory), and changed
	// records all over the state. Similar entries usually follow at once.
	MuchHistory bool
	// Scattered says that the entry changed a few bytes in many places, and that the entries of the
	// next seconds probably change the same places.
	Scattered bool
}

// flushHint derives the hint from the events and results.
func (o *Outcome) flushHint() FlushHint {
	ended := 0
	for i := range o.Events {
		if o.Events[i].Lease == nil {
			ended++
		}
	}
	hint := FlushHint{MuchHistory: ended >= massExpiry}

	for i := range o.Results {
		if f := o.Results[i].Fanout; f != nil && f.Recipients >= largeFanout {
			hint.Scattered = true
		}
	}
	return hint
}
