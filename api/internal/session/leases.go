package session

import (
	"context"
	"fmt"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// sessionLeases holds the leases that a session owns, and its place in their mailboxes.
// A session owns a lease if it was the last to register or renew it. It is pushed the
// mail of the lease, and told when the lease ends. The session's mu guards
// sessionLeases.
type sessionLeases struct {
	byEpoch map[uint64]*heldLease
	// mailboxes has, for each id, the newest lease of it that the session owns. The
	// session pushes the mail of these.
	mailboxes    map[registry.Identity]*heldLease
	dirty        []*heldLease    // leases whose mailbox may have messages to push
	ended        []endedLease    // leases whose end the client must be told
	mailListener *watch.Listener // for mailboxes; nil before the session's first lease
	// readEpochs has the epoch under which the session last read a mailbox, for ids that
	// are not in mailboxes; see raiseReadEpoch.
	readEpochs map[registry.Identity]uint64

	// takenOver has leases, by epoch, that another session took by renewing them. Two
	// programs may share one epoch, such as a browser tab and its duplicate, and then take
	// the lease from each other with every heartbeat. So a session that gets a lease back
	// goes on from its former place in the mailbox.
	takenOver map[uint64]*heldLease
}

// maxTakenOver limits takenOver. When it is full, all its places are forgotten, and the
// mail of those leases is pushed from the oldest message again.
const maxTakenOver = 1000

// heldLease is one lease of a session, and the session's place in its mailbox. Messages
// stay in the registry until there is room to write them. A node may have a million of
// these, so each is a single object.
type heldLease struct {
	bell           watch.Bell // for the id; added to mailListener while the lease is in mailboxes
	epoch          uint64
	certificate    *registry.Certificate // set with hasEnded
	endingRequests int32                 // requests of this session in flight that may end the lease
	hasEnded       bool                  // the lease ended while endingRequests was not 0
	dirty          bool                  // the lease is in sessionLeases.dirty

	// Only the writer uses the fields below.
	pushedOffset uint64            // highest offset that was pushed
	redelivered  map[uint64]uint32 // attempts by offset, of messages pushed again after a nack
}

// endedLease is a lease whose end the client must be told.
type endedLease struct {
	id          registry.Identity
	epoch       uint64
	certificate *registry.Certificate // nil if it is no longer kept
}

// checkLeaseLimits returns ErrOverloaded if the session, or this node, cannot own one
// more lease.
func (c *session) checkLeaseLimits() error {
	c.mu.Lock()
	n := len(c.leases.byEpoch)
	c.mu.Unlock()
	if n >= wire.MaxSessionLeases {
		return fmt.Errorf("%w: a session owns at most %d leases: open another session", backend.ErrOverloaded, n)
	}
	if c.server.leaseOwners.isFull() {
		return fmt.Errorf("%w: the sessions of this node own too many leases", backend.ErrOverloaded)
	}
	return nil
}

// claimLease makes the session the owner of a live lease that it has renewed. At a
// limit the lease stays with its former owner, if it has one.
func (c *session) claimLease(epoch uint64, id registry.Identity) {
	if c.checkLeaseLimits() == nil && c.addLease(epoch, id) {
		c.becomeOwner(epoch)
	}
}

// hasLease reports whether the session has a lease, and is not closing.
func (c *session) hasLease(epoch uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closing == nil && c.leases.byEpoch[epoch] != nil
}

// addLease adds a lease to the session. It returns false if the session has the lease
// already, has too many, or is closing. Requests of the client find the lease from now
// on, but its mail and its end are pushed only after becomeOwner.
func (c *session) addLease(epoch uint64, id registry.Identity) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	leases := &c.leases
	if c.closing != nil || leases.byEpoch[epoch] != nil || len(leases.byEpoch) >= wire.MaxSessionLeases {
		return false
	}
	if leases.byEpoch == nil {
		leases.byEpoch, leases.mailboxes = make(map[uint64]*heldLease), make(map[registry.Identity]*heldLease)
		leases.mailListener = c.server.Node.Hub().Listen()
	}
	l := leases.takenOver[epoch]
	if l == nil {
		l = &heldLease{bell: watch.BellOf(id), epoch: epoch}
	}
	delete(leases.takenOver, epoch)
	l.certificate, l.endingRequests, l.hasEnded = nil, 0, false // the other fields belong to the writer
	leases.byEpoch[epoch] = l
	return true
}

