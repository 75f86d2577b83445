package api

import (
	"context"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
)

// Limits of sessions that have yet to show a token.
const (
	authWithin   = 5 * time.Second // for the first frame
	maxAuthFrame = 4 << 10         // bytes of the first frame
	maxInLobby   = 1024            // sessions
)

// lobby holds the sessions that wait for the token in their first frame. They take no place
// of Limits.Sessions. A full lobby does not refuse a new session, which would let silent
// connections lock browsers out: it closes the oldest one of the address that has the most.
type lobby struct {
	room *longLived

	mu        sync.Mutex // guards the fields below
	waiting   []*session // oldest first
	byAddress map[netip.Addr]int
}

func newLobby() *lobby {
	return &lobby{room: newLongLived("sessions without a token", math.MaxInt), byAddress: make(map[netip.Addr]int)}
}

// add adds a session. It returns the session that has lost its place for it, or nil.
func (l *lobby) add(c *session) (displaced *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) >= maxInLobby {
		displaced = slices.MaxFunc(l.waiting, func(a, b *session) int {
			return l.byAddress[addressKey(a.caller.address)] - l.byAddress[addressKey(b.caller.address)]
		})
		l.removeLocked(displaced)
	}
	l.waiting = append(l.waiting, c)
	l.byAddress[addressKey(c.caller.address)]++
	return displaced
}

func (l *lobby) remove(c *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLocked(c)
}

func (l *lobby) removeLocked(c *session) {
	i := slices.Index(l.waiting, c)
	if i < 0 {
		return
	}
	l.waiting = slices.Delete(l.waiting, i, i+1)
	address := addressKey(c.caller.address)
	if l.byAddress[address]--; l.byAddress[address] == 0 {
		delete(l.byAddress, address)
	}
}

// sessionRoom returns the room in which a session of this caller has its place.
func (s *Server) sessionRoom(who caller) *longLived {
	if s.needsToken(who) {
		return s.lobby.room
	}
	return s.sessions
}

func (s *Server) needsToken(who caller) bool {
	return who.token == nil && s.access.Mode >= AccessRequired
}

// inLobby reports whether the session has yet to show a token. Only the reader calls it.
func (c *session) inLobby() bool { return c.server.needsToken(c.caller) }

// enterLobby limits the size of the first frame and the time for it.
func (c *session) enterLobby() {
	c.ws.SetReadLimit(maxAuthFrame)
	_ = c.conn.SetReadDeadline(time.Now().Add(authWithin)) // a closed connection fails at the next read
	if displaced := c.server.lobby.add(c); displaced != nil {
		abortConn(displaced.conn)
	}
}

// leaveLobby moves the session to a place of Limits.Sessions, if one is free.
func (c *session) leaveLobby(who caller) error {
	s := c.server
	if err := s.enterPool(s.sessions, who); err != nil {
		return err
	}
	s.sessions.trackConn(c.conn)
	s.lobby.remove(c)
	s.lobby.room.untrackConn(c.conn)
	s.lobby.room.leave()
	return nil
}

// beginServing lets an admitted session send requests, for as long as its token is valid.
func (c *session) beginServing() {
	c.ws.SetReadLimit(max(wire.MaxFrame, c.server.limits.MaxBody))
	c.extendReadDeadline(time.Now())
	if c.stopTokenUse != nil { // the session began without its token
		c.stopTokenUse()
	}
	c.stopTokenUse = c.server.trackStream(c.caller, func(err error) { c.refuseSession(rid{}, 0, err) })
}

// endAccess undoes enterLobby and beginServing, and gives up the place of the session.
func (c *session) endAccess() {
	if c.inLobby() {
		c.server.lobby.remove(c)
	}
	if c.stopTokenUse != nil {
		c.stopTokenUse()
	}
	room := c.server.sessionRoom(c.caller)
	room.closeConn(c.conn)
	c.server.metrics.sessions.Dec()
	c.server.leavePool(room, c.caller)
}

// answerAuth answers a frame that brings a token. A session has one attempt.
func (c *session) answerAuth(q *call, f *fields) {
	if c.hadFrame || c.caller.token != nil {
		c.sendProblem(q.rid, q.weight, invalid("op", "op: auth must be the first frame of a session whose handshake had no token"))
		return
	}
	if err := c.authenticate(f); err != nil {
		c.refuseSession(q.rid, q.weight, err)
		return
	}
	c.sendAnswer(q, emptyAnswer{}, nil)
}

func (c *session) authenticate(f *fields) error {
	s := c.server
	text, found := f.text("token", isAnything)
	f.require("token", found)
	if err := f.done(); err != nil || s.access.Mode == AccessOpen {
		return err
	}
	who, err := s.authenticate(context.Background(), c.caller, text)
	if err != nil {
		return err
	}
	if err := s.authorize(who, opSession, "", anyID); err != nil {
		return err
	}
	if c.inLobby() {
		err = c.leaveLobby(who)
	} else { // tokens are optional, so the session has its place already
		err = s.shares.Acquire(who.tenant(), s.sessions.shared(), 1)
	}
	if err != nil {
		return err
	}
	c.caller.token = who.token
	c.beginServing()
	return nil
}

// endFirstFrame closes a session whose first frame has not brought the token that it needs.
func (c *session) endFirstFrame() {
	c.hadFrame = true
	if c.inLobby() {
		c.closeWith(missingAuth)
	}
}

var missingAuth = &closeReason{
	code: websocket.ClosePolicyViolation,
	text: "this node requires a token: send it in a first frame with op auth, within " + authWithin.String(),
}

// refuseSession tells the client why it is not admitted, and closes the session.
func (c *session) refuseSession(r rid, weight int, err error) {
	problem := c.problemFor(err, wire.OpAuth)
	c.sendProblem(r, weight, problem)
	reason := &closeReason{code: websocket.ClosePolicyViolation, text: string(problem.Code)}
	if problem.Retryable {
		reason.code = websocket.CloseTryAgainLater
	}
	c.closeWith(reason)
}

// admitCall authorizes a request. If it is refused, admitCall answers and returns false.
func (c *session) admitCall(q *call, op operation, id string) bool {
	err := c.server.authorize(c.caller, op, q.ns, id)
	if err != nil {
		c.sendProblem(q.rid, q.weight, c.problemFor(err, q.op))
	}
	return err == nil
}

// targetID returns the id of the lease or mailbox that a frame is about, without taking the
// member. A frame that names no valid id needs the permission for any id.
func (f *fields) targetID(op string) string {
	name := "id"
	if op == wire.OpSend {
		name = "to"
	}
	for _, m := range f.members { // the decoders refuse a member that is given twice
		if m.Name == name && m.Value.Kind == codec.Text && isID(m.Value.Text) == "" {
			return m.Value.Text
		}
	}
	return anyID
}
