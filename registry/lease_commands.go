package registry

import (
	"math"
	"slices"
)

// grantLease creates a lease, or takes over the live lease of the id.
func (s *State) grantLease(c *Grant, checkQuota bool) Result {
	old, alive := s.findID(c.NS, c.ID)
	if c.Key != "" {
		if r, known := s.repeatedGrant(c, old, alive); known {
			return r
		}
	}
	if alive && c.IfAbsent {
		return s.presentLease(Taken, old)
	}
	if alive {
		return s.takeOver(c, old)
	}
	if checkQuota && (s.overLeaseQuota(c.NS) || s.overNamespaceLimit(c.NS)) {
		return s.unchangedResult(OverQuota)
	}
	s.nextRevision()
	l := s.addLease(c, s.revision, 0)
	s.emitEvent(EventRegistered, nil, l, nil)
	return s.completeGrant(Result{Lease: l, Created: true})
}

// takeOver ends the live lease of the id and grants a new one, in one event.
func (s *State) takeOver(c *Grant, old uint32) Result {
	s.nextRevision()
	before, ended := s.endLease(old, ending{cause: CauseReplaced})
	epoch := s.revision
	if planted && s.faults.EpochReuse {
		epoch = ended.Epoch
	}
	l := s.addLease(c, epoch, ended.Epoch)
	s.emitEvent(EventReplaced, before, l, ended)
	return s.completeGrant(Result{Lease: l, ReplacedEpoch: ended.Epoch})
}

// completeGrant completes the result of a Grant that made a lease.
func (s *State) completeGrant(r Result) Result {
	r.Revision, r.RemainingMS = s.revision, int64(r.Lease.TTL)
	r.Pending = int(s.pendingCount(s.leases.at(r.Lease.Slot)))
	return r
}

// repeatedGrant answers a Grant whose Idempotency-Key was used before. While the epoch of
// the first Grant is live, the answer has the revision and the replaced epoch of that one.
func (s *State) repeatedGrant(c *Grant, slot uint32, alive bool) (Result, bool) {
	if alive {
		if from := s.leases.at(slot).packed.origin(); from.key == c.Key {
			r := s.presentLease(Duplicate, slot)
			r.Revision, r.ReplacedEpoch = r.Lease.Epoch, from.replaced
			return r, true
		}
	}
	old := s.certificates.byKey[keyed{Identity{c.NS, c.ID}, c.Key}]
	if old == nil {
		return Result{}, false
	}
	return s.deadEpochResult(c.NS, c.ID, old.Epoch), true
}

// presentLease returns the result of a command that did not change the live lease in slot.
func (s *State) presentLease(code Code, slot uint32) Result {
	r := s.unchangedResult(code)
	r.Lease = new(s.leaseCopy(slot))
	r.RemainingMS = s.timer.remaining(slot)
	r.Pending = int(s.pendingCount(s.leases.at(slot)))
	return r
}

// addLease adds a new lease to the slab and to every index. replaced is the epoch that it
// took over, or 0.
func (s *State) addLease(c *Grant, epoch, replaced uint64) *Lease {
	state := Alive
	if c.Draining && s.rules >= TxnRules {
		state = Draining
	}
	slot := s.leases.takeSlot()
	*s.leases.at(slot) = lease{
		packed: pack(c.ID, origin{c.Key, replaced}, &c.Spec), epoch: epoch, granted: s.wall, renewed: s.wall,
		revision: s.revision, born: s.entry.moment, ttl: c.TTL, group: s.groups.countLease(c.NS, c.Spec.Service, state),
		port: c.Spec.Port, state: state, box: s.mail.mailboxNumber(c.NS, c.ID),
	}
	s.indexLease(slot)
	s.postings.addLease(slot)
	s.markLeaseChanged(slot)
	s.timer.startLease(slot, c.TTL)
	return new(s.leaseCopy(slot))
}

// indexLease makes the lease in a slot findable by its epoch and its id, and adds it to the
// digest.
func (s *State) indexLease(slot uint32) {
	l := s.leases.at(slot)
	s.epochs.insert(hashEpoch(l.epoch), slot)
	s.ids.insert(s.ids.hash(slot), slot)
	s.sum += s.digestLease(l) + l.digestBeats()
}

// markLeaseChanged notes that a lease changed with the current revision.
func (s *State) markLeaseChanged(slot uint32) {
	l := s.leases.at(slot)
	s.markGroupChanged(l.group)
	s.image.leaseChanged(l)
}

