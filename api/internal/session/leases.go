package session

import (
	"fmt"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/watch"
)

// ownedLeases holds the leases that a session owns, and its place in their mailboxes.
// A session owns a lease if it was the last to register or renew it. It is pushed the
// mail of the lease, and told when the lease ends. The session's mu guards the other fields.
type ownedLeases struct {
	session *session // never changes

	byEpoch map[uint64]*heldLease
	// mailboxes has, for each id, the newest lease of it that the session owns. The
	// session pushes the mail of these.
	mailboxes    map[core.Identity]*heldLease
	dirty        []*heldLease    // leases whose mailbox may have messages to push
	opened       []*heldLease    // leases whose mailbox was opened or got credit since the last takePending
	ended        []endedLease    // leases that have ended since the last takePending
	mailListener *watch.Listener // for mailboxes; nil before the session's first lease
	// readEpochs has the epoch under which the session last read a mailbox, for ids that
	// are not in mailboxes; see raiseReadEpoch.
	readEpochs map[core.Identity]uint64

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
	seq            uint64           // the last one that this session sent
	certificate    *lease.EndRecord // set with hasEnded
	endingRequests int32            // requests of this session in flight that may end the lease
	hasEnded       bool             // the lease ended while endingRequests was not 0
	dirty          bool             // the lease is in ownedLeases.dirty
	credit         *pushCredit      // nil before a rewind; only the writer sets the pointer, so it may read it without mu

	// Only the writer uses the fields below.
	pushedOffset uint64            // highest offset that was pushed
	pushedMiss   uint64            // revision of the last miss that was pushed
	redelivered  map[uint64]uint32 // attempts by offset, of messages pushed again after a nack
}

// endedLease is a lease whose end the client must be told.
type endedLease struct {
	id          core.Identity
	epoch       uint64
	certificate *lease.EndRecord // nil if it is no longer kept
}

// checkLimits returns ErrOverloaded if the session, or this node, cannot own one
// more lease.
func (o *ownedLeases) checkLimits() error { return o.checkCapacity(1) }

// checkCapacity is checkLimits for several leases.
func (o *ownedLeases) checkCapacity(more int) error {
	o.session.mu.Lock()
	n := len(o.byEpoch)
	o.session.mu.Unlock()
	if n+more > wire.MaxSessionLeases {
		return fmt.Errorf("%w: a session owns at most %d leases: open another session", backend.ErrOverloaded, wire.MaxSessionLeases)
	}
	if o.session.server.leaseOwners.isFull() {
		return fmt.Errorf("%w: the sessions of this node own too many leases", backend.ErrOverloaded)
	}
	return nil
}

// claim makes the session the owner of a live lease that it has renewed. At a
// limit the lease stays with its former owner, if it has one.
func (o *ownedLeases) claim(epoch, seq uint64, id core.Identity) {
	if o.checkLimits() == nil && o.add(epoch, id) {
		o.becomeOwner(epoch)
	}
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	o.noteSeq(epoch, seq)
}

// has reports whether the session has a lease, and is not closing.
func (o *ownedLeases) has(epoch uint64) bool {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	return o.session.closing == nil && o.byEpoch[epoch] != nil
}

// add adds a lease to the session. It returns false if the session has the lease
// already, has too many, or is closing. Requests of the client find the lease from now
// on, but its mail and its end are pushed only after becomeOwner.
func (o *ownedLeases) add(epoch uint64, id core.Identity) bool {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	if o.session.closing != nil || o.byEpoch[epoch] != nil || len(o.byEpoch) >= wire.MaxSessionLeases {
		return false
	}
	if o.byEpoch == nil {
		o.byEpoch, o.mailboxes = make(map[uint64]*heldLease), make(map[core.Identity]*heldLease)
		o.mailListener = o.session.server.Node.Hub().ListenFunc(o.session.wakeForMail)
	}
	l := o.takenOver[epoch]
	if l == nil {
		l = &heldLease{bell: watch.BellOf(id), epoch: epoch}
	}
	delete(o.takenOver, epoch)
	l.certificate, l.endingRequests, l.hasEnded = nil, 0, false // the other fields belong to the writer
	o.byEpoch[epoch] = l
	return true
}

