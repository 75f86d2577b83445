package forward

import (
	"sync"
	"time"
)

const (
	// lostAfterPulses is how many pulses a follower with an open stream must miss to count as lost.
	lostAfterPulses = 5
	// lossLife is how long a loss is reported. The follower's last background renewals are committed by then.
	lossLife = time.Second
)

// Followers are the nodes that have a stream to this one. The zero value is ready.
type Followers struct {
	mu   sync.Mutex
	each map[*follower]struct{}

	backlogUntil time.Time // when the newest report of a backlog expires
	lostAt       time.Time // when a stream last ended or fell silent
}

func (fs *Followers) add(one *follower) (left func()) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.each == nil {
		fs.each = make(map[*follower]struct{})
	}
	fs.each[one] = struct{}{}
	return func() {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		delete(fs.each, one)
		fs.lostAt = time.Now()
	}
}

// Count returns how many followers have a stream.
func (fs *Followers) Count() int {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return len(fs.each)
}

// SendPulse queues a pulse, which was made after at, for every follower. The caller must not
// change payload afterwards.
func (fs *Followers) SendPulse(payload []byte, at time.Time) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for one := range fs.each {
		one.queuePulse(queuedPulse{payload, at})
		if one.unacked.Add(1) == lostAfterPulses+1 {
			fs.lostAt = time.Now()
		}
	}
}

// LostOne reports whether a follower has just closed its stream or stopped responding to pulses.
func (fs *Followers) LostOne() bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return time.Since(fs.lostAt) < lossLife
}

// NoteBacklog handles the query AskBacklog.
func (fs *Followers) NoteBacklog() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.backlogUntil = time.Now().Add(backlogReportLife)
}

// HaveBacklog reports whether a follower has recently reported a backlog of renewals.
func (fs *Followers) HaveBacklog() bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return time.Now().Before(fs.backlogUntil)
}
