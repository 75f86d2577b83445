package raftstore

import (
	"time"

	"github.com/rollcall/rollcall/registry"
)

// During a mass expiry the history (end records, events and deletions) stays in the replica, which
// has it in memory anyway, and forgets much of it before the expiry is over. Afterwards it is captured
// in parts, between which the lock is free.
const (
	// An entry that ends massExpiry leases or more, for any cause, is part of a mass expiry, which is
	// over when no other has followed for massExpiryGap.
	massExpiry    = 100
	massExpiryGap = time.Second
	// maxHistory is how much history may wait, in multiples of FlushBytes. The default retention fits
	// with the deletions of about half a million leases.
	maxHistory = 12
)

func (m *machine) noteMassExpiry(events []registry.Event) {
	ended := 0
	for i := range events {
		if events[i].Lease == nil {
			ended++
		}
	}
	if ended >= massExpiry {
		m.expiringUntil.Store(int64(m.monotonicNow() + massExpiryGap))
	}
}

func (m *machine) inMassExpiry() bool { return int64(m.monotonicNow()) < m.expiringUntil.Load() }

// postponesFlush tells whether a mass expiry is going on, and its changes may still wait. Its leases
// are spread over the pages of state.db, so each flush would rewrite nearly all of those pages,
// with CPU time that the expiries and renewals need. The flush begins a few captures before
// flushIfLarge would hold up Raft. It also tells whether a flush waits for fanoutGap.
func (m *machine) postponesFlush() bool {
	size := m.image.queue.size()
	return m.inMassExpiry() && size < 7*m.flushBytes/2 || m.inFanout() && size < m.flushBytes
}

// captureIfLarge captures the changes, or a part, if enough of them wait. The caller holds the lock.
func (m *machine) captureIfLarge() {
	size, history, step := m.replica.FlushSize(), m.replica.HistorySize(), m.flushBytes/flushSteps
	if size < step || size-history < step && history < maxHistory*m.flushBytes && m.inMassExpiry() {
		return
	}
	for m.capturePart() {
		if size-history < m.flushBytes { // else the other changes cannot wait for further entries
			return
		}
	}
	m.captureLocked(nil)
}

// capturePart captures a part of a long history, and reports whether another should follow. It gives up
// if entries add history faster than that. The caller holds the lock.
func (m *machine) capturePart() (more bool) {
	history, step := m.replica.HistorySize(), m.flushBytes/flushSteps
	if history < 2*step || history >= maxHistory*m.flushBytes*4/3 || m.replacing.Load() {
		return false
	}
	c := &capture{isPart: true}
	m.parts = append(m.parts, c)
	return m.replica.FlushHistory(step, c.addChange)
}

// lockForCapture takes the lock once little history is left to capture.
func (m *machine) lockForCapture() {
	for m.mu.Lock(); m.capturePart(); m.mu.Lock() {
		m.mu.Unlock()
	}
}
