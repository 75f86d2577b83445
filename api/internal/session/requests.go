package session

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// operation is an operation that clients can request on a session.
type operation struct {
	access.Operation
	// perform performs the operation and returns the body of its answer. Unless then is
	// nil, the session calls it once the answer is queued.
	perform func(*session, context.Context, *call, *params.Members) (body any, then func(), err error)
}

// operations has the operations of a session by the op member of a frame. Five of them
// have no perform, because beginRequest handles them: a heartbeat and a rewind need no goroutine,
// an unwatch may have the rid of its watch, and later frames must wait for an auth or a missed.
var operations = map[string]operation{
	wire.OpAuth:       {access.OpSession, nil},
	wire.OpRegister:   {access.OpRegister, (*session).registerLease},
	wire.OpHeartbeat:  {access.OpRenew, nil},
	wire.OpHeartbeats: {access.OpRenewBatch, (*session).renewLeases},
	wire.OpUpdate:     {access.OpUpdate, (*session).updateLease},
	wire.OpLeave:      {access.OpLeave, (*session).leaveLease},
	wire.OpSend:       {access.OpSend, (*session).sendMessage},
	wire.OpAck:        {access.OpAcknowledge, (*session).ackMessages},
	wire.OpNack:       {access.OpAcknowledge, (*session).nackMessages},
	wire.OpRewind:     {access.OpReceive, nil},
	wire.OpWatch:      {access.OpWatch, (*session).openWatch},
	wire.OpUnwatch:    {access.OpSession, nil}, // it names no namespace
	wire.OpMissed:     {access.OpSession, nil},

	wire.OpRegistrations: {access.OpRegister, (*session).registerLeases},
	wire.OpJoin:          {access.OpRegister, (*session).joinRooms},
	wire.OpLookup:        {access.OpFind, (*session).lookUp},
	wire.OpList:          {access.OpFind, (*session).listLeases},
}

// Ops returns the names of the operations, for tests that must cover them all.
func Ops() []string { return slices.Sorted(maps.Keys(operations)) }

// handleFrame begins the request in a frame. A frame of the wrong type, or one that is
// not JSON or CBOR, ends the session; any other fault is answered with a problem.
func (c *session) handleFrame(kind int, payload []byte) *closeReason {
	weight := min(1+len(payload)>>10, maxWeight)
	if !c.reserveWeight(weight) {
		return nil
	}
	if kind != int(c.format.opcode) {
		c.sendError(&call{weight: weight}, problem.Invalid(fieldFrame, "the subprotocol %s has no frames of this type", c.ws.Subprotocol()))
		return &closeReason{code: websocket.CloseUnsupportedData, text: "text frames are JSON, binary frames CBOR"}
	}
	if f, ok := c.format.scanHeartbeat(payload); ok {
		ns := cmp.Or(f.NS, c.caller.DefaultNS())
		c.renewLease(&call{rid: rid{kind: codec.Number, n: f.RID}, op: wire.OpHeartbeat, weight: weight, ns: ns, id: f.ID, beat: f.Beat})
		return nil
	}
	v, err := codec.DecodeDeep(payload, c.format.media)
	if err != nil {
		return c.refuseUnreadable(payload, err, weight)
	}
	c.beginRequest(params.MembersOf(v), weight)
	return nil
}

// fieldFrame is the field of a problem that concerns a whole frame.
const fieldFrame = "frame"

// refuseUnreadable answers a frame that could not be decoded. The answer has the rid of
// the frame if that is well-formed, so only the request fails. A frame that is not JSON or
// CBOR at all closes the session: its client does not speak the subprotocol.
func (c *session) refuseUnreadable(payload []byte, err error, weight int) *closeReason {
	p := c.problemFor(err, "")
	if v, wellFormed := c.format.find(payload, "rid"); wellFormed {
		r, _ := ridFromValue(v)
		c.sendProblem(r, weight, p)
		return nil
	}
	p.Field = fieldFrame
	c.sendProblem(rid{}, weight, p)
	return &closeReason{code: websocket.CloseInvalidFramePayloadData, text: "the frame could not be read"}
}

