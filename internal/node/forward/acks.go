package forward

import "time"

// The id of a pulse's frame is that of the newest ack that the leader has received over
// the same stream. So the follower knows that the pulse was sent after that ack, and a timed
// pulse says how long after. The time at which the pulse arrives says nothing about its age: a process
// that was stopped for a minute finds a minute of pulses in its buffers.

// OnPulse handles a pulse that was sent after the time since, zero if unknown. It returns
// the response, nil for none; an error ends the stream.
type OnPulse func(payload []byte, since time.Time) (ack []byte, err error)

// queuedPulse is a pulse, and a time before its content was read.
type queuedPulse struct {
	payload []byte
	at      time.Time
}

// receivedAck is the id of an ack, and the time of its arrival.
type receivedAck struct {
	id uint64
	at time.Time
}

// ackTimes keeps when the newest acks of one stream were sent. Their ids begin at 1.
type ackTimes struct {
	last uint64
	sent [64]time.Time // by id, a ring
}

// nextID returns the id of an ack that is sent now.
func (a *ackTimes) nextID() (id uint64) {
	a.last++
	a.sent[a.last%uint64(len(a.sent))] = time.Now()
	return a.last
}

// sentAt returns when an ack was sent; zero for id 0 and for acks that are forgotten.
func (a *ackTimes) sentAt(id uint64) time.Time {
	if id == 0 || id > a.last || id+uint64(len(a.sent)) <= a.last {
		return time.Time{}
	}
	return a.sent[id%uint64(len(a.sent))]
}
