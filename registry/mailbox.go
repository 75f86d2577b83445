package registry

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/slotset"
)

// mailbox is a mailbox in memory. An empty one is kept for some time, so that no offset is
// given twice.
type mailbox struct {
	Identity
	name      uint64 // hash of the identity
	number    uint64 // the revision at which it was opened; part of the keys of its records
	local     uint32 // its index in mailroom.boxes
	last      uint64 // the last offset given
	revision  uint64 // of the last change
	forgotten Gap    // range of all expired messages whose tombstones were forgotten; To 0: none

	pending   sequence
	nacked    sequence // the pending messages that were nacked
	dead      sequence
	lost      sequence // expired messages whose tombstones are kept
	bytes     uint64   // size of the bodies of pending messages
	deadBytes uint64   // size of the bodies of dead letters

	tombstones     int
	oldest, newest uint32 // ends of the queue of tombstones (slot + 1), by the revision and offset at which they ended

	place uint32 // position in mailroom.aging or mailroom.idle
	rung  uint64 // index of the last entry whose Outcome.Mail names it
	marks mark

	occupied bool // it has pending messages or dead letters

	behind bool   // it awaits State.catchUp
	turn   uint32 // position in mailroom.behind
	copies uint32 // pending messages and dead letters that are copies
	stale  uint64 // copies up to this offset were for a lease that has ended; 0 unless behind
}

// The limits of mailboxes until a Serve sets others.
var defaultMail = MailLimits{
	Messages: 10_000, Bytes: 16 << 20, TotalBytes: 4 << 30, MaxAttempts: 5,
	Tombstones: 10_000, TombstoneMS: 24 * 60 * 60 * 1000,
	Dead: 1000, DeadMS: 7 * 24 * 60 * 60 * 1000, Idle: 100_000,
}

// withDefaults returns l with the defaults in place.
func (l MailLimits) withDefaults() MailLimits {
	l.Messages = cmp.Or(l.Messages, defaultMail.Messages)
	l.Bytes = cmp.Or(l.Bytes, defaultMail.Bytes)
	l.TotalBytes = cmp.Or(l.TotalBytes, defaultMail.TotalBytes)
	l.MaxAttempts = cmp.Or(l.MaxAttempts, defaultMail.MaxAttempts)
	l.Tombstones = cmp.Or(l.Tombstones, defaultMail.Tombstones)
	l.TombstoneMS = cmp.Or(l.TombstoneMS, defaultMail.TombstoneMS)
	l.Dead = cmp.Or(l.Dead, defaultMail.Dead)
	l.DeadMS = cmp.Or(l.DeadMS, defaultMail.DeadMS)
	l.Idle = cmp.Or(l.Idle, defaultMail.Idle)
	return l
}

// admit reports whether the limits of one mailbox, which may be nil, allow one more message.
func (l MailLimits) admit(b *mailbox, size uint64) bool {
	return size <= l.Bytes && (b == nil || len(b.pending) < int(l.Messages) && b.bytes+size <= l.Bytes)
}

// openMailbox creates the mailbox of an id, with the current revision as its number.
func (s *State) openMailbox(ns, id string) *mailbox {
	b := &mailbox{Identity: Identity{ns, id}, number: s.core.Revision, last: s.mail.floor, revision: s.core.Revision}
	b.name = b.hash()
	b.forgotten = s.takeGap(b.name)
	s.mail.assignNumber(b)
	s.mail.names[b.Identity] = b.local
	s.linkLease(b)
	s.core.Sum += b.digest()
	s.image.mail.mailboxChanged(b)
	return b
}

// linkLease stores the number of a mailbox in the live lease of its id.
func (s *State) linkLease(b *mailbox) {
	if slot, alive := s.findID(b.NS, b.ID); alive && !(planted && s.core.Faults.MailboxUnknown) {
		s.leases.at(slot).box = b.local + 1
	}
}

// mailboxNumber returns the value of lease.box for an id.
func (r *mailroom) mailboxNumber(ns, id string) uint32 {
	if b := r.mailbox(ns, id); b != nil {
		return b.local + 1
	}
	return 0
}

// pendingCount returns the number of pending messages for the holder of a lease.
func (s *State) pendingCount(l *lease) uint32 {
	if l.box == 0 {
		return 0
	}
	return uint32(len(s.mail.boxes[l.box-1].pending))
}

// hash returns the hash of an identity that the digest uses. It is the same on every node.
func (i Identity) hash() uint64 { return digest.MixString(digest.MixString(0, i.NS), i.ID) }

// isEmpty tells whether the mailbox has neither messages nor tombstones, and awaits none.
func (b *mailbox) isEmpty() bool {
	return len(b.pending) == 0 && len(b.dead) == 0 && b.tombstones == 0 && !b.behind
}

// changeMailbox changes fields of a mailbox by f, and updates the digest and the durable
// image.
func (s *State) changeMailbox(b *mailbox, f func(*mailbox)) {
	s.core.Sum -= b.digest()
	f(b)
	s.core.Sum += b.digest()
	s.image.mail.mailboxChanged(b)
}