// markGroupChanged notes that a group changed with the current revision.
func (s *State) markGroupChanged(number uint32) {
	g := s.groups.at(number)
	g.revision = s.revision
	s.image.groupChanged(g)
}

// applyRenew renews many leases at once.
func (s *State) applyRenew(c *Renew) Result {
	r := s.unchangedResult(OK)
	if !s.entry.unheard {
		r.Beats = s.entry.makeBeatResults(c.Beats.Len())
	}
	in := s.onlyNamespace(c.NS)
	for i := range c.Beats.Len() {
		if i%fetchAhead == 0 {
			s.prefetchBeats(c.Beats[i*BeatSize:])
		}
		if b := s.renewBeat(c, i, &in); r.Beats != nil {
			r.Beats[i] = b
		}
	}
	r.Revision = s.revision // beats may have released leases
	return r
}

// renewBeat applies beat i of a batch.
func (s *State) renewBeat(c *Renew, i int, in *namespaceFilter) BeatResult {
	epoch, seq := c.Beats.At(i)
	slot, alive := s.findEpoch(epoch)
	switch {
	case !alive:
		return s.deadEpochBeat(c.NS, epoch)
	case !in.includes(s.leases.at(slot).group):
		return BeatResult{Code: NotFound}
	}
	return s.applyBeat(slot, seq)
}

// fetchAhead is how many beats are prefetched at once.
const fetchAhead = 32

// prefetchBeats reads the memory that is needed to find and renew the leases of the next
// beats. These reads do not depend on each other, so the processor waits for many of them
// at once. Without them it would wait three times for each lease.
//
//go:noinline
func (s *State) prefetchBeats(next Beats) (read uint64) {
	var cells [fetchAhead]uint32
	for i := range min(fetchAhead, next.Len()) {
		epoch, _ := next.At(i)
		hash := hashEpoch(epoch)
		if g := s.epochs.segment(hash); g.used > 0 {
			cells[i] = g.cells[g.home(hash)]
		}
	}
	for _, c := range cells {
		if c != 0 {
			l := s.leases.at(c - 1)
			read ^= l.epoch ^ uint64(l.state) // these are usually on two cache lines
		}
	}
	return read
}

// namespaceFilter tells which groups belong to a namespace. It remembers its last answer,
// since most beats of a batch are of the same group as the beat before.
type namespaceFilter struct {
	groups *groups
	ns     string
	last   uint32 // the group of the last question + 1, 0 for none
	inside bool   // the last answer
}

func (s *State) onlyNamespace(ns string) namespaceFilter {
	return namespaceFilter{groups: s.groups, ns: ns}
}

// includes tells whether a group belongs to the namespace; "" includes all.
func (r *namespaceFilter) includes(group uint32) bool {
	if r.ns == "" {
		return true
	}
	if r.last != group+1 {
		r.last, r.inside = group+1, r.groups.at(group).ns.name == r.ns
	}
	return r.inside
}

// applyBeat applies one heartbeat to a live lease.
func (s *State) applyBeat(slot uint32, seq uint64) BeatResult {
	l := s.leases.at(slot)
	switch {
	case l.born > s.entry.moment: // only in a replay
		return BeatResult{Code: NotFound}
	case seq > l.seq && seq-l.seq <= MaxJump:
		s.recordRenewal(l, seq)
		s.timer.renewLease(slot, l.ttl)
		if l.state == Held && !s.entry.again {
			s.releaseLease(slot)
		}
		return BeatResult{TTL: l.ttl, RemainingMS: l.ttl, Pending: s.pendingCount(l)}
	case seq > l.seq:
		return s.beatWithoutEffect(Jump, slot, l.seq)
	case seq == l.seq && seq > 0:
		if planted && s.faults.DuplicateExtends {
			s.timer.renewLease(slot, l.ttl)
		}
		return s.beatWithoutEffect(Duplicate, slot, 0)
	case planted && s.faults.StaleSeqAccepted && seq > 0:
		s.timer.renewLease(slot, l.ttl)
		return BeatResult{TTL: l.ttl, RemainingMS: l.ttl}
	}
	return s.beatWithoutEffect(StaleSequence, slot, l.seq)
}

// beatWithoutEffect returns the result of a beat that did not renew its live lease.
func (s *State) beatWithoutEffect(code Code, slot uint32, current uint64) BeatResult {
	l := s.leases.at(slot)
	return BeatResult{Code: code, TTL: l.ttl, RemainingMS: s.remainingMS(slot), Pending: s.pendingCount(l), Current: current}
}