// becomeOwner makes the session the owner of a lease that addLease added, unless it was
// removed since. From now on the session pushes the lease's mail, beginning with the
// oldest pending message, and its end. The lease may have ended before it had this
// owner, so becomeOwner checks that itself.
func (c *session) becomeOwner(epoch uint64) {
	if !c.hasLease(epoch) {
		return // another session may own it
	}
	owners := c.server.leaseOwners
	former, ok := owners.claim(epoch, c)
	if !ok {
		c.handOverLease(epoch)
		return
	}
	if former != nil && former != c {
		former.handOverLease(epoch)
	}
	if !c.openMailbox(epoch) {
		owners.release(epoch, c)
		return
	}
	switch {
	case c.server.EpochEnded(epoch):
		owners.release(epoch, c)
		c.leaseEnded(epoch, c.server.CertificateOf(epoch)) // does nothing if the end was reported meanwhile
	case !owners.isOwner(epoch, c):
		c.handOverLease(epoch) // another session has claimed it meanwhile
	}
}

// openMailbox begins to push the mail of a lease, from the oldest message on.
// Registrations may finish in any order, so if the session has a newer lease of the
// same id, that one keeps the mailbox. openMailbox returns false if the session no
// longer has the lease.
func (c *session) openMailbox(epoch uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	leases := &c.leases
	l := leases.byEpoch[epoch]
	if l == nil {
		return false
	}
	id := l.bell.ID()
	if open := leases.mailboxes[id]; open != nil {
		if open.epoch > epoch {
			return true
		}
		leases.mailListener.Remove(&open.bell)
		if open == l {
			l = &heldLease{bell: watch.BellOf(id), epoch: epoch, certificate: l.certificate, endingRequests: l.endingRequests, hasEnded: l.hasEnded}
			leases.byEpoch[epoch] = l // a new object, since the writer may be reading the old one
		}
	}
	leases.mailboxes[id] = l
	delete(leases.readEpochs, id)
	if err := leases.mailListener.Add(&l.bell); err != nil {
		c.server.Log.Warn("cannot push the mail of a lease", "request_id", c.requestID, "error", err)
		return true
	}
	leases.markDirty(l)
	signal(c.wake)
	return true
}

// handOverLease removes a lease that another session owns now, and remembers the place
// in its mailbox.
func (c *session) handOverLease(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	leases := &c.leases
	if l := leases.byEpoch[epoch]; l != nil && leases.mailboxes[l.bell.ID()] == l {
		if leases.takenOver == nil || len(leases.takenOver) >= maxTakenOver {
			leases.takenOver = make(map[uint64]*heldLease)
		}
		leases.takenOver[epoch] = l
	}
	leases.remove(epoch)
}

// remove removes a lease and closes its mailbox.
func (leases *sessionLeases) remove(epoch uint64) {
	l := leases.byEpoch[epoch]
	if l == nil {
		return
	}
	delete(leases.byEpoch, epoch)
	if id := l.bell.ID(); leases.mailboxes[id] == l {
		delete(leases.mailboxes, id)
		leases.raiseReadEpoch(id, epoch)
		leases.mailListener.Remove(&l.bell)
	}
}

// leaseEnded is called when a lease has ended. If a request of this session may have
// ended it, the client is told only after that request, and only if its answer does not
// say so.
func (c *session) leaseEnded(epoch uint64, certificate *registry.Certificate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.leases.byEpoch[epoch]
	if l == nil {
		return
	}
	if l.endingRequests > 0 {
		l.hasEnded, l.certificate = true, certificate
		return
	}
	c.queueLost(epoch, l.bell.ID(), certificate)
}

