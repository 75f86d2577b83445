package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/registry"
)

// While entries add much history, as in a mass expiry, it stays in the replica, which has it in memory
// anyway, and forgets much of it before the burst is over. Afterwards it is captured in parts, between
// which the lock is free.
const (
	// A burst is over when no entry with its hint has followed for so long.
	muchHistoryGap = time.Second
	scatteredGap   = 10 * time.Second
	// maxHistory is how much history may wait, in multiples of FlushBytes. The default retention fits
	// with the deletions of about half a million leases.
	maxHistory = 12
)

// burst is a series of entries with the same flush hint. Its times are those of machine.monotonicNow.
type burst struct{ end atomic.Int64 }

func (b *burst) extendTo(end time.Duration) { b.end.Store(int64(end)) }

func (b *burst) lasts(now time.Duration) bool { return int64(now) < b.end.Load() }

func (m *machine) noteFlushHint(hint registry.FlushHint) {
	if hint.MuchHistory {
		m.muchHistory.extendTo(m.monotonicNow() + muchHistoryGap)
	}
	if hint.Scattered {
		m.scattered.extendTo(m.monotonicNow() + scatteredGap)
	}
}

// postponesFlush reports whether a burst is in progress, and its changes may still wait. They are
// spread over the pages of state.db, so each flush would rewrite the same pages, with CPU time that
// the entries need.
func (m *machine) postponesFlush() bool {
	size, now := m.stateDB.QueuedBytes(), m.monotonicNow()

	// The flush begins a few captures before flushIfLarge would hold up Raft.
	if m.muchHistory.lasts(now) && size < 7*m.flushBytes/2 {
		return true
	}
	return m.scattered.lasts(now) && size < m.flushBytes
}

// captureIfLarge captures the changes, or a part, if enough of them wait. The caller holds the lock.
func (m *machine) captureIfLarge() {
	size, step := m.replica.FlushSize(), m.flushBytes/flushSteps
	if size < step {
		return
	}

	history := m.replica.History().FlushSize()
	if size-history < step && m.historyMayWait(history) {
		return
	}

	for m.capturePart() {
		if size-history < m.flushBytes { // else the other changes cannot wait for further entries
			return
		}
	}
	m.captureLocked()
}

// historyMayWait reports whether so many bytes of history may stay in the replica for now.
func (m *machine) historyMayWait(bytes int) bool {
	return bytes < maxHistory*m.flushBytes && m.muchHistory.lasts(m.monotonicNow())
}

// capturePart captures a part of a long history, and reports whether another should follow. It gives up
// if entries add history faster than that. The caller holds the lock.
func (m *machine) capturePart() (more bool) {
	history, step := m.replica.History().FlushSize(), m.flushBytes/flushSteps
	if history < 2*step || history >= maxHistory*m.flushBytes*4/3 || m.replacing.Load() {
		return false
	}
	c := &statedb.Capture{IsPart: true}
	m.parts = append(m.parts, c)
	return m.replica.FlushHistory(step, c.Add)
}

// lockForCapture takes the lock once little history is left to capture.
func (m *machine) lockForCapture() {
	for m.mu.Lock(); m.capturePart(); m.mu.Lock() {
		m.mu.Unlock()
	}
}
