package session

import (
	"time"

	"github.com/rollcall/rollcall/api/internal/admission"
	"github.com/rollcall/rollcall/api/wire"
)

// arrivalRequests is how many requests of a session pass the admission gate: those with which a
// client registers, joins its rooms and opens its watches.
const arrivalRequests = 16

// arrival admits the first requests of a session, one after the other. They wait on their own
// goroutines, so the reader goes on to the heartbeats behind them. Only the reader uses it.
type arrival struct {
	period   int64 // see newcomers.add
	requests int
	last     chan struct{} // closed when the latest of those requests is admitted
	joined   chan struct{} // closed when the latest join has its response
}

// admissionTurn is the place of one request in its session's arrival. The zero value does not wait.
type admissionTurn struct {
	previous <-chan struct{}
	admitted chan struct{}   // nil after the first arrivalRequests
	join     <-chan struct{} // for which a watch waits, so that it begins with the new memberships
	done     chan struct{}   // of a join
}

// commitStep returns the backend.CommitOptions.Step of the next request. It must be called before nextTurn.
func (a *arrival) commitStep(s *Server, op string) time.Duration {
	if a.requests > 0 {
		return 0
	}

	others := s.newcomers.remove(a.period, time.Since(s.started))
	if others >= minNewcomers && (op == wire.OpJoin || op == wire.OpRegister) {
		return reconnectStormStep
	}
	return 0
}

// nextTurn returns the turn of the next request, for which await and end must be called.
func (a *arrival) nextTurn(op string) admissionTurn {
	t := admissionTurn{previous: a.last}
	if a.requests < arrivalRequests {
		a.requests++
		a.last = make(chan struct{})
		t.admitted = a.last
	}
	switch op {
	case wire.OpJoin:
		a.joined = make(chan struct{})
		t.done = a.joined
	case wire.OpWatch:
		t.join = a.joined
	}
	return t
}

// await returns when the request may begin. Later requests wait for the gated ones too: their
// commands keep the order of the frames, and the wait must not use up their timeout.
func (t admissionTurn) await(gate admission.Gate) {
	if t.previous != nil {
		<-t.previous
	}
	if t.admitted != nil {
		gate.Wait()
		close(t.admitted)
	}
	if t.join != nil {
		<-t.join
	}
}

// end is called when the request has its response.
func (t admissionTurn) end() {
	if t.done != nil {
		close(t.done)
	}
}
