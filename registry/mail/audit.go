package mail

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/slotset"
)

// The tests of several packages use this file, so it is no export_test.go. It declares functions
// instead of methods, so that the linker leaves them out of binaries.

// Audit recounts everything that a store keeps up to date, and returns an error if an invariant is
// broken.
func Audit(s *Store) error {
	return errors.Join(auditMessages(s), auditSharing(s), auditSenders(s), auditTroubles(s))
}

// AuditRecords calls check with every pending message and dead letter, stale copies included, and with
// whether its last nack had a reason. It returns the errors of check.
func AuditRecords(r *Reader, check func(m Message, hasReason bool) error) (err error) {
	r.each(func(slot uint32, m *message) {
		if m.state == MessagePending || m.state == MessageDead {
			err = errors.Join(err, check(r.describe(slot), m.marks&reasoned != 0))
		}
	})
	return err
}

// MoveAll gives every message another slot, as a shrinking slab may at the end of any entry.
func MoveAll(s *Store) {
	for _, b := range s.boxes {
		if b != nil {
			s.moveMessages(b, func(uint32) bool { return true })
		}
	}
}

// auditMessages checks the invariants of mailboxes and messages.
func auditMessages(s *Store) error {
	r := &s.mailroom
	var bytes uint64
	var ids int
	used := make(map[string]uint64)
	r.each(func(slot uint32, m *message) {
		ids++
		if m.state == MessagePending || m.state == MessageDead {
			bytes += uint64(m.size)
			used[r.boxes[m.box].NS] += uint64(m.size) + messageOverhead
		}
	})

	if bytes != r.bodies || ids != r.live {
		return fmt.Errorf("%d messages of %d bytes, counted %d of %d", ids, bytes, r.live, r.bodies)
	}
	if !maps.Equal(used, r.used) {
		return fmt.Errorf("the mail of namespaces is %v, counted %v", used, r.used)
	}

	var occupied, listed, pending, dead int
	for n, b := range r.boxes {
		if b == nil {
			continue
		}
		if err := auditMailbox(s, b, uint32(n)); err != nil {
			return fmt.Errorf("mailbox %v: %w", b.Identity, err)
		}

		if len(b.pending)+len(b.dead) > 0 {
			occupied++
		}
		listed += len(b.pending) + len(b.dead) + b.tombstones
		pending += len(b.pending)
		dead += len(b.dead)
	}

	if t := s.Totals(); t.Pending != pending || t.Dead != dead {
		return fmt.Errorf("totals %+v, a recount gives %d pending and %d dead", t, pending, dead)
	}
	if listed != ids {
		return fmt.Errorf("%d messages are listed, %d are there", listed, ids)
	}
	if occupied != r.occupied {
		return fmt.Errorf("%d mailboxes have messages, counted %d", occupied, r.occupied)
	}

	for _, a := range []*slotset.Heap{&r.deadlines, &r.aging, &r.idle, &r.gaps.oldest} {
		if err := a.Audit(); err != nil {
			return err
		}
	}
	return nil
}

// auditMailbox checks the counts and lists of the mailbox with the local number n.
func auditMailbox(s *Store, b *mailbox, n uint32) error {
	r := &s.mailroom
	if b.local != n || r.names[b.Identity] != n {
		return fmt.Errorf("is number %d, at %d", b.local, n)
	}
	if slot, alive := s.leases.Find(b.NS, b.ID); alive && s.mailboxOf(slot) != b {
		return fmt.Errorf("its lease knows mailbox %d - 1", *s.leases.Link(slot))
	}
	if b.bytes != r.bodyBytes(b.pending) || b.deadBytes != r.bodyBytes(b.dead) {
		return fmt.Errorf("%d and %d bytes, counted %d and %d", r.bodyBytes(b.pending), r.bodyBytes(b.dead), b.bytes, b.deadBytes)
	}

	barriers := slices.DeleteFunc(slices.Clone(b.pending), func(slot uint32) bool { return !r.at(slot).isBarrier() })
	if !slices.Equal(barriers, b.barriers) {
		return fmt.Errorf("barriers %v, listed %v", barriers, b.barriers)
	}

	var tombs, lost int
	for at := b.oldest; at != 0; at = r.at(at - 1).place {
		tombs++
		if r.at(at-1).state == MessageExpired {
			lost++
		}
		if next := r.at(at - 1).place; next == 0 && at != b.newest {
			return fmt.Errorf("the newest tombstone is %d, not %d", at, b.newest)
		}
	}

	nacked := slices.DeleteFunc(slices.Clone(b.pending), func(slot uint32) bool { return r.at(slot).attempts == 0 })
	if !slices.Equal(nacked, b.nacked) || tombs != b.tombstones || lost != len(b.lost) {
		return fmt.Errorf("nacked %v, listed %v; %d tombstones, %d expired, counted %d, %d", nacked, b.nacked, tombs, lost, b.tombstones, len(b.lost))
	}

	for _, q := range []sequence{b.pending, b.dead, b.lost} {
		for i := 1; i < len(q); i++ {
			if r.at(q[i-1]).offset >= r.at(q[i]).offset {
				return fmt.Errorf("offsets out of order in %v", q)
			}
		}
	}
	return nil
}

