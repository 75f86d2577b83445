package api

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// sessionOp is an operation that clients can request on a session.
type sessionOp struct {
	operation
	// perform performs the operation and returns the body of its answer. Unless then is
	// nil, the session calls it once the answer is queued.
	perform func(*session, context.Context, *call, *fields) (body any, then func(), err error)
}

// sessionOps has the operations of a session by the op member of a frame. Three of them
// have no perform, because beginRequest handles them: a heartbeat needs no goroutine,
// an unwatch may have the rid of its watch, and later frames must wait for an auth.
var sessionOps = map[string]sessionOp{
	wire.OpAuth:       {opSession, nil},
	wire.OpRegister:   {opRegister, (*session).registerLease},
	wire.OpHeartbeat:  {opRenew, nil},
	wire.OpHeartbeats: {opRenewBatch, (*session).renewLeases},
	wire.OpUpdate:     {opUpdate, (*session).updateLease},
	wire.OpLeave:      {opLeave, (*session).leaveLease},
	wire.OpSend:       {opSend, (*session).sendMessage},
	wire.OpAck:        {opAcknowledge, (*session).ackMessages},
	wire.OpNack:       {opAcknowledge, (*session).nackMessages},
	wire.OpWatch:      {opWatch, (*session).openWatch},
	wire.OpUnwatch:    {opSession, nil}, // it names no namespace
}

// handleFrame begins the request in a frame. A frame of the wrong type, or one that is
// not JSON or CBOR, ends the session; any other fault is answered with a problem.
func (c *session) handleFrame(kind int, payload []byte) *closeReason {
	weight := min(1+len(payload)>>10, maxWeight)
	if !c.reserveWeight(weight) {
		return nil
	}
	if kind != int(c.format.opcode) {
		c.sendProblem(rid{}, weight, invalid(fieldFrame, "the subprotocol %s has no frames of this type", c.ws.Subprotocol()))
		return &closeReason{code: websocket.CloseUnsupportedData, text: "text frames are JSON, binary frames CBOR"}
	}
	if f, ok := c.format.scanHeartbeat(payload); ok {
		c.renewLease(&f, weight)
		return nil
	}
	v, err := decodeDeep(payload, c.format.media)
	if err != nil {
		return c.refuseUnreadable(payload, err, weight)
	}
	c.beginRequest(fieldsOf(v), weight)
	return nil
}

// fieldFrame is the field of a problem that concerns a whole frame.
const fieldFrame = "frame"

// refuseUnreadable answers a frame that could not be decoded. The answer has the rid of
// the frame if that is well-formed, so only the request fails. A frame that is not JSON or
// CBOR at all closes the session: its client does not speak the subprotocol.
func (c *session) refuseUnreadable(payload []byte, err error, weight int) *closeReason {
	problem := c.problemFor(err, "")
	if v, wellFormed := c.format.find(payload, "rid"); wellFormed {
		r, _ := ridFromValue(v)
		c.sendProblem(r, weight, problem)
		return nil
	}
	problem.Field = fieldFrame
	c.sendProblem(rid{}, weight, problem)
	return &closeReason{code: websocket.CloseInvalidFramePayloadData, text: "the frame could not be read"}
}

// beginRequest begins the request that a decoded frame holds.
func (c *session) beginRequest(f *fields, weight int) {
	r, _ := f.rid("rid")
	name, found := f.takeKind("op", codec.Text)
	f.require("op", found)
	op, known := sessionOps[name.Text]
	if !known {
		f.fail("op", "%s is not an operation", quote(name.Text))
	}
	if f.problem != nil {
		c.sendProblem(r, weight, f.problem)
		return
	}
	q := call{rid: r, op: name.Text, weight: weight, ns: f.namespace()}
	switch q.op {
	case wire.OpAuth:
		c.answerAuth(&q, f)
		return
	case wire.OpHeartbeat:
		c.renewDecoded(&q, f)
		return
	case wire.OpUnwatch: // is not charged, so that a client at its rate can still close watches
		err := c.server.checkCaller(c.caller)
		if err == nil {
			err = c.closeWatch(&q, f)
		}
		c.sendAnswer(&q, emptyAnswer{}, err)
		return
	}
	if !c.admitCall(&q, op.operation, f.targetID(q.op)) {
		return
	}
	if token, ok := c.beginCall(q); ok {
		t := c.takeTurn(op)
		c.workers.Go(func() { c.answerCall(token, q, op, f, t) })
	}
}

// takeTurn returns the turn of a request that commits a command, and nil for any other.
// Only the reader calls it.
func (c *session) takeTurn(op sessionOp) *turn {
	if !op.commits {
		return nil
	}
	c.lastTurn = nextTurn(c.lastTurn)
	return c.lastTurn
}

