package mail

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/slotset"
)

// mailroom has all mailboxes and messages in memory, and their indexes. Its methods leave the digest
// and the persisted state to the Store. Each mailbox has a local number, which is its index in boxes.
// It differs between nodes and is not part of the replicated state.
type mailroom struct {
	messages
	sharing
	senders   senderTable
	shrinker  shrinker
	ids       slotset.Table // messages by mailbox and id
	deadlines slotset.Heap  // pending messages and dead letters, by until
	boxes     []*mailbox
	unused    []uint32 // free local numbers
	names     map[core.Identity]uint32
	aging     slotset.Heap      // mailboxes with tombstones, by the end of the oldest one
	idle      slotset.Heap      // empty mailboxes, by their last change
	behind    slotset.Heap      // mailboxes that await Store.catchUp, by number
	first     map[uint32]uint64 // the first offsets of requeued messages
	failedAt  map[uint32]uint64 // of retained messages: the cluster time of the first nack, or of a dead letter's death
	floor     uint64            // the highest offset of all forgotten mailboxes; new ones begin above it
	gaps      forgottenGaps
	bodies    uint64            // size of the bodies of pending messages and dead letters
	used      map[string]uint64 // what each namespace with mail uses of Quotas.MailQuota
	occupied  int               // mailboxes with pending messages or dead letters
	dead      int               // dead letters of all mailboxes
	seed      uint64            // so that nobody can choose ids that collide

	withUnread int    // mailboxes that have mailbox.unread
	expired    uint64 // see Totals.Expired
}

func (r *mailroom) init() {
	r.names = make(map[core.Identity]uint32)
	r.first = make(map[uint32]uint64)
	r.failedAt = make(map[uint32]uint64)
	r.used = make(map[string]uint64)

	r.messages.init()
	r.initShrinker()
	r.gaps.init()
	r.sharing.init()
	r.senders.init(&r.messages)

	r.seed = maphash.String(maphash.MakeSeed(), "")
	r.ids.Hash = func(slot uint32) uint64 { return r.hash(r.at(slot).box, r.at(slot).id) }
	r.deadlines = slotset.NewHeap(r.expiresSooner, func(slot uint32) *uint32 { return &r.at(slot).place })

	// No mailbox is both aging and idle, so these two heaps share its field.
	place := func(n uint32) *uint32 { return &r.boxes[n].place }
	r.aging = slotset.NewHeap(r.hasOlderTombstone, place)
	r.idle = slotset.NewHeap(func(a, b uint32) bool { return r.boxes[a].revision < r.boxes[b].revision }, place)
	r.behind = slotset.NewHeap(
		func(a, b uint32) bool { return r.boxes[a].number < r.boxes[b].number },
		func(n uint32) *uint32 { return &r.boxes[n].turn },
	)
}

// recordOccupied updates whether a mailbox has pending messages or dead letters. Call it
// after each change of these.
func (r *mailroom) recordOccupied(b *mailbox) {
	occupied := len(b.pending)+len(b.dead) > 0
	if occupied == b.occupied {
		return
	}

	b.occupied = occupied
	if occupied {
		r.occupied++
	} else {
		r.occupied--
	}
}

// hash returns the hash of a message in mailroom.ids. box is the local number of its mailbox.
func (r *mailroom) hash(box uint32, id MessageID) uint64 {
	h := digest.Mix(r.seed, uint64(box))
	h = digest.Mix(h, binary.LittleEndian.Uint64(id[:]))
	return digest.Mix(h, binary.LittleEndian.Uint64(id[8:]))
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
	if n, ok := r.names[core.Identity{NS: ns, ID: id}]; ok {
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