// beginRequest begins the request that a decoded frame holds.
func (c *session) beginRequest(f *params.Members, weight int) {
	r, _ := takeRID(f, "rid")
	name, found := f.TakeKind("op", codec.Text)
	f.Require("op", found)
	op, known := operations[name.Text]
	if !known {
		f.Fail("op", "%s is not an operation", problem.Quote(name.Text))
	}
	if f.Problem != nil {
		c.sendError(&call{rid: r, weight: weight}, f.Problem)
		return
	}
	q := call{rid: r, op: name.Text, weight: weight, ns: f.NamespaceOr(c.caller.DefaultNS())}
	switch q.op {
	case wire.OpAuth:
		c.answerAuth(&q, f)
		return
	case wire.OpHeartbeat:
		c.renewDecoded(&q, f)
		return
	case wire.OpRewind:
		c.beginRewind(&q, op.Operation, f)
		return
	case wire.OpList, wire.OpLookup:
		if q.weight = max(weight, readWeight); !c.reserveWeight(q.weight - weight) {
			c.releaseWeight(weight)
			c.wakeWriter(wakeFrames) // a draining writer waits for the weight to be free
			return
		}
	case wire.OpMissed:
		err := cmp.Or(c.server.Access.CheckCaller(c.caller), f.Done())
		if err == nil {
			c.wantsMisses.Store(true)
		}
		c.sendAnswer(&q, emptyAnswer{}, err)
		return
	case wire.OpUnwatch: // is not charged, so that a client at its rate can still close watches
		err := c.server.Access.CheckCaller(c.caller)
		if err == nil {
			err = c.closeWatch(&q, f)
		}
		c.sendAnswer(&q, emptyAnswer{}, err)
		return
	}
	id := targetID(f, q.op)
	if q.op == wire.OpRegistrations && c.caller.Token != nil { // each id is checked later
		id = c.caller.Token.OwnID()
	}
	if !c.admitCall(&q, op.Operation, id) {
		return
	}
	if token, ok := c.beginCall(q); ok {
		var t *ops.Turn // only a request that commits a command has a turn
		if op.Commits {
			t = c.takeTurn()
		}
		var admission admissionTurn
		if q.op != wire.OpHeartbeats {
			q.step = c.arrival.commitStep(c.server, q.op)
			admission = c.arrival.nextTurn(q.op)
		}
		c.workers.Add(1)
		c.server.goroutines.Go(func() {
			defer c.workers.Done()
			defer admission.end()
			admission.await(c.server.Gates.Request)
			c.answerCall(token, q, op, f, t)
		})
	}
}

// takeTurn returns the turn of a command, for which endTurn must be called.
func (c *session) takeTurn() *ops.Turn {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastTurn = ops.NextTurn(c.lastTurn)
	return c.lastTurn
}

func (c *session) endTurn(t *ops.Turn) {
	t.End()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastTurn == t {
		c.lastTurn = nil
	}
}

// beginCall registers a request. If its rid is in use, beginCall answers with a problem
// and returns false.
func (c *session) beginCall(q call) (token uint64, ok bool) {
	c.mu.Lock()
	token, ok = c.calls.add(q)
	c.keepsLeases = c.keepsLeases || keepsLeases(q.op)
	c.mu.Unlock()
	if !ok {
		c.sendError(&call{rid: q.rid, op: q.op, weight: q.weight}, ridInUseProblem())
	}
	return token, ok
}

func ridInUseProblem() *wire.Problem {
	return problem.Invalid("rid", "rid: a request in flight or an open watch has this rid")
}

// answerCall performs one request and answers it. It runs on a goroutine in workers.
func (c *session) answerCall(token uint64, q call, op operation, f *params.Members, t *ops.Turn) {
	ctx, cancel := context.WithTimeout(context.Background(), backend.WriteTimeout)
	defer cancel()
	if t != nil {
		ctx = ops.WithTurn(ctx, t)
		defer c.endTurn(t)
	}
	hold := c.server.Budgets.Replies.For(c.payer())
	defer hold.Release()
	body, then, err := c.performOp(ctx, &q, op, f, &hold)
	c.mu.Lock()
	c.calls.finish(token, err == nil && q.op == wire.OpWatch)
	c.mu.Unlock()
	if err != nil {
		c.sendError(&q, err)
	} else if err := c.sendCounted(&q, body, &hold); err != nil {
		c.refuseAnswer(&q, err)
	}
	if err == nil && then != nil {
		then()
	}
}