// becomeOwner makes the session the owner of a lease from add, unless it was
// removed since. From now on the session pushes the lease's mail, beginning with the
// oldest pending message, and its end. The lease may have ended before it had this
// owner, so becomeOwner checks that itself.
func (o *ownedLeases) becomeOwner(epoch uint64) {
	if !o.has(epoch) {
		return // another session may own it
	}
	owners := o.session.server.leaseOwners
	former, ok := owners.claim(epoch, o)
	if !ok {
		o.handOver(epoch)
		return
	}
	if former != nil && former != o {
		former.handOver(epoch)
	}
	if !o.openMailbox(epoch) {
		owners.release(epoch, o)
		return
	}
	switch {
	case o.session.server.EpochEnded(epoch):
		owners.release(epoch, o)
		o.noteEnd(epoch, o.session.server.EndRecordOf(epoch)) // does nothing if the end was reported meanwhile
	case !owners.isOwner(epoch, o):
		o.handOver(epoch) // another session has claimed it meanwhile
	}
}

// openMailbox begins to push the mail of a lease, from the oldest message on.
// Registrations may finish in any order, so if the session has a newer lease of the
// same id, that one keeps the mailbox. openMailbox returns false if the session no
// longer has the lease.
func (o *ownedLeases) openMailbox(epoch uint64) bool {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	l := o.byEpoch[epoch]
	if l == nil {
		return false
	}
	id := l.bell.ID()
	if open := o.mailboxes[id]; open != nil {
		if open.epoch > epoch {
			return true
		}
		o.mailListener.Remove(&open.bell)
		if open == l {
			l = &heldLease{bell: watch.BellOf(id), epoch: epoch, seq: l.seq, certificate: l.certificate, endingRequests: l.endingRequests, hasEnded: l.hasEnded}
			o.byEpoch[epoch] = l // a new object, since the writer may be reading the old one
		}
	}
	o.mailboxes[id] = l
	if delete(o.readEpochs, id); len(o.readEpochs) == 0 {
		o.readEpochs = nil // it is usually empty, and a map does not shrink
	}
	if err := o.mailListener.Add(&l.bell); err != nil {
		o.session.logger().Warn("cannot push the mail of a lease", "request_id", o.session.requestID, "error", err)
		return true
	}
	o.opened = append(o.opened, l)
	o.session.wakeWriter(wakeFrames)
	return true
}

// handOver removes a lease that another session owns now, and remembers the place
// in its mailbox.
func (o *ownedLeases) handOver(epoch uint64) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	if l := o.byEpoch[epoch]; l != nil && o.mailboxes[l.bell.ID()] == l {
		if o.takenOver == nil || len(o.takenOver) >= maxTakenOver {
			o.takenOver = make(map[uint64]*heldLease)
		}
		o.takenOver[epoch] = l
	}
	o.remove(epoch)
}

// remove removes a lease and closes its mailbox.
func (o *ownedLeases) remove(epoch uint64) {
	l := o.byEpoch[epoch]
	if l == nil {
		return
	}
	delete(o.byEpoch, epoch)
	if id := l.bell.ID(); o.mailboxes[id] == l {
		delete(o.mailboxes, id)
		o.raiseReadEpoch(id, epoch)
		o.mailListener.Remove(&l.bell)
	}
}

// noteEnd is called when a lease has ended. If a request of this session may have
// ended it, the client is told only after that request, and only if its answer does not
// say so.
func (o *ownedLeases) noteEnd(epoch uint64, certificate *lease.EndRecord) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	l := o.byEpoch[epoch]
	if l == nil {
		return
	}
	if l.endingRequests > 0 {
		l.hasEnded, l.certificate = true, certificate
		return
	}
	o.queueLost(epoch, l.bell.ID(), certificate)
}

// queueLost queues a lost frame for a lease that has ended. The caller holds mu.
func (o *ownedLeases) queueLost(epoch uint64, id core.Identity, certificate *lease.EndRecord) {
	o.remove(epoch)
	o.ended = append(o.ended, endedLease{id, epoch, certificate})
	o.session.wakeWriter(wakeFrames)
}

// expectTakeover is called before a request registers an id again, which ends the id's
// current lease. It returns the epoch of that lease if the session owns it, or else 0.
// A call of requestDone must follow.
func (o *ownedLeases) expectTakeover(id core.Identity) (epoch uint64) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	if l := o.mailboxes[id]; l != nil {
		epoch = l.epoch
		l.endingRequests++
	}
	return epoch
}

