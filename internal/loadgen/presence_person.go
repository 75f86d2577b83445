package loadgen

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// The rids of a person's requests.
const (
	ridAuth = iota + 1
	ridDevice
	ridFollow
	ridJoin = 100  // plus the index of the room
	ridRoom = 200  // plus the index of the room
	ridBeat = 1000 // plus the seq
)

// personBuffer is the size in bytes of a person's read buffer. The event of a room fits.
const personBuffer = 1 << 10

// reconnectDelays are long, because thousands of people may need a new session at once.
var reconnectDelays = backoff.Exponential{First: 250 * time.Millisecond, Max: 10 * time.Second}

var errLeaseLost = errors.New("a lease ended that was still renewed")

// person is one user with a session, a device, rooms and friends. Its only goroutine connects and
// reads. Heartbeats and departures are written by the goroutines that schedule them.
type person struct {
	crowd  *crowd
	number int

	// Only the person's goroutine uses these fields.
	conn      *conn
	visits    int        // completed ones; each visit has its own device id
	returning bool       // the next registration is an arrival that followers must hear
	following *following // nil until the snapshot of the followed people has arrived

	mu       sync.Mutex // guards the fields below
	out      net.Conn   // nil unless the device is registered and the person stays
	mask     [4]byte
	device   string
	epoch    uint64
	seq      uint64
	sent     time.Time // when the registration or the heartbeat with seq was sent
	renewed  time.Time // when the last acknowledged one was sent
	pending  int       // responses to joins, and snapshots, that are still to come
	watchful bool      // a session opens its watches once it has joined its rooms
	watching bool      // this session has requested them
	returnAt time.Time // not zero from a departure until the next connection
	ready    func()    // called once when nothing is pending, unless it is nil
	failed   func(error)
}

// live is the holder of a person. It returns when the crowd disperses.
func (p *person) live(ready func(), failed func(error)) {
	p.mu.Lock()
	p.ready, p.failed = ready, failed
	p.mu.Unlock()
	for stay := p.crowd.stay; stay.Err() == nil; {
		err := p.visit()
		p.mu.Lock()
		returnAt, failed := p.returnAt, p.failed
		p.out, p.returnAt = nil, time.Time{}
		p.mu.Unlock()
		if p.following != nil {
			p.crowd.ledger.close(p.following)
			p.following = nil
		}
		if !returnAt.IsZero() || stay.Err() != nil {
			p.conn.close()
			p.stayAway(returnAt)
			continue
		}
		failed(err)
		p.crowd.countBroken(err)
		p.conn.switchHost()
		p.conn.delay = reconnectDelays.Next(p.conn.delay)
		backoff.Sleep(stay, backoff.HalfJitter(p.conn.delay))
	}
}

// stayAway waits until it is time to return and the departure has taken effect. An earlier return
// would only add a second device, which is no event.
func (p *person) stayAway(until time.Time) {
	c := p.crowd
	backoff.Sleep(c.stay, time.Until(until))
	backoff.Poll(c.stay, presencePoll, c.TTL+c.Timeout, func() bool { return !c.ledger.isPending(p.number) })
	p.visits++
	p.returning = true
}

// visit opens a session, registers the device, and reads until the session ends.
func (p *person) visit() error {
	s, err := p.conn.openSession(wire.SessionJSON, personBuffer)
	if err != nil {
		return err
	}
	device := fmt.Sprintf("%sdevice-%d", wire.TicketPrefix(string(p.crowd.appendOwner(nil, p.number))), p.visits)
	s.writeFrame(frameText, fmt.Appendf(nil, `{"op":"auth","rid":%d,"ticket":"%s"}`, ridAuth, p.crowd.ticket(p.number)))
	s.writeFrame(frameText, fmt.Appendf(nil, `{"op":"register","rid":%d,"id":"%s","ttl_ms":%d,"leave_on_close_ms":0}`,
		ridDevice, device, p.crowd.TTL.Milliseconds()))
	now := time.Now()
	p.mu.Lock()
	p.mask = s.key
	p.device = device
	p.seq = 0
	p.sent = now
	p.watching = false
	p.mu.Unlock()
	if p.returning {
		p.returning = false
		p.crowd.ledger.request(p.number, true, now)
	}
	for {
		_, frame, err := s.readMessage()
		if p.crowd.stay.Err() != nil {
			<-p.crowd.allClosed // reading would spread the closing of all people over seconds
		}
		if err == nil {
			err = p.handle(frame, s.arrived)
		}
		if err != nil {
			return err
		}
		if cap(s.out) > personBuffer && len(s.out) == 0 { // the ticket
			s.out = nil
		}
		if cap(s.message) > personBuffer { // a snapshot
			s.message = nil
		}
	}
}