// queueLost queues a lost frame for a lease that has ended. The caller holds mu.
func (c *session) queueLost(epoch uint64, id registry.Identity, certificate *registry.Certificate) {
	c.leases.remove(epoch)
	c.leases.ended = append(c.leases.ended, endedLease{id, epoch, certificate})
	signal(c.wake)
}

// expectTakeover is called before a request registers an id again, which ends the id's
// current lease. It returns the epoch of that lease if the session owns it, or else 0.
// A call of requestDone must follow.
func (c *session) expectTakeover(id registry.Identity) (epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.leases.mailboxes[id]; l != nil {
		epoch = l.epoch
	}
	c.expectEndLocked(epoch)
	return epoch
}

// expectEnd is called before a request that may end a lease. A call of requestDone must
// follow.
func (c *session) expectEnd(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expectEndLocked(epoch)
}

// expectEndLocked is expectEnd for a caller that holds mu.
func (c *session) expectEndLocked(epoch uint64) {
	if l := c.leases.byEpoch[epoch]; l != nil {
		l.endingRequests++
	}
}

// requestDone follows expectTakeover or expectEnd when the request is over. If the
// request ended the lease, its answer tells the client, so no lost frame is sent.
func (c *session) requestDone(epoch uint64, ended bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.leases.byEpoch[epoch]
	if l == nil {
		return
	}
	l.endingRequests--
	switch {
	case ended:
		c.server.leaseOwners.release(epoch, c)
		c.leases.remove(epoch)
	case l.hasEnded && l.endingRequests == 0:
		c.queueLost(epoch, l.bell.ID(), l.certificate)
	}
}

// releaseAll releases the leases and watches of a session that has closed. The leases
// stay alive until their TTL is over.
func (c *session) releaseAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for epoch := range c.leases.byEpoch {
		c.server.leaseOwners.release(epoch, c)
	}
	if c.leases.mailListener != nil {
		c.leases.mailListener.Close()
	}
	for _, w := range c.watches {
		c.releaseWatch(w)
	}
	c.leases, c.watches, c.writerTasks = sessionLeases{}, nil, nil
}

// maxReadEpochs limits readEpochs. When it is full, all its entries are forgotten.
const maxReadEpochs = wire.MaxSessionLeases

// raiseReadEpoch records the epoch under which the session reads a mailbox that is not
// in mailboxes yet, or read one that no longer is. An ack or nack without an epoch
// carries it. So when a newer lease has the id, acks of the former reader are refused.
func (leases *sessionLeases) raiseReadEpoch(id registry.Identity, epoch uint64) {
	switch {
	case leases.readEpochs[id] > epoch:
		return
	case leases.readEpochs == nil || len(leases.readEpochs) >= maxReadEpochs:
		leases.readEpochs = make(map[registry.Identity]uint64)
	}
	leases.readEpochs[id] = epoch
}

// noteReadEpoch is raiseReadEpoch for a lease whose mailbox the session will open.
func (c *session) noteReadEpoch(id registry.Identity, epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing == nil {
		c.leases.raiseReadEpoch(id, epoch)
	}
}

// readEpoch returns the epoch for an ack or nack that names none: the one under which
// this session last read the mailbox, or 0 if it never did.
func (c *session) readEpoch(id registry.Identity) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	epoch := c.leases.readEpochs[id]
	if l := c.leases.mailboxes[id]; l != nil {
		epoch = max(epoch, l.epoch)
	}
	return epoch
}

// renewLease begins to renew one lease. It is the hot path: the node calls BeatDone
// with the result, so no goroutine waits.
func (c *session) renewLease(q *call) {
	if !c.admitCall(q, access.OpRenew, q.id) {
		return
	}
	if token, ok := c.beginCall(*q); ok {
		c.server.Node.BeatLater(q.ns, q.id, q.beat.Epoch, q.beat.Seq, c, token)
	}
}

// renewDecoded is renewLease for a heartbeat that scanHeartbeat did not recognize.
func (c *session) renewDecoded(q *call, f *params.Members) {
	q.id = f.LeaseID("id")
	q.beat = f.Beat()
	if err := f.Done(); err != nil {
		c.sendProblem(q.rid, q.weight, c.problemFor(err, q.op))
		return
	}
	c.renewLease(q)
}