// markMailboxChanged notes that a mailbox changed with the current revision.
func (s *State) markMailboxChanged(b *mailbox) {
	s.changeMailbox(b, func(b *mailbox) { b.revision = s.core.Revision })
}

// closeMailbox forgets an idle mailbox. A later mailbox of the id begins above all its
// offsets.
func (s *State) closeMailbox(b *mailbox) {
	s.mail.idle.Remove(b.local)
	if slot, alive := s.findID(b.NS, b.ID); alive {
		s.leases.at(slot).box = 0
	}
	s.raiseFloor(b.last)
	s.keepGap(b)
	s.core.Sum -= b.digest()
	s.image.mail.mailboxChanged(b)
	delete(s.mail.names, b.Identity)
	s.mail.boxes[b.local] = nil
	s.mail.unused = append(s.mail.unused, b.local)
}

// raiseFloor ensures that mailboxes that are opened later give only offsets above last.
func (s *State) raiseFloor(last uint64) {
	if last <= s.mail.floor || planted && s.core.Faults.FloorForgotten {
		return
	}
	s.core.Sum -= digestFloor(s.mail.floor)
	s.mail.floor = last
	s.core.Sum += digestFloor(last)
	s.image.mail.floor = true
}

// mailroom has all mailboxes and messages. Each mailbox has a local number, which is its
// index in boxes. It differs between nodes and is no part of the replicated state.
type mailroom struct {
	messages
	sharing
	senders   senderTable
	ids       slotset.Table // messages by mailbox and id
	deadlines slotset.Heap  // pending messages and dead letters, by until
	boxes     []*mailbox
	unused    []uint32 // free local numbers
	names     map[Identity]uint32
	aging     slotset.Heap      // mailboxes with tombstones, by the end of the oldest one
	idle      slotset.Heap      // empty mailboxes, by their last change
	behind    slotset.Heap      // mailboxes that await State.catchUp, by number
	first     map[uint32]uint64 // the first offsets of requeued messages
	floor     uint64            // the highest offset of all forgotten mailboxes; new ones begin above it
	gaps      forgottenGaps
	bodies    uint64            // size of the bodies of pending messages and dead letters
	used      map[string]uint64 // what each namespace with mail uses of Quotas.MailBytes
	occupied  int               // mailboxes with pending messages or dead letters
	dead      int               // dead letters of all mailboxes
	seed      uint64            // so that nobody can choose ids that collide
}

// What a message, and a mailbox with messages, counts for MailLimits.TotalBytes in addition
// to bodies. It is about the memory that they take.
const (
	messageOverhead = 128
	mailboxOverhead = 384
)

// tombstoneShare is the part of MailLimits.TotalBytes that the tombstones of all
// mailboxes may take in memory: an eighth. Beyond that the oldest are forgotten
// before their time.
const tombstoneShare = 8

// tombstones returns the number of tombstones in all mailboxes. These are the messages that
// are neither pending nor dead letters.
func (r *mailroom) tombstones() int { return r.live - r.deadlines.Len() }

// weight returns the bytes that MailLimits.TotalBytes limits.
func (r *mailroom) weight(rules uint32) uint64 {
	if rules == 0 {
		return r.bodies + uint64(r.live)*messageOverhead
	}
	return r.bodies + uint64(r.deadlines.Len())*messageOverhead + uint64(r.occupied)*mailboxOverhead
}

// tombstoneWeight returns about how much memory tombstones take, with the mailboxes that have
// nothing else.
func (r *mailroom) tombstoneWeight() uint64 {
	kept := len(r.names) - r.idle.Len() - r.occupied
	return uint64(r.tombstones())*messageOverhead + uint64(kept)*mailboxOverhead
}

// recordOccupied updates whether a mailbox has pending messages or dead letters. Call it
// after each change of these.
func (r *mailroom) recordOccupied(b *mailbox) {
	if occupied := len(b.pending)+len(b.dead) > 0; occupied != b.occupied {
		b.occupied = occupied
		if occupied {
			r.occupied++
		} else {
			r.occupied--
		}
	}
}

func (r *mailroom) init() {
	r.names, r.first = make(map[Identity]uint32), make(map[uint32]uint64)
	r.used = make(map[string]uint64)
	r.gaps.init()
	r.sharing.init()
	r.senders.init(&r.messages)
	r.seed = maphash.String(maphash.MakeSeed(), "")
	r.ids.Hash = func(slot uint32) uint64 { return r.hash(r.at(slot).box, r.at(slot).id) }
	r.deadlines = slotset.NewHeap(r.expiresSooner, func(slot uint32) *uint32 { return &r.at(slot).place })
	byNumber := func(n uint32) *uint32 { return &r.boxes[n].place }
	r.aging = slotset.NewHeap(r.hasOlderTombstone, byNumber)
	r.idle = slotset.NewHeap(func(a, b uint32) bool { return r.boxes[a].revision < r.boxes[b].revision }, byNumber)
	r.behind = slotset.NewHeap(
		func(a, b uint32) bool { return r.boxes[a].number < r.boxes[b].number },
		func(n uint32) *uint32 { return &r.boxes[n].turn },
	)
}

