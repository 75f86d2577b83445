package loadgen

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// maxPipeline is the highest number of heartbeats in flight on one session. All of them
// fit into the buffers of the socket. Otherwise the driver, which writes before it
// reads, and a node that cannot write and therefore does not read could wait for each
// other for ever.
const maxPipeline = 1024

// sessionBuffer is the size of a session's read buffer in bytes. It holds a hundred
// responses.
const sessionBuffer = 16 << 10

// session grants or renews a worker's leases over one WebSocket, with several requests in
// flight. It writes all frames that are due and allowed at once, and handles all responses
// that have arrived before it writes again. A lease has at most one request in flight,
// whose rid is the index of the lease plus one.
type session struct {
	*worker
	codec    *codec
	pipeline int    // the most requests in flight
	granting bool   // the session registers the leases that have no epoch; otherwise it renews the others
	ns       string // empty for the default namespace

	socket   *socket // nil while not connected
	pace     *driver.Pace
	from     []time.Time // by index of the lease: the time from which the latency of its request counts; zero if none is in flight
	inFlight int         // requests in flight
	left     int         // leases that still need requests
	slow     bool        // a refusal asked the session to back off
	free     time.Time   // in an open loop: since when the session has been free to send a frame that becomes due
	err      error       // why the grants were given up
}

// errDone ends the reading of a session that has nothing to send and nothing in flight.
var errDone = errors.New("the session is done")

func newSession(w *worker, c *codec, pipeline int, granting bool) *session {
	s := &session{worker: w, codec: c, pipeline: pipeline, granting: granting, from: make([]time.Time, len(w.leases)), left: len(w.leases)}
	if w.target.NS != wire.DefaultNS {
		s.ns = w.target.NS
	}
	return s
}

// open connects if necessary.
func (s *session) open() (err error) {
	if s.socket == nil {
		if s.socket, err = s.openSession(s.codec.protocol, sessionBuffer); err != nil {
			s.switchHost()
			return err
		}
		s.socket.refill = s.writeFrames
	}
	return nil
}

// run sends until the pace ends, the run is stopped, or no lease needs a request. Then it
// reads the outstanding responses. It returns an error if it gave up granting.
func (s *session) run(p *driver.Pace) error {
	s.pace, s.free = p, p.Start // the session was connected before the phase began
	for !s.hasEnded(time.Now()) {
		err := s.open()
		for err == nil {
			err = s.readFrame()
		}
		if !errors.Is(err, errDone) {
			s.disconnect(err)
		}
	}
	return s.err
}

func (s *session) hasEnded(now time.Time) bool {
	return s.left == 0 || s.err != nil || s.pace.HasEnded(s.ctx, now)
}

// writeFrames writes all frames that are due, up to the limit of requests in flight. If
// more frames are allowed but not due yet, it returns the time until the next one is.
func (s *session) writeFrames() (again time.Duration, err error) {
	if s.slow {
		s.slow = false
		s.backOff()
	}
	s.extendDeadline()
	now := time.Now()
	if s.hasEnded(now) {
		if s.inFlight == 0 {
			return 0, errDone
		}
		return 0, nil
	}
	free := cmp.Or(s.free, now)
	s.free = time.Time{} // the session is free again when the next response arrives
	for s.inFlight < min(s.pipeline, s.left) {
		from := now
		if s.pace.IsOpenLoop() {
			if from = s.pace.Due(); s.pace.IsOver(from) {
				break
			}
			if from.After(now) {
				s.free = now
				return cmp.Or(time.Until(from), 1), nil
			}
			s.pace.BeginRequest(from, free)
		}
		s.writeFrame(from)
	}
	return 0, nil
}

// writeFrame writes the request of the next lease that needs one. There must be such a
// lease.
func (s *session) writeFrame(from time.Time) {
	for {
		i := s.next
		s.next = (i + 1) % len(s.leases)
		l, rid := &s.leases[i], uint64(i+1)
		if (l.epoch == 0) != s.granting || !s.from[i].IsZero() {
			continue
		}
		s.from[i] = from
		s.inFlight++
		if s.granting {
			s.body, _ = s.codec.marshal(registerFrame{wire.OpRegister, rid, s.ns, l.id, s.cohort.registration(l.number)}) // cannot fail for plain values
		} else {
			s.body = s.codec.appendBeat(s.body[:0], rid, s.ns, l)
		}
		s.socket.writeFrame(s.codec.opcode, s.body)
		return
	}
}

// readFrame waits for a frame and handles it. It ignores frames that the node pushes. If a
// lease is lost, its next heartbeat shows it.
func (s *session) readFrame() error {
	opcode, frame, err := s.socket.readMessage()
	if err != nil {
		return fmt.Errorf("read session: %w", err)
	}
	h, err := s.codec.decodeHead(frame)
	switch {
	case opcode != s.codec.opcode:
		return fmt.Errorf("read session: a message of type %d", opcode)
	case err != nil || h.Op != wire.OpOK && h.Op != wire.OpError:
		return err
	case h.Op == wire.OpError && h.RID == 0:
		return s.codec.decodeProblem(frame)
	}
	return s.handleResponse(h, frame)
}

func (s *session) handleResponse(h frameHead, frame []byte) error {
	i := h.RID - 1
	if i >= uint64(len(s.from)) || s.from[i].IsZero() {
		return fmt.Errorf("read session: a response to rid %d, which is not in flight", h.RID)
	}
	from := s.from[i]
	s.from[i] = time.Time{}
	s.inFlight--
	l, done := &s.leases[i], int64(1)
	switch {
	case h.Op == wire.OpError:
		s.handleRefusal(l, s.codec.decodeProblem(frame))
		return nil
	case s.granting:
		if _, err := l.noteGrant(s.codec.decodeEpoch, frame, from); err != nil {
			return err
		}
		s.left, s.failingSince = s.left-1, time.Time{}
	default:
		done = l.noteRenewal(from, h.Duplicate)
	}
	s.delay = 0
	s.tally.CountAcknowledged(done, s.socket.arrived.Sub(from))
	return nil
}

func (s *session) handleRefusal(l *lease, p *wire.Problem) {
	switch {
	case s.granting:
		s.countFailure(p, 1)
		s.err = cmp.Or(s.err, s.grantError(time.Now(), p))
		s.slow = s.err == nil
	case s.noteFailedRenewal(l, p):
		s.slow = true
	case l.epoch == 0:
		s.left--
	}
}

// disconnect counts the requests in flight as failed, or one request if nothing could be
// sent, and switches to another node. If a lost registration did take effect, its retry
// replaces it.
func (s *session) disconnect(err error) {
	lost := max(s.inFlight, 1)
	clear(s.from)
	s.socket = nil
	s.inFlight = 0
	s.free = time.Time{}
	s.switchHost()
	s.tally.FailedRequests += int64(lost - 1) // each lost frame was a request
	s.fail(err, lost)
	if s.granting {
		s.err = cmp.Or(s.err, s.grantError(time.Now(), err))
	}
}