// performOp performs an operation, and turns a panic into an error.
func (c *session) performOp(ctx context.Context, q *call, op operation, f *params.Members, hold *budget.Hold) (body any, then func(), err error) {
	defer func() {
		if p := recover(); p != nil {
			err = problem.PanicError(p)
		}
	}()
	if op.Commits {
		write, err := c.server.BeginWrite(c.caller, q.weight<<10)
		if err != nil {
			return nil, nil, err
		}
		defer write.End()
		if err := c.server.Access.ConfirmToken(ctx, c.caller); err != nil {
			return nil, nil, err
		}
	}
	if isRead(q.op) {
		*hold, q.hold = c.server.Budgets.Lists.For(c.payer()), hold
		if err := hold.Reserve(c.open, budget.Page); err != nil {
			return nil, nil, err
		}
	}
	return op.perform(c, ctx, q, f)
}

// sendAnswer queues a small answer, or a problem if err is not nil.
func (c *session) sendAnswer(q *call, body any, err error) {
	var payload []byte
	if err == nil {
		payload, err = c.encodeAnswer(wire.OpOK, q.rid, body)
	}
	if err != nil {
		c.sendError(q, err)
		return
	}
	c.queueAnswer(payload, q.weight)
}

// sendError queues the problem for an error as the answer to a request.
func (c *session) sendError(q *call, err error) {
	c.sendProblem(q.rid, q.weight, c.problemFor(err, q.op))
}

// encodeAnswer encodes the payload of an answer, without the frame around it.
func (c *session) encodeAnswer(op string, r rid, body any) ([]byte, error) {
	raw, err := c.format.encode(body)
	if err != nil {
		return nil, fmt.Errorf("encode response: %w", err)
	}
	return c.format.appendAnswer(make([]byte, 0, len(raw)+answerOverhead), op, r, raw)
}

// sendProblem queues a problem from problemFor as the answer to a request.
func (c *session) sendProblem(r rid, weight int, p *wire.Problem) {
	var err error
	hold := c.server.Budgets.Replies.For(c.payer())
	defer hold.Release()
	payload := ops.EncodeProblem(&hold, p, func(p *wire.Problem) (payload []byte) {
		payload, err = c.encodeAnswer(wire.OpError, r, p)
		return payload
	})
	if err != nil {
		c.fail(err)
		return
	}
	c.queueAnswer(payload, weight)
}

// problemFor returns the problem for an error, and records the refusal.
func (c *session) problemFor(err error, op string) *wire.Problem {
	s, parent := c.server, c.caller.Trace
	p := s.Refuse(err, problem.Request{RequestID: c.requestID, Method: op, Path: wire.PathSession, Trace: parent})
	if s.LogsRequest(parent) {
		s.LogRequest(parent, ops.Outcome{RequestID: c.requestID, Route: cmp.Or(op, fieldFrame) + " " + wire.PathSession, Status: p.Status, Code: p.Code})
	}
	return p
}

func (c *session) updateLease(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	lease, err := c.server.UpdateLease(ctx, c.caller, c.from, q.ns, f.LeaseID("id"), f)
	return lease, nil, err
}

func (c *session) sendMessage(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	to, owner, service := f.Recipient()
	if owner != "" || service != "" {
		delivered, err := c.server.DeliverMessage(ctx, c.caller, q.ns, owner, service, f)
		return delivered, nil, err
	}
	sent, err := c.server.SendMessage(ctx, c.caller, q.ns, to, f)
	return sent, nil, err
}

func (c *session) ackMessages(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	box := core.Identity{NS: q.ns, ID: f.LeaseID("id")}
	acked, err := c.server.AckMessages(ctx, box.NS, box.ID, c.leases.readEpoch(box), f)
	c.leases.creditAcks(box, acked.Acked)
	return acked, nil, err
}

func (c *session) nackMessages(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	id := f.LeaseID("id")
	nacked, err := c.server.NackMessages(ctx, q.ns, id, c.leases.readEpoch(core.Identity{NS: q.ns, ID: id}), f)
	return nacked, nil, err
}