// auditSharing recounts the references to shared bodies and the mailboxes that are behind.
func auditSharing(s *Store) error {
	r := &s.mailroom
	shares := make(map[BodyKey]share)
	waiting := make(map[string]int)
	copies := make(map[uint32]uint32)
	bound := make(map[uint32]bool) // the mailbox has a copy that ends with its lease
	var receipts, behind int

	r.each(func(slot uint32, m *message) {
		h := shares[r.contentKey(slot)]
		switch {
		case m.marks&copied != 0:
			copies[m.box]++
			isLost := r.isForService(slot) && m.offset <= r.boxes[m.box].heldUpTo // its owner's mailbox may be forgotten
			bound[m.box] = bound[m.box] || !r.outlivesLease(slot) && !isLost
		case m.marks&original == 0:
			return
		case m.state != MessagePending:
			receipts++
			return
		default:
			receipts++
			waiting[r.boxes[m.box].NS]++
			h.original = slot + 1
		}
		h.refs++
		shares[r.contentKey(slot)] = h
	})
	if !maps.Equal(shares, r.shares) || !maps.Equal(waiting, r.waiting) || receipts != len(r.receipts) {
		return fmt.Errorf("shares %v, waiting %v, %d originals; counted %+v", shares, waiting, receipts, r.sharing)
	}

	for _, b := range r.boxes {
		if b == nil {
			continue
		}

		_, alive := s.leases.Find(b.NS, b.ID)
		isOrphaned := bound[b.local] && !alive && !b.behind
		if b.copies != copies[b.local] || isOrphaned || b.isEmpty() != r.idle.Has(b.local) {
			return fmt.Errorf("mailbox with %d copies and a lease (%v): %+v", copies[b.local], alive, b)
		}
		if b.behind {
			behind++
		}
	}

	if behind != r.behind.Len() {
		return fmt.Errorf("%d mailboxes are behind, %d are queued", behind, r.behind.Len())
	}
	return r.behind.Audit()
}

// auditTroubles recounts the retained messages and the mailboxes with unread mail.
func auditTroubles(s *Store) (err error) {
	all, withUnread := 0, 0
	s.each(func(slot uint32, m *message) {
		if _, timed := s.failedAt[slot]; timed != (m.marks&retained != 0) || !m.isWellFormed() {
			err = fmt.Errorf("message %+v has a time of failure: %v", m, timed)
		}
		if m.marks&retained != 0 {
			all++
		}
	})

	for _, b := range s.boxes {
		if b == nil {
			continue
		}
		if b.unread != nil {
			withUnread++
		}

		dead := slices.DeleteFunc(slices.Clone(b.dead), func(slot uint32) bool { return s.at(slot).marks&retained == 0 })
		if len(dead) != int(b.retainedDead) || s.bodyBytes(dead) != b.retainedBytes {
			return fmt.Errorf("mailbox %+v has the retained dead letters %v", b, dead)
		}
	}

	if all != len(s.failedAt) || withUnread != s.withUnread {
		return fmt.Errorf("%d retained messages and %d mailboxes with unread mail, counted %d and %d", all, withUnread, len(s.failedAt), s.withUnread)
	}
	return err
}

// auditSenders recounts the accounts.
func auditSenders(s *Store) error {
	r := &s.mailroom
	type sums struct {
		messages, copies, queued int
		bytes, kept              uint64
	}

	want, got := make(map[core.Identity]sums), make(map[core.Identity]sums)
	r.each(func(slot uint32, m *message) {
		if m.state > MessageDead {
			return
		}

		a := r.senders.of(slot)
		name := core.Identity{NS: r.boxes[m.box].NS, ID: a.sender}
		v := want[name]
		v.messages++
		v.bytes += m.charge()
		if m.isDroppable() {
			v.copies++
		} else {
			v.kept += m.charge()
		}
		if m.marks&attributed != 0 {
			v.queued++
		}
		want[name] = v
	})

	var total uint64
	for name, a := range r.senders.byName {
		got[name] = sums{messages: a.messages, copies: a.copies, queued: a.queue.Len(), bytes: a.bytes, kept: a.kept}
		total += a.bytes
		if err := a.queue.Audit(); err != nil {
			return err
		}
	}

	if !maps.Equal(got, want) || len(r.senders.accounts)-len(r.senders.unused) != len(want) {
		return fmt.Errorf("the accounts are %v, a recount gives %v", got, want)
	}
	if weight := r.weight(); total < weight {
		return fmt.Errorf("%d bytes are charged, but the mail takes %d", total, weight)
	}
	return nil
}