// beginCall registers a request. If its rid is in use, beginCall answers with a problem
// and returns false.
func (c *session) beginCall(q call) (token uint64, ok bool) {
	c.mu.Lock()
	token, ok = c.calls.add(q)
	c.mu.Unlock()
	if !ok {
		c.sendProblem(q.rid, q.weight, ridInUseProblem())
	}
	return token, ok
}

func ridInUseProblem() *wire.Problem {
	return invalid("rid", "rid: a request in flight or an open watch has this rid")
}

// answerCall performs one request and answers it. It runs on a goroutine in workers.
func (c *session) answerCall(token uint64, q call, op sessionOp, f *fields, t *turn) {
	ctx, cancel := context.WithTimeout(context.Background(), writeWithin)
	defer cancel()
	if t != nil {
		ctx = context.WithValue(ctx, turnKey{}, t)
		defer t.end()
	}
	body, then, err := c.performOp(ctx, &q, op, f)
	c.finishCall(token, body, err)
	if err == nil && then != nil {
		then()
	}
}

// performOp performs an operation, and turns a panic into an error.
func (c *session) performOp(ctx context.Context, q *call, op sessionOp, f *fields) (body any, then func(), err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	if op.commits {
		tenant, cost := c.caller.tenant(), writeCost(q.weight<<10)
		if err := c.server.shares.Acquire(tenant, writePool, cost); err != nil {
			return nil, nil, err
		}
		defer c.server.shares.Release(tenant, writePool, cost)
		if err := c.server.confirmToken(ctx, c.caller); err != nil {
			return nil, nil, err
		}
	}
	return op.perform(c, ctx, q, f)
}

// finishCall ends a request and queues its answer.
func (c *session) finishCall(token uint64, body any, err error) {
	c.mu.Lock()
	q := c.calls.finish(token, err == nil && c.calls.slots[token].op == wire.OpWatch)
	c.mu.Unlock()
	c.sendAnswer(&q, body, err)
}

// sendAnswer queues an answer, or a problem if err is not nil.
func (c *session) sendAnswer(q *call, body any, err error) {
	if err != nil {
		c.sendProblem(q.rid, q.weight, c.problemFor(err, q.op))
		return
	}
	payload, err := c.encodeAnswer(wire.OpOK, q.rid, body)
	if err != nil {
		c.sendProblem(q.rid, q.weight, c.problemFor(err, q.op))
		return
	}
	c.queueAnswer(payload, q.weight)
}

// encodeAnswer encodes the payload of an answer, without the frame around it.
func (c *session) encodeAnswer(op string, r rid, body any) ([]byte, error) {
	raw, err := c.format.encode(body)
	if err != nil {
		return nil, fmt.Errorf("encode answer: %w", err)
	}
	return c.format.appendAnswer(nil, op, r, raw)
}

// sendProblem queues a problem as the answer to a request.
func (c *session) sendProblem(r rid, weight int, problem *wire.Problem) {
	payload, err := c.encodeAnswer(wire.OpError, r, problem)
	if err != nil {
		c.closeWith(c.logFailure(err))
		return
	}
	c.queueAnswer(payload, weight)
}

func (c *session) problemFor(err error, op string) *wire.Problem {
	return c.server.problemOf(err, asked{c.requestID, op, wire.PathSession})
}

func (c *session) updateLease(ctx context.Context, q *call, f *fields) (any, func(), error) {
	lease, err := c.server.updateLease(ctx, c.caller, q.ns, f.leaseID("id"), f)
	return lease, nil, err
}

func (c *session) sendMessage(ctx context.Context, q *call, f *fields) (any, func(), error) {
	sent, err := c.server.sendMessage(ctx, c.caller, q.ns, f.leaseID("to"), f)
	return sent, nil, err
}

func (c *session) ackMessages(ctx context.Context, q *call, f *fields) (any, func(), error) {
	id := f.leaseID("id")
	acked, err := c.server.ackMessages(ctx, q.ns, id, c.readEpoch(registry.Identity{NS: q.ns, ID: id}), f)
	return acked, nil, err
}

func (c *session) nackMessages(ctx context.Context, q *call, f *fields) (any, func(), error) {
	id := f.leaseID("id")
	nacked, err := c.server.nackMessages(ctx, q.ns, id, c.readEpoch(registry.Identity{NS: q.ns, ID: id}), f)
	return nacked, nil, err
}

// registerLease grants a lease, which the session owns from then on.
func (c *session) registerLease(ctx context.Context, q *call, f *fields) (any, func(), error) {
	lease := f.newLease(q.ns)
	lease.who, lease.admit = c.caller, c.checkLeaseLimits
	id := registry.Identity{NS: lease.ns, ID: lease.id}
	replaced := c.expectTakeover(id)
	granted, _, err := c.server.registerLease(ctx, lease, f)
	c.requestDone(replaced, err == nil && granted.ReplacedEpoch == replaced)
	if err != nil {
		return nil, nil, err
	}
	// Both before the answer, because an ack or a leave may follow it at once.
	c.noteReadEpoch(id, granted.Epoch)
	c.addLease(granted.Epoch, id)
	return granted, func() { c.becomeOwner(granted.Epoch) }, nil
}