// registerLease grants a lease, which the session owns from then on.
func (c *session) registerLease(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	lease := takeNewLease(f, q)
	lease.Who, lease.From = c.caller, c.from
	lease.Admit = c.leases.checkLimits
	id := core.Identity{NS: lease.NS, ID: lease.ID}
	replaced := c.leases.expectTakeover(id)
	granted, _, err := c.server.RegisterLease(ctx, lease, f)
	c.leases.requestDone(replaced, err == nil && granted.ReplacedEpoch == replaced)
	if err != nil {
		return nil, nil, err
	}
	if replaced != 0 && granted.ReplacedEpoch == replaced {
		c.vouchForReplaced(id, replaced)
	}
	id.ID = granted.ID
	// Both before the answer, because an ack or a leave may follow it at once.
	c.leases.noteReadEpoch(id, granted.Epoch)
	c.leases.add(granted.Epoch, id)
	return granted, func() { c.leases.becomeOwner(granted.Epoch) }, nil
}

// registerLeases grants a batch of leases, which the session owns from then on.
func (c *session) registerLeases(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	batch := &ops.Registration{Who: c.caller, From: c.from, NS: q.ns}
	takeConditions(f, batch)
	if v := f.Peek("leases"); v != nil && len(v.List) <= wire.MaxRegistrations { // a longer list is invalid
		if err := c.leases.checkCapacity(len(v.List)); err != nil {
			return nil, nil, err
		}
	}
	done, err := c.server.RegisterLeases(ctx, batch, f)
	if err != nil {
		return nil, nil, err
	}
	return done, c.addGranted(q.ns, done.Leases), nil
}

// joinRooms grants a device and its memberships, which the session owns from then on.
func (c *session) joinRooms(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	device, leases := takeNewLease(f, q), 1
	if v := f.Peek("rooms"); v != nil {
		leases += len(v.List)
	}
	device.Who, device.From = c.caller, c.from
	device.Admit = func() error { return c.leases.checkCapacity(leases) }
	replaced := c.leases.expectTakeover(core.Identity{NS: q.ns, ID: device.ID})
	joined, err := c.server.Join(ctx, device, f, func(err error) wire.Code { return c.problemFor(err, q.op).Code })
	c.leases.requestDone(replaced, err == nil && joined.ReplacedEpoch == replaced)
	if err != nil {
		return nil, nil, err
	}
	return joined, c.addGranted(q.ns, append([]wire.RegisteredLease{{ID: joined.ID, Epoch: joined.Epoch}}, joined.Rooms...)), nil
}

// addGranted adds the leases that were not refused to the session. The result makes it their owner.
func (c *session) addGranted(ns string, leases []wire.RegisteredLease) func() {
	var added []uint64
	for _, l := range leases {
		if id := (core.Identity{NS: ns, ID: l.ID}); l.Code == "" && c.leases.checkLimits() == nil {
			c.leases.noteReadEpoch(id, l.Epoch)
			c.leases.add(l.Epoch, id)
			added = append(added, l.Epoch)
		}
	}
	return func() {
		for _, epoch := range added {
			c.leases.becomeOwner(epoch)
		}
	}
}

// takeNewLease takes the members that an HTTP registration has in its path and headers.
func takeNewLease(f *params.Members, q *call) *ops.Registration {
	l := &ops.Registration{NS: q.ns, Step: q.step}
	takeConditions(f, l)
	id, found := f.Text("id", params.IsID)
	if l.ID = id; !found {
		l.ID, l.MadeID = ops.MakeID(q.ns, l.Key), true
	}
	return l
}

func takeConditions(f *params.Members, l *ops.Registration) {
	l.Key, _ = f.Text("idempotency_key", params.IsKey)
	match, onlyAbsent := f.Text("if_none_match", params.IsAnything)
	if onlyAbsent && match != "*" {
		f.Fail("if_none_match", "a registration accepts only *")
	}
	l.OnlyAbsent = onlyAbsent
}

// leaveLease ends a lease at the request of its holder.
func (c *session) leaveLease(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	id, epoch := f.LeaseID("id"), f.Epoch()
	failed, reason := f.Failure()
	if err := f.Done(); err != nil {
		return nil, nil, err
	}
	// The session may have renewed the lease a moment ago and not own it yet: ownership
	// follows on the writer. Add it now, so that the end of the lease is not reported as
	// lost.
	added := c.leases.add(epoch, core.Identity{NS: q.ns, ID: id})
	c.leases.expectEnd(epoch)
	certificate, err := c.server.LeaveLease(ctx, c.caller, registry.Leave{NS: q.ns, ID: id, Epoch: epoch, Failed: failed, Reason: reason})
	c.leases.requestDone(epoch, err == nil)
	if err != nil && added {
		c.leases.handOver(epoch)
	}
	return certificate, nil, err
}
