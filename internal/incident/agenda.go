package incident

import (
	"container/heap"
	"math"

	"github.com/rollcall/rollcall/internal/lib/minheap"
)

const (
	// never is the next time of a rule that waits for nothing.
	never int64 = math.MaxInt64

	// maxTimerMS is how far ahead a subject's timer is at most, so that needless ones do not pile up.
	maxTimerMS = 30 * 60_000
)

// agenda has the subjects that are to be evaluated.
type agenda struct {
	dirty  []*subject // before the clock moves on
	timers minheap.Heap[timer]
}

// timer evaluates a subject, or with an id ends the grace of a critical instance. A timer that has
// become needless stays until it is due.
type timer struct {
	due     int64
	subject *subject
	id      string
}

// Before puts a critical check before the shortage that it has caused.
func (t timer) Before(other timer) bool {
	if t.due != other.due {
		return t.due < other.due
	}
	return t.id != "" && other.id == ""
}

// SetIndex does nothing, because no timer leaves the heap early.
func (timer) SetIndex(int) {}

// touch has the subject evaluated before the clock moves on. It ends all work on a subject outside an evaluation.
func (s *subject) touch() {
	e := s.engine
	e.changes.note(s)

	if e.started && !s.isDirty {
		s.isDirty = true
		e.agenda.dirty = append(e.agenda.dirty, s)
	}
}

// setTimer has the subject evaluated at a time or before. Only evaluate calls it.
func (s *subject) setTimer(at int64) {
	if at == never {
		return
	}

	at = min(at, s.now()+maxTimerMS)
	if s.due == 0 || at < s.due {
		s.due = at
		heap.Push(&s.engine.agenda.timers, timer{due: at, subject: s})
	}
}

// isBefore reports whether a time is still ahead.
func (s *subject) isBefore(at int64) bool { return s.now() < at }

// ifAhead returns a time that is still ahead, and never for any other.
func (s *subject) ifAhead(at int64) int64 {
	if s.isBefore(at) {
		return at
	}
	return never
}

// addCheck has a critical check of a subject fail at a time.
func (a *agenda) addCheck(s *subject, id string, due int64) {
	heap.Push(&a.timers, timer{due: due, subject: s, id: id})
}

func (a *agenda) anyDirty() bool { return len(a.dirty) > 0 }

// evaluateDirty evaluates the touched subjects, until the coming step is full.
func (e *Engine) evaluateDirty(limit int) {
	a := &e.agenda
	for a.anyDirty() && !e.changes.areFull(limit) {
		s := a.dirty[0]
		a.dirty = a.dirty[1:]
		s.isDirty = false
		s.evaluate()
	}
}

// evaluateChanged evaluates the touched subjects whose records are part of the coming step, so that no record lacks
// its stamps.
func (e *Engine) evaluateChanged() {
	for _, s := range e.agenda.dirty {
		if s.record != nil && e.changes.has(s.record) {
			s.evaluate()
		}
	}
}

// runTimers moves the clock through the timers that are due by a time, until the coming step is full.
func (e *Engine) runTimers(until int64, limit int) {
	timers := &e.agenda.timers
	for len(*timers) > 0 && (*timers)[0].due <= until && !e.changes.areFull(limit) {
		t := (*timers)[0]
		heap.Pop(timers)
		e.now = max(e.now, t.due)

		s := t.subject
		if check := s.checks.dueAt(t.id, t.due); check != nil {
			s.failAfterGrace(check)
			e.evaluateDirty(limit)
		} else if t.id == "" && s.due == t.due {
			s.due = 0
			s.evaluate()
		}
	}
}