// handle reads as little of a frame as it needs. It relies on the order in which nodes write the
// members: op and rid come first, and an event begins with its revision and type.
func (p *person) handle(frame []byte, at time.Time) error {
	if rest, ok := bytes.CutPrefix(frame, []byte(`{"op":"event","rid":`)); ok {
		p.handleEvent(numberAt(rest), rest, at)
		return nil
	}
	if rest, ok := bytes.CutPrefix(frame, []byte(`{"op":"ok","rid":`)); ok {
		p.handleResponse(numberAt(rest), rest)
		return nil
	}
	if bytes.HasPrefix(frame, []byte(`{"op":"lost"`)) {
		return p.lose(frame, at)
	}
	rest, ok := bytes.CutPrefix(frame, []byte(`{"op":"error","rid":`))
	if !ok {
		return nil
	}
	problem := new(wire.Problem)
	switch err := json.Unmarshal(frame, problem); {
	case err != nil:
		return fmt.Errorf("read a problem: %w", err)
	case numberAt(rest) < ridBeat:
		return problem
	case isLeaseEnded(problem.Code):
		return p.lose(frame, at)
	}
	p.crowd.countError(problem) // the next heartbeat may succeed
	return nil
}

func (p *person) handleEvent(rid uint64, event []byte, at time.Time) {
	switch kind := after(event, `"type":"`); {
	case bytes.HasPrefix(kind, []byte(wire.EventBookmark)):
	case bytes.HasPrefix(kind, []byte(wire.EventSnapshot)):
		p.advance()
	case rid != ridFollow:
		p.crowd.roomEvents.Add(1)
	case p.following == nil:
		p.conn.delay = 0
		p.following = p.crowd.ledger.open(p.number, numberAt(after(event, `"revision":`)))
		p.advance()
	default:
		owner := after(kind, `"owner":"`)
		number := numberAt(owner[min(len(p.crowd.Prefix), len(owner)):])
		online := bytes.HasPrefix(after(owner, `"online":`), []byte("true"))
		p.crowd.ledger.hear(p.following, int(number), online, numberAt(after(event, `"revision":`)), at)
	}
}

func (p *person) handleResponse(rid uint64, response []byte) {
	p.conn.allowSilence(max(sessionSilence, p.crowd.TTL))
	switch {
	case rid == ridDevice:
		p.mu.Lock()
		inSetup := !p.watchful // later, followers may still wait for earlier events
		p.mu.Unlock()
		if inSetup {
			p.crowd.ledger.ignore(numberAt(after(response, `"revision":`)))
		}
		p.join(numberAt(after(response, `"epoch":`)))
		p.advance()
	case rid >= ridJoin && rid < ridRoom:
		p.advance()
	case rid >= ridBeat:
		p.mu.Lock()
		defer p.mu.Unlock()
		if rid == ridBeat+p.seq {
			p.renewed = p.sent
		}
	}
}

