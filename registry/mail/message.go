package mail

import (
	"slices"
	"sort"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/slotset"
)

// MessageID is the UUID of a message, unique within its mailbox.
type MessageID [16]byte

// MessageState is the state of a message.
type MessageState uint8

// The states of a message. Acked and expired messages are tombstones: their bodies are gone.
const (
	MessagePending MessageState = iota + 1
	MessageDead                 // a dead letter
	MessageAcked
	MessageExpired
)

var messageStateNames = [...]string{"", "pending", "dead", "acked", "expired"}

// String returns the name of the state, such as "pending".
func (s MessageState) String() string { return core.NameOf(messageStateNames[:], s) }

// message is a message in memory. It has 64 bytes and no pointer, so that a million messages
// cost the garbage collector nothing. Its body is in the persisted state only. Times are
// cluster times, in milliseconds.
type message struct {
	id       MessageID
	offset   uint64 // 0: the slot is free
	until    uint64 // when it expires; of a tombstone, when its message ended
	due      uint64 // when a nacked message may be read again, 0 once it was; of a tombstone, the revision at which it ended
	ttl      uint32 // milliseconds, for a requeue
	box      uint32 // local number of its mailbox
	size     uint32 // bytes of the body
	place    uint32 // position in mailroom.deadlines; of a tombstone or a free slot, the next one + 1
	attempts uint32 // nacks
	state    MessageState
	marks    mark
}

// mark is a set of flags of a message. A mailbox has the first two.
type mark uint16

const (
	dirty      mark = 1 << iota // it changed since the last Flush
	stored                      // the persisted state has a record of it
	moved                       // it was requeued: the keys of its records have its first offset
	reasoned                    // its last nack had a reason
	copied                      // it is a pending or dead copy of an original, whose body it shares
	original                    // a Deliver made it, in the mailbox of an owner or a service
	attributed                  // it is pending or a dead letter, and has a sender
	strict                      // while it is pending, readers see no later message

	// Only pending messages and dead letters have these; see programs.go.
	personal // it was sent to a person's id or to a room
	retained // it is for a program, and has failed or expired behind a failure
	blocking // it has failed, and readers see no later message
)

// sequence is a list of messages of one mailbox, sorted by offset. Removing a message moves
// the later ones, which take four bytes each.
type sequence []uint32

// indexAfter returns the index of the first message in q with a greater offset.
func (r *mailroom) indexAfter(q sequence, offset uint64) int {
	return sort.Search(len(q), func(i int) bool { return r.at(q[i]).offset > offset })
}

// insertInto inserts a message into q by its offset.
func (r *mailroom) insertInto(q *sequence, slot uint32) {
	*q = slices.Insert(*q, r.indexAfter(*q, r.at(slot).offset), slot)
}

// removeFrom removes messages from q. All must be in q, and in the same order.
func (r *mailroom) removeFrom(q *sequence, slots ...uint32) {
	if len(slots) == 0 {
		return
	}

	list := *q
	to := r.indexAfter(list, r.at(slots[0]).offset-1)
	for from := to; from < len(list); from++ {
		if len(slots) == 0 {
			to += copy(list[to:], list[from:])
			break
		}
		if list[from] == slots[0] {
			slots = slots[1:]
			continue
		}
		list[to] = list[from]
		to++
	}
	*q = slotset.Fitted(list[:to])
}