// recordRenewal updates a lease that is renewed. That makes no event and no revision.
func (s *State) recordRenewal(l *lease, seq uint64) {
	s.sum -= l.digestBeats()
	l.seq = seq
	l.renewals++
	l.renewed = s.entry.wall
	s.sum += l.digestBeats()
}

// remainingMS returns the remaining time of a lease for a BeatResult.
func (s *State) remainingMS(slot uint32) uint32 {
	return uint32(min(max(0, s.timer.remaining(slot)), math.MaxUint32))
}

// deadEpochBeat returns the result of a beat of an epoch that is not live. Only the epoch's
// certificate knows its id.
func (s *State) deadEpochBeat(ns string, epoch uint64) BeatResult {
	c := s.certificates.byEpoch[epoch]
	if c == nil || ns != "" && c.NS != ns {
		return BeatResult{Code: NotFound}
	}
	if slot, ok := s.findID(c.NS, c.ID); ok {
		return BeatResult{Code: Superseded, Current: s.leases.at(slot).epoch}
	}
	return BeatResult{Code: Ended}
}

// applyRenewNamed renews the lease of one id, if the epoch is that of the lease.
func (s *State) applyRenewNamed(c *RenewNamed) Result {
	slot, alive := s.findID(c.NS, c.ID)
	if !alive || s.leases.at(slot).epoch != c.Epoch {
		r := s.deadEpochResult(c.NS, c.ID, c.Epoch)
		r.Beats = []BeatResult{{Code: r.Code, Current: r.CurrentEpoch}}
		return r
	}
	b := s.applyBeat(slot, c.Seq)
	r := s.unchangedResult(b.Code)
	if b.Code == StaleSequence || b.Code == Jump {
		r.CurrentSeq = b.Current
	}
	r.RemainingMS = int64(b.RemainingMS)
	r.Beats = []BeatResult{b}
	return r
}

// applyPatch changes some fields of a live lease. That is one event, or none if nothing
// changes.
func (s *State) applyPatch(c *Patch) Result {
	slot, alive := s.findID(c.NS, c.ID)
	if !alive || s.leases.at(slot).epoch != c.Epoch {
		return s.deadEpochResult(c.NS, c.ID, c.Epoch)
	}
	before := s.leaseCopy(slot)
	after := c.patched(before)
	if sameLease(&before, &after) {
		return s.presentLease(OK, slot)
	}
	s.nextRevision()
	s.rewriteLease(slot, &after)
	l := new(s.leaseCopy(slot))
	kind := EventUpdated
	if !before.drains() && l.drains() {
		kind = EventDraining
	}
	s.emitEvent(kind, &before, l, nil)
	return Result{Revision: s.revision, Lease: l, RemainingMS: s.timer.remaining(slot)}
}

// patched returns l with the changes of c. A held lease stays held, and gets the state of c
// when it is renewed. Holders may set the states Alive and Draining only.
func (c *Patch) patched(l Lease) Lease {
	if c.State != nil && (*c.State == Alive || *c.State == Draining) {
		if l.State == Held {
			l.Resumes = *c.State
		} else {
			l.State = *c.State
		}
	}
	if c.Address != nil {
		l.Spec.Address = *c.Address
	}
	if c.Port != nil {
		l.Spec.Port = *c.Port
	}
	if c.Tags != nil {
		l.Spec.Tags = *c.Tags
	}
	if c.Meta != nil {
		l.Spec.Meta = *c.Meta
	}
	return l
}

func sameLease(a, b *Lease) bool {
	return a.State == b.State && a.Resumes == b.Resumes && a.Spec.equal(&b.Spec)
}

func (s *Spec) equal(o *Spec) bool {
	return s.Service == o.Service && s.Address == o.Address && s.Port == o.Port &&
		slices.Equal(s.Tags, o.Tags) && slices.Equal(s.Meta, o.Meta)
}

// rewriteLease replaces the lease in a slot by a changed one, in every index, too.
func (s *State) rewriteLease(slot uint32, to *Lease) {
	l := s.leases.at(slot)
	s.sum -= s.digestLease(l)
	s.postings.removeLease(slot)
	s.groups.moveLease(l.group, l.state, to.State)
	l.packed = pack(to.ID, l.packed.origin(), &to.Spec)
	l.setState(to.State, to.Resumes)
	l.port, l.revision = to.Spec.Port, s.revision
	s.postings.addLease(slot)
	s.sum += s.digestLease(l)
	s.markLeaseChanged(slot)
}