// expectEnd is called before a request that may end a lease. A call of requestDone must
// follow.
func (o *ownedLeases) expectEnd(epoch uint64) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	if l := o.byEpoch[epoch]; l != nil {
		l.endingRequests++
	}
}

// requestDone follows expectTakeover or expectEnd when the request is over. If the
// request ended the lease, its answer tells the client, so no lost frame is sent.
func (o *ownedLeases) requestDone(epoch uint64, ended bool) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	l := o.byEpoch[epoch]
	if l == nil {
		return
	}
	l.endingRequests--
	switch {
	case ended:
		o.session.server.leaseOwners.release(epoch, o)
		o.remove(epoch)
	case l.hasEnded && l.endingRequests == 0:
		o.queueLost(epoch, l.bell.ID(), l.certificate)
	}
}

// maxReadEpochs limits readEpochs. When it is full, all its entries are forgotten.
const maxReadEpochs = wire.MaxSessionLeases

// raiseReadEpoch records the epoch under which the session reads a mailbox that is not
// in mailboxes yet, or read one that no longer is. An ack or nack without an epoch
// carries it. So when a newer lease has the id, acks of the former reader are refused.
func (o *ownedLeases) raiseReadEpoch(id core.Identity, epoch uint64) {
	switch {
	case o.readEpochs[id] > epoch:
		return
	case o.readEpochs == nil || len(o.readEpochs) >= maxReadEpochs:
		o.readEpochs = make(map[core.Identity]uint64)
	}
	o.readEpochs[id] = epoch
}

// noteReadEpoch is raiseReadEpoch for a lease whose mailbox the session will open.
func (o *ownedLeases) noteReadEpoch(id core.Identity, epoch uint64) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	if o.session.closing == nil {
		o.raiseReadEpoch(id, epoch)
	}
}

// readEpoch returns the epoch for an ack or nack that names none: the one under which
// this session last read the mailbox, or 0 if it never did.
func (o *ownedLeases) readEpoch(id core.Identity) uint64 {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	epoch := o.readEpochs[id]
	if l := o.mailboxes[id]; l != nil {
		epoch = max(epoch, l.epoch)
	}
	return epoch
}

// claimRenewed makes the session the owner of the renewed leases that it does not own
// yet. The client is told of those that have ended since.
func (o *ownedLeases) claimRenewed(beats registry.Beats, results []registry.BeatResult) {
	unowned := o.noteRenewed(beats, results)
	for i := range unowned.Len() {
		epoch, seq := unowned.At(i)
		if id, lives := o.session.server.HolderOf(epoch); lives {
			o.claim(epoch, seq, id)
		} else if ended := o.session.server.EndRecordOf(epoch); ended != nil {
			o.session.mu.Lock()
			o.queueLost(epoch, core.Identity{NS: ended.NS, ID: ended.ID}, ended)
			o.session.mu.Unlock()
		}
	}
}

// noteRenewed records the beats that were accepted, and returns those of leases that the session
// does not own.
func (o *ownedLeases) noteRenewed(beats registry.Beats, results []registry.BeatResult) (unowned registry.Beats) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	for i := range results {
		epoch, seq := beats.At(i)
		switch renewed := results[i].Code == core.OK || results[i].Code == core.Duplicate; {
		case renewed && o.byEpoch[epoch] == nil:
			unowned = unowned.Append(epoch, seq)
		case renewed:
			o.noteSeq(epoch, seq)
		}
	}
	return unowned
}

// markDirty records that the mailbox of a lease may have messages to push. Only the writer calls it.
func (o *ownedLeases) markDirty(l *heldLease) {
	if !l.dirty {
		l.dirty = true
		o.dirty = append(o.dirty, l)
	}
}

// releaseAllLocked gives up the leases of a session that has closed. They stay alive until their
// TTL is over. The caller holds mu.
func (o *ownedLeases) releaseAllLocked() {
	for epoch := range o.byEpoch {
		o.session.server.leaseOwners.release(epoch, o)
	}
	if o.mailListener != nil {
		o.mailListener.Close()
	}
	o.byEpoch, o.mailboxes, o.takenOver, o.readEpochs = nil, nil, nil, nil
	o.dirty = nil
	o.opened = nil
	o.ended = nil
	o.mailListener = nil
}