func (r *mailroom) hash(box uint32, id MessageID) uint64 {
	h := digest.Mix(r.seed, uint64(box))
	return digest.Mix(digest.Mix(h, binary.LittleEndian.Uint64(id[:])), binary.LittleEndian.Uint64(id[8:]))
}

// byUntil orders pending messages and dead letters by when they expire.
func (r *mailroom) byUntil(a, b uint32) int {
	x, y := r.at(a), r.at(b)
	if x.until != y.until {
		return cmp.Compare(x.until, y.until)
	}
	return cmp.Or(cmp.Compare(r.boxes[x.box].number, r.boxes[y.box].number), cmp.Compare(x.offset, y.offset))
}

func (r *mailroom) expiresSooner(a, b uint32) bool { return r.byUntil(a, b) < 0 }

// hasOlderTombstone orders mailboxes by the revision at which their oldest tombstone ended. No two
// mailboxes have the same.
func (r *mailroom) hasOlderTombstone(a, b uint32) bool {
	return r.at(r.boxes[a].oldest-1).due < r.at(r.boxes[b].oldest-1).due
}

// mailbox returns the mailbox of an id, or nil.
func (r *mailroom) mailbox(ns, id string) *mailbox {
	if n, ok := r.names[Identity{ns, id}]; ok {
		return r.boxes[n]
	}
	return nil
}

// find returns the slot of a message or its tombstone.
func (r *mailroom) find(b *mailbox, id MessageID) (uint32, bool) {
	return r.ids.Find(r.hash(b.local, id), func(slot uint32) bool {
		m := r.at(slot)
		return m.id == id && m.box == b.local
	})
}

// knows reports whether a mailbox, which may be nil, has a message or its tombstone.
func (r *mailroom) knows(b *mailbox, id MessageID) (known bool) {
	if b != nil {
		_, known = r.find(b, id)
	}
	return known
}

// firstOffset returns the first offset of a message, which is part of the keys of its records.
func (r *mailroom) firstOffset(slot uint32) uint64 {
	if m := r.at(slot); m.marks&moved == 0 {
		return m.offset
	}
	return r.first[slot]
}

// bodyKey returns the key of the records of a message.
func (r *mailroom) bodyKey(slot uint32) BodyKey {
	return newBodyKey(r.boxes[r.at(slot).box].number, r.firstOffset(slot))
}

func newBodyKey(number, offset uint64) (k BodyKey) {
	binary.BigEndian.PutUint64(k[:8], number)
	binary.BigEndian.PutUint64(k[8:], offset)
	return k
}

// assignNumber puts a mailbox into boxes and gives it a local number.
func (r *mailroom) assignNumber(b *mailbox) {
	if n := len(r.unused); n > 0 {
		b.local = r.unused[n-1]
		r.unused = r.unused[:n-1]
		r.boxes[b.local] = b
		return
	}
	b.local = uint32(len(r.boxes))
	r.boxes = append(r.boxes, b)
}

// messageCopy returns a copy of a message for readers.
func (r *mailroom) messageCopy(slot uint32) Message {
	m := r.at(slot)
	v := Message{ID: m.id, Offset: m.offset, State: m.state, Attempts: m.attempts, Size: m.size, Key: r.bodyKey(slot)}
	if m.marks&copied != 0 {
		v.Key, v.copyKey = r.sources[slot], v.Key
	}
	return v
}

// digest hashes a message without its body and the reason of its last nack.
func (r *mailroom) digest(slot uint32) uint64 {
	m := r.at(slot)
	h := digest.Mix(binary.LittleEndian.Uint64(m.id[:]), binary.LittleEndian.Uint64(m.id[8:]))
	h = digest.Mix(h, r.boxes[m.box].number)
	h = digest.Mix(digest.Mix(h, m.offset), r.firstOffset(slot))
	h = r.digestSender(r.digestSharing(digest.Mix(digest.Mix(h, m.until), m.due), slot), slot)
	return digest.Mix(digest.Mix(h, uint64(m.ttl)<<32|uint64(m.size)), uint64(m.attempts)<<8|uint64(m.state))
}

// digest hashes the fields of a mailbox itself, without its messages.
func (b *mailbox) digest() uint64 {
	h := digest.Mix(b.name, b.number)
	h = digest.Mix(digest.Mix(h, b.last), b.revision)
	if b.behind {
		h = digest.Mix(h, b.stale)
	}
	return digest.Mix(digest.Mix(h, b.forgotten.From), b.forgotten.To)
}

func digestFloor(floor uint64) uint64 {
	if floor == 0 {
		return 0
	}
	return digest.Mix(floor, digest.SeedA)
}

// sumDigests computes the sum of the digests of all mailboxes, messages and gaps.
func (r *mailroom) sumDigests() uint64 {
	sum := digestFloor(r.floor)
	r.each(func(slot uint32, _ *message) { sum += r.digest(slot) })
	for _, b := range r.boxes {
		if b != nil {
			sum += b.digest()
		}
	}
	for _, n := range r.gaps.names {
		sum += r.gaps.list[n].digest()
	}
	return sum
}