// newLease takes the members that an HTTP registration has in its path and headers.
func (f *fields) newLease(ns string) *newLease {
	l := &newLease{ns: ns}
	l.key, _ = f.text("idempotency_key", isKey)
	id, found := f.text("id", isID)
	if l.id = id; !found {
		l.id = makeID(ns, l.key)
	}
	match, onlyAbsent := f.text("if_none_match", isAnything)
	if onlyAbsent && match != "*" {
		f.fail("if_none_match", "a registration takes * only")
	}
	l.onlyAbsent = onlyAbsent
	return l
}

// isKey checks an Idempotency-Key.
func isKey(text string) string {
	if !isPrintable(text, wire.MaxKey) {
		return fmt.Sprintf("want 1 to %d visible ASCII characters", wire.MaxKey)
	}
	return ""
}

func isAnything(string) string { return "" }

// leaveLease ends a lease at the request of its holder.
func (c *session) leaveLease(ctx context.Context, q *call, f *fields) (any, func(), error) {
	id, epoch := f.leaseID("id"), f.epoch()
	if err := f.done(); err != nil {
		return nil, nil, err
	}
	// The session may have renewed the lease a moment ago and not own it yet: ownership
	// follows on the writer. Add it now, so that the end of the lease is not reported as
	// lost.
	added := c.addLease(epoch, registry.Identity{NS: q.ns, ID: id})
	c.expectEnd(epoch)
	certificate, err := c.server.leaveLease(ctx, c.caller, q.ns, id, epoch)
	c.requestDone(epoch, err == nil)
	if err != nil && added {
		c.handOverLease(epoch)
	}
	return certificate, nil, err
}

// call is a request in flight.
type call struct {
	rid    rid
	op     string
	weight int
	ns, id string // of the lease or mailbox that the request names
	beat   beat   // only of a heartbeat
}

// calls holds the requests in flight of one session, and the rids that its requests and
// open watches use. A request is known by its token, which is its index in
// slots. The session's mu guards calls.
type calls struct {
	slots   []call
	free    []uint64         // tokens of unused slots
	watches []rid            // rids of open watches
	rids    map[rid]struct{} // every rid in use; nil while there are few requests
}

// fewCalls is the number of slots up to which a rid is searched for in slots instead of
// a map. Longer slots are freed when no request is in flight, so that an idle session
// takes little memory.
const fewCalls = 8

// add adds a request and returns its token, or false if its rid is in use.
func (cs *calls) add(q call) (token uint64, ok bool) {
	if cs.inUse(q.rid) {
		return 0, false
	}
	if n := len(cs.free); n > 0 {
		token, cs.free = cs.free[n-1], cs.free[:n-1]
		cs.slots[token] = q
	} else {
		token = uint64(len(cs.slots))
		cs.slots = append(cs.slots, q)
	}
	cs.indexRID(q.rid)
	return token, true
}

// inUse reports whether a request or an open watch has this rid.
func (cs *calls) inUse(r rid) bool {
	if cs.rids != nil {
		_, used := cs.rids[r]
		return used
	}
	for i := range cs.slots {
		if q := &cs.slots[i]; q.op != "" && q.rid == r {
			return true
		}
	}
	return slices.Contains(cs.watches, r)
}

// indexRID adds the rid of a new request to rids, and builds rids once there are more
// than fewCalls slots.
func (cs *calls) indexRID(r rid) {
	if cs.rids == nil && len(cs.slots) > fewCalls {
		cs.rids = make(map[rid]struct{})
		for i := range cs.slots {
			if q := &cs.slots[i]; q.op != "" {
				cs.rids[q.rid] = struct{}{}
			}
		}
		for _, of := range cs.watches {
			cs.rids[of] = struct{}{}
		}
	}
	if cs.rids != nil {
		cs.rids[r] = struct{}{}
	}
}

// finish removes a request that is being answered. Its rid is free again, unless the
// request opened a watch, which keeps it.
func (cs *calls) finish(token uint64, watch bool) call {
	q := cs.slots[token]
	cs.slots[token] = call{}
	cs.free = append(cs.free, token)
	if watch {
		cs.watches = append(cs.watches, q.rid)
	} else {
		delete(cs.rids, q.rid)
	}
	if len(cs.free) == len(cs.slots) && len(cs.slots) > fewCalls {
		cs.slots, cs.free, cs.rids = nil, nil, nil
	}
	return q
}

// releaseRID frees the rid of a watch that has ended.
func (cs *calls) releaseRID(r rid) {
	cs.watches = slices.DeleteFunc(cs.watches, func(of rid) bool { return of == r })
	delete(cs.rids, r)
}
