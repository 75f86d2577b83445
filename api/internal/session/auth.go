package session

import (
	"context"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/longlived"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/wire"
)

// Limits of sessions that have yet to show a token.
const (
	authWithin   = 5 * time.Second            // for the first frame
	maxAuthFrame = wire.MaxTicketText + 1<<10 // bytes of the first frame
	maxInLobby   = 1024                       // sessions
)

// lobby holds the sessions that wait for the token in their first frame. They take no place
// of Limits.Sessions. A full lobby does not refuse a new session, which would let silent
// connections lock browsers out: it closes the oldest one of the address that has the most.
type lobby struct {
	pool *longlived.Pool

	mu        sync.Mutex // guards the fields below
	waiting   []*session // oldest first
	byAddress map[netip.Addr]int
}

func newLobby() *lobby {
	return &lobby{pool: longlived.NewPool("sessions without a token", math.MaxInt), byAddress: make(map[netip.Addr]int)}
}

// add adds a session. It returns the session that has lost its place for it, or nil.
func (l *lobby) add(c *session) (displaced *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) >= maxInLobby {
		displaced = slices.MaxFunc(l.waiting, func(a, b *session) int {
			return l.byAddress[ratelimit.AddressKey(a.caller.Address)] - l.byAddress[ratelimit.AddressKey(b.caller.Address)]
		})
		l.removeLocked(displaced)
	}
	l.waiting = append(l.waiting, c)
	l.byAddress[ratelimit.AddressKey(c.caller.Address)]++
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
	address := ratelimit.AddressKey(c.caller.Address)
	if l.byAddress[address]--; l.byAddress[address] == 0 {
		delete(l.byAddress, address)
	}
}

// poolFor returns the pool in which a session of this caller has its place.
func (s *Server) poolFor(who access.Caller) *longlived.Pool {
	if s.Access.NeedsToken(who) {
		return s.lobby.pool
	}
	return s.sessions
}

// inLobby reports whether the session has yet to show a token. Only the reader calls it.
func (c *session) inLobby() bool { return c.server.Access.NeedsToken(c.caller) }

// enterLobby limits the size of the first frame and the time for it.
func (c *session) enterLobby() {
	c.ws.SetReadLimit(maxAuthFrame)
	_ = c.conn.SetReadDeadline(time.Now().Add(authWithin)) // a closed connection fails at the next read
	if displaced := c.server.lobby.add(c); displaced != nil {
		conns.Abort(displaced.conn)
	}
}

// leaveLobby moves the session to a place of Limits.Sessions, if one is free.
func (c *session) leaveLobby(who access.Caller) error {
	s := c.server
	if err := s.EnterPool(s.sessions, who); err != nil {
		return err
	}
	s.sessions.TrackConnFunc(c.conn, c.dismiss)
	s.lobby.remove(c)
	s.lobby.pool.UntrackConn(c.conn)
	s.lobby.pool.Leave()
	return nil
}

// beginServing lets an admitted session send requests, for as long as its token is valid.
func (c *session) beginServing() {
	c.ws.SetReadLimit(c.server.maxFrame())
	c.extendReadDeadline(time.Now())
	c.trackCredential()
}

// trackCredential makes the session end with its current token or ticket.
func (c *session) trackCredential() {
	c.admitted.Store(new(c.caller.Payer()))
	if c.stopTokenUse != nil { // the session began without it
		c.stopTokenUse()
	}
	c.stopTokenUse = c.server.Access.TrackStream(c.caller, c.endCredential, c.recheckRooms)
}

// endAccess undoes enterLobby and beginServing, and gives up the place of the session.
func (c *session) endAccess() {
	if c.inLobby() {
		c.server.lobby.remove(c)
	}
	if c.stopTokenUse != nil {
		c.stopTokenUse()
	}
	pool := c.server.poolFor(c.caller)
	pool.CloseConn(c.conn)
	c.server.Metrics.Sessions.Dec()
	c.server.LeavePool(pool, c.caller)
}

// answerAuth answers a frame that brings a token or a ticket. A session has one attempt, but may
// refresh its ticket.
func (c *session) answerAuth(q *call, f *params.Members) {
	if c.caller.HasTicket() {
		c.refreshTicket(*q, f)
		return
	}
	if c.hadFrame || c.caller.Token != nil {
		c.sendError(q, problem.Invalid("op", "op: auth must be the first frame of a session whose handshake had no token"))
		return
	}
	c.server.Gates.Auth.Wait()
	if err := c.authenticate(f); err != nil {
		c.refuseSession(q.rid, q.weight, err)
		return
	}
	if t := c.caller.DescribeTicket(); t != nil {
		c.sendAnswer(q, t, nil)
		return
	}
	c.sendAnswer(q, emptyAnswer{}, nil)
}

func (c *session) authenticate(f *params.Members) error {
	s := c.server
	text, isTicket := f.Text("ticket", params.IsAnything)
	if !isTicket {
		var found bool
		text, found = f.Text("token", params.IsAnything)
		f.Require("token", found)
		_, isTicket = s.Access.BearerTicket("Bearer " + text) // as in a handshake, so that an open node does not ignore it
	}
	authenticate := s.Access.Authenticate
	if isTicket {
		authenticate = s.Access.AuthenticateTicket
	}
	if err := f.Done(); err != nil || s.Access.Mode == access.Open && !isTicket {
		return err
	}
	who, err := authenticate(context.Background(), c.caller, text)
	if err != nil {
		return err
	}
	if err := s.Access.Authorize(who, access.OpSession, "", access.AnyID); err != nil {
		return err
	}
	if c.inLobby() {
		err = c.leaveLobby(who)
	} else { // tokens are optional, so the session has its place already
		err = s.Shares.Acquire(who.Tenant(), s.sessions.Shared(), 1)
	}
	if err != nil {
		return err
	}
	c.caller.Token = who.Token
	c.beginServing()
	return nil
}

var missingAuth = &closeReason{
	code: websocket.ClosePolicyViolation,
	text: "this node requires a token: send it in a first frame with op auth, within " + authWithin.String(),
}

// refuseSession tells the client why it is not admitted, and closes the session.
func (c *session) refuseSession(r rid, weight int, err error) {
	p := c.problemFor(err, wire.OpAuth)
	c.sendProblem(r, weight, p)
	reason := &closeReason{code: websocket.ClosePolicyViolation, text: string(p.Code)}
	if p.Retryable {
		reason.code = websocket.CloseTryAgainLater
	}
	c.closeWith(reason)
}

// admitCall authorizes a request. If it is refused, admitCall answers and returns false.
func (c *session) admitCall(q *call, op access.Operation, id string) bool {
	var err error
	if c.caller.HasTicket() && !slices.Contains(ticketOps, q.op) {
		err = c.server.Access.RefuseTicket(c.caller, op.Permission, "the op "+q.op)
	} else {
		err = c.server.Access.Authorize(c.caller, op, q.ns, id)
	}
	if err != nil {
		c.sendError(q, err)
	}
	return err == nil
}

// targetID returns the id of the lease or mailbox that a frame is about, without taking the
// member. A frame that names no valid id needs the permission for any id.
func targetID(f *params.Members, op string) string {
	name := "id"
	if op == wire.OpSend {
		name = "to"
	}
	if v := f.Peek(name); v != nil && v.Kind == codec.Text && params.IsID(v.Text) == "" {
		return v.Text
	}
	return access.AnyID
}