// BeatDone answers a heartbeat. The node calls it, and it must not wait for the node,
// so whatever has to read from the node runs on the writer.
func (c *session) BeatDone(token uint64, r registry.BeatResult, revision uint64, err error) {
	s := c.server
	c.mu.Lock()
	q := c.calls.finish(token, false)
	c.mu.Unlock()
	switch {
	case s.CountBeat(q.ns, q.beat, r.Code, err):
		c.answerRenewed(&q, &r, revision)
	case err != nil:
		c.sendProblem(q.rid, q.weight, c.problemFor(err, q.op))
	default:
		c.refuseBeat(q, r)
	}
}

// refuseBeat answers a heartbeat that was refused. It runs on the writer, because the
// problem needs details from the node.
func (c *session) refuseBeat(q call, r registry.BeatResult) {
	c.runOnWriter(func() {
		c.sendProblem(q.rid, q.weight, c.problemFor(c.server.RefusedBeat(q.ns, q.id, q.beat, r), q.op))
	})
}

// answerRenewed answers a heartbeat that was accepted.
func (c *session) answerRenewed(q *call, r *registry.BeatResult, revision uint64) {
	renewed := render.Renewed(q.id, q.beat.Epoch, q.beat.Seq, r, revision)
	// The functions are called by name, and not through c.format, so that these two
	// arrays stay on the stack.
	var body, frame [512]byte
	if c.format == jsonFrames {
		payload, err := appendJSONAnswer(frame[:0], wire.OpOK, q.rid, render.AppendRenewed(body[:0], &renewed))
		c.queueRenewed(q, payload, err)
		return
	}
	payload, err := appendCBORAnswer(frame[:0], wire.OpOK, q.rid, render.AppendRenewedCBOR(body[:0], &renewed))
	c.queueRenewed(q, payload, err)
}

// queueRenewed queues the answer to an accepted heartbeat. If the session does not own
// the lease yet, it will.
func (c *session) queueRenewed(q *call, payload []byte, err error) {
	if err != nil {
		c.closeWith(c.logFailure(err))
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueAnswerLocked(payload, q.weight)
	if c.leases.byEpoch[q.beat.Epoch] == nil && c.closing == nil {
		c.claimLater(q.beat.Epoch, registry.Identity{NS: q.ns, ID: q.id})
	}
}

// claimLater has the writer call claimLease. The caller holds mu.
func (c *session) claimLater(epoch uint64, id registry.Identity) {
	c.writerTasks = append(c.writerTasks, func() { c.claimLease(epoch, id) })
}

// renewLeases renews many leases of one namespace.
func (c *session) renewLeases(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	beats, err := f.Beats()
	if err != nil {
		return nil, nil, err
	}
	batch, results, err := c.server.RenewBatch(ctx, c.caller, q.ns, beats)
	if err != nil {
		return nil, nil, err
	}
	return batch, func() { c.claimLeases(beats, results) }, nil
}

// claimLeases makes the session the owner of the renewed leases that it does not own
// yet. The client is told of those that have ended since.
func (c *session) claimLeases(beats registry.Beats, results []registry.BeatResult) {
	for _, epoch := range c.unownedEpochs(beats, results) {
		if id, lives := c.server.HolderOf(epoch); lives {
			c.claimLease(epoch, id)
		} else if ended := c.server.CertificateOf(epoch); ended != nil {
			c.mu.Lock()
			c.queueLost(epoch, registry.Identity{NS: ended.NS, ID: ended.ID}, ended)
			c.mu.Unlock()
		}
	}
}

// unownedEpochs returns the epochs that were renewed and that the session does not own.
func (c *session) unownedEpochs(beats registry.Beats, results []registry.BeatResult) (epochs []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range results {
		epoch, _ := beats.At(i)
		renewed := results[i].Code == registry.OK || results[i].Code == registry.Duplicate
		if renewed && c.leases.byEpoch[epoch] == nil {
			epochs = append(epochs, epoch)
		}
	}
	return epochs
}