// join enters the person's rooms with a device that was just registered.
func (p *person) join(epoch uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.out = p.conn.nc
	p.epoch = epoch
	p.renewed = p.sent
	p.pending = 1 + p.crowd.Rooms
	if p.crowd.stay.Err() != nil {
		p.leaveLocked()
	}
	var frames [][]byte
	for i, room := range p.crowd.graph.rooms[p.number] {
		frames = append(frames, fmt.Appendf(nil,
			`{"op":"register","rid":%d,"id":"%s.%d","service":"%s","parent":{"id":"%[2]s","epoch":%[5]d},"meta":{"name":"Person %[6]d"}}`,
			ridJoin+i, p.device, i, p.crowd.appendRoom(nil, room), epoch, p.number))
	}
	p.writeLocked(frameText, frames...)
}

// advance notes that one pending response or snapshot has arrived.
func (p *person) advance() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending--
	p.continueLocked()
}

// watch is the holder of the second step of the setup, in which a person opens its watches.
func (p *person) watch(ready func(), failed func(error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ready = ready
	p.failed = failed
	p.watchful = true
	p.continueLocked()
}

// continueLocked takes the next step of an arrival if the previous one is complete.
func (p *person) continueLocked() {
	switch {
	case p.out == nil || p.pending > 0:
	case p.watchful && !p.watching:
		p.watching, p.pending = true, 1+p.crowd.Rooms
		follow := fmt.Appendf(nil, `{"op":"watch","rid":%d,"view":"owners","owner":`, ridFollow)
		frames := [][]byte{append(p.crowd.appendFollowed(follow, p.number), '}')}
		for i, room := range p.crowd.graph.rooms[p.number] {
			frames = append(frames, fmt.Appendf(nil, `{"op":"watch","rid":%d,"service":"%s"}`, ridRoom+i, p.crowd.appendRoom(nil, room)))
		}
		p.writeLocked(frameText, frames...)
	case p.ready != nil:
		p.ready()
		p.ready = nil
	}
}

// lose counts a lost lease if it expired, and returns the error that ends the session. After a
// reconnect, a late registration of the previous session may take the lease over.
func (p *person) lose(frame []byte, at time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.out == nil, !bytes.Contains(frame, []byte(`"cause":"expired"`)):
	case at.Sub(p.renewed) < p.crowd.TTL:
		p.crowd.falseExpiries.Add(1)
	default:
		p.crowd.lateExpiries.Add(1)
	}
	return errLeaseLost
}

// renew sends a heartbeat if the person is online.
func (p *person) renew() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.out != nil {
		p.seq, p.sent = p.seq+1, time.Now()
		p.writeLocked(frameText, fmt.Appendf(nil, `{"op":"heartbeat","rid":%d,"id":"%s","epoch":%d,"seq":%d}`, ridBeat+p.seq, p.device, p.epoch, p.seq))
	}
}

// travel makes the person leave now and return later. It calls back, which must not block, when the
// person has all snapshots again. It returns false if the person has not fully arrived.
func (p *person) travel(returnAt time.Time, back func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.out == nil || p.pending > 0 {
		return false
	}
	p.returnAt, p.ready = returnAt, back
	p.crowd.ledger.request(p.number, false, time.Now())
	p.leaveLocked()
	return true
}

func (p *person) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaveLocked()
}

// leaveLocked sends a close frame with the code 1000, as a browser's tab does.
func (p *person) leaveLocked() {
	p.writeLocked(frameClose, []byte{1000 >> 8, 1000 & 0xff})
	p.out = nil
}

// writeLocked sends frames with one write, so that they cannot mix with the reader's pongs.
func (p *person) writeLocked(opcode byte, payloads ...[]byte) {
	if p.out == nil || len(payloads) == 0 {
		return
	}
	s := socket{key: p.mask}
	for _, payload := range payloads {
		s.writeFrame(opcode, payload)
	}
	_, _ = p.out.Write(s.out) // the reader notices a broken connection
}

// after returns what follows the first occurrence of a marker, or nil if there is none.
func after(b []byte, marker string) []byte {
	_, rest, _ := bytes.Cut(b, []byte(marker))
	return rest
}

// numberAt returns the decimal number with which b begins, or 0.
func numberAt(b []byte) uint64 {
	n, _ := leadingNumber(b)
	return n
}
