package telemetry

import (
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// Progress tracks when a node last applied an entry, and whether the entries that it
// applies are recent. Its methods are safe for concurrent use.
type Progress struct {
	started  time.Time
	applied  atomic.Int64 // nanoseconds after started
	caughtUp atomic.Bool
}

// NewProgress returns the progress of a node that starts now.
func NewProgress() *Progress { return &Progress{started: time.Now()} }

// NoteApplied records that an entry or a snapshot was applied.
func (p *Progress) NoteApplied() { p.applied.Store(int64(time.Since(p.started))) }

// NoteCaughtUp records that the node has applied everything committed before its start.
func (p *Progress) NoteCaughtUp() { p.caughtUp.Store(true) }

// CaughtUp reports whether NoteCaughtUp was called.
func (p *Progress) CaughtUp() bool { return p.caughtUp.Load() }

// CommitAge returns the age of the last applied entry. Entries that a node applies before it has
// caught up may be of any age, so only then does it trust the leader's clock in the entry.
func (p *Progress) CommitAge(view View) time.Duration {
	if !p.CaughtUp() {
		var wall int64
		view(func(r *registry.Replica, _ time.Duration) { _, wall = r.Now() })
		if wall == 0 {
			return time.Since(p.started)
		}
		return max(0, time.Since(time.UnixMilli(wall)))
	}
	applied := time.Duration(p.applied.Load())
	return time.Since(p.started) - applied
}
