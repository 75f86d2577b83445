package mail

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// changes lists the changes of mailboxes and messages that the persisted state lacks.
type changes struct {
	mailboxes map[core.Identity]bool // mailboxes that changed; true: the persisted state has a record
	messages  []uint32               // slots of messages that changed; a slot may be free, reused or gone since
	bodies    map[BodyKey][]byte
	reasons   map[BodyKey][]byte // nil: the reason was deleted
	gone      []lostRecord
	floor     bool            // the floor changed
	gaps      map[uint64]bool // names of mailboxes whose forgottenGap changed
	bytes     int
}

// deletion names a record of a message that the persisted state has and must delete.
type lostRecord struct {
	kind record.Kind
	key  BodyKey
}

func newChanges() changes {
	return changes{
		mailboxes: make(map[core.Identity]bool),
		bodies:    make(map[BodyKey][]byte),
		reasons:   make(map[BodyKey][]byte),
	}
}

func (c *changes) mailboxChanged(b *mailbox) {
	if b.marks&dirty != 0 {
		return
	}
	b.marks |= dirty
	if _, known := c.mailboxes[b.Identity]; !known {
		c.mailboxes[b.Identity] = b.marks&stored != 0
		c.bytes += len(b.NS) + len(b.ID) + record.Overhead
	}
}

func (c *changes) messageChanged(slot uint32, m *message) {
	if m.marks&dirty == 0 {
		m.marks |= dirty
		c.messages = append(c.messages, slot)
		c.bytes += record.Overhead
	}
}

func (c *changes) gapChanged(name uint64) {
	if c.gaps == nil {
		c.gaps = make(map[uint64]bool)
	}
	if !c.gaps[name] {
		c.gaps[name] = true
		c.bytes += record.Overhead
	}
}

// keepBody keeps a new body in memory until the next Flush.
func (c *changes) keepBody(key BodyKey, value []byte) {
	c.bodies[key] = value
	c.bytes += len(value) + record.Overhead
}

// dropBody deletes the body of a message that ended. If the body has not been flushed yet, it
// never reaches the disk.
func (c *changes) dropBody(key BodyKey, flushed bool) {
	if value, ok := c.bodies[key]; ok {
		delete(c.bodies, key)
		c.bytes -= len(value) + record.Overhead
	} else if flushed {
		c.noteLost(record.KindBody, key)
	}
}

// messageLost notes that a message was forgotten, and its record has to be deleted.
func (c *changes) messageLost(key BodyKey, m *message) {
	if m.marks&stored != 0 {
		c.noteLost(record.KindMessage, key)
	}
}

func (c *changes) noteLost(kind record.Kind, key BodyKey) {
	c.gone = append(c.gone, lostRecord{kind: kind, key: key})
	c.bytes += record.Overhead
}

// setReason replaces the reason of the last nack; nil deletes it.
func (c *changes) setReason(key BodyKey, value []byte, m *message) {
	if old, ok := c.reasons[key]; ok {
		c.bytes -= len(old) + record.Overhead
		delete(c.reasons, key)
	}
	if value != nil || m.marks&stored != 0 {
		c.reasons[key] = value
		c.bytes += len(value) + record.Overhead
	}
}

// keepReason keeps the reason of a nack. An empty one deletes the previous reason.
func (s *Store) keepReason(slot uint32, reason string) {
	if reason == "" {
		s.forgetReason(slot)
		return
	}

	m := s.at(slot)
	s.unflushed.setReason(s.bodyKey(slot), append([]byte{record.Version}, reason...), m)
	m.marks |= reasoned
}

func (s *Store) forgetReason(slot uint32) {
	if m := s.at(slot); m.marks&reasoned != 0 {
		s.unflushed.setReason(s.bodyKey(slot), nil, m)
		m.marks &^= reasoned
	}
}

// Flush writes the mailboxes and messages that changed.
func (s *Store) Flush(w *record.Writer) {
	c := &s.unflushed
	for name, wasStored := range c.mailboxes {
		s.putMailbox(w, name, wasStored)
	}
	for _, slot := range c.messages {
		if int(slot) < s.slots() { // the slab may have shrunk
			s.putMessage(w, slot)
		}
	}

	for key, value := range c.reasons {
		w.Put(record.KindReason, key[:], value)
	}
	for _, r := range c.gone {
		w.Put(r.kind, keepKey(w, r.key), nil)
	}

	for name := range c.gaps {
		if g := s.gaps.find(name); g.To != 0 {
			w.Put(record.KindMeta, encodeGapKey(name), g.appendRecord(nil))
		} else {
			w.Put(record.KindMeta, encodeGapKey(name), nil)
		}
	}
	if c.floor {
		w.Put(record.KindMeta, []byte(floorKey), s.appendFloor(nil))
	}

	s.unflushed = newChanges()
}

// keepKey copies a key into the memory of the writer.
func keepKey(w *record.Writer, key BodyKey) []byte {
	return w.Keep(append(w.Buffer(), key[:]...))
}

// putMailbox writes a mailbox that changed, or deletes the record of one that was forgotten.
func (s *Store) putMailbox(w *record.Writer, name core.Identity, wasStored bool) {
	b := s.mailbox(name.NS, name.ID)
	if b == nil {
		if wasStored {
			w.Put(record.KindMailbox, appendMailboxKey(nil, name), nil)
		}
		return
	}

	b.marks = stored
	w.Put(record.KindMailbox, appendMailboxKey(nil, name), b.appendRecord(nil))
}

// putMessage writes a message that changed, and its body if it is new.
func (s *Store) putMessage(w *record.Writer, slot uint32) {
	m := s.at(slot)
	if m.offset == 0 || m.marks&dirty == 0 {
		return
	}

	m.marks = m.marks&^dirty | stored
	key := keepKey(w, s.bodyKey(slot))
	value := w.Keep(s.appendRecord(w.Buffer(), slot))
	w.Put(record.KindMessage, key, value)

	content := s.contentKey(slot)
	if body, ok := s.unflushed.bodies[content]; ok {
		w.Put(record.KindBody, keepKey(w, content), body)
		delete(s.unflushed.bodies, content) // other messages may share it
	}
}

// Unflushed returns the record of a body or a reason that has not been flushed yet. For a
// reason that was deleted it returns nil and true, although the persisted state may still have
// one. The returned bytes never change.
func (r *Reader) Unflushed(kind record.Kind, key []byte) (value []byte, known bool) {
	if len(key) != len(BodyKey{}) {
		return nil, false
	}

	switch kind {
	case record.KindBody:
		value, known = r.unflushed.bodies[BodyKey(key)]
	case record.KindReason:
		value, known = r.unflushed.reasons[BodyKey(key)]
	}
	return value, known
}

// FlushSize returns about how many bytes Flush would write.
func (s *Store) FlushSize() int { return s.unflushed.bytes }

// AppendMeta appends the count of expired messages. The limits are stored with the registry's retention.
func (s *Store) AppendMeta(dst []byte) []byte {
	if s.core.Rules < core.ReliableMailRules {
		return dst
	}
	return record.AppendUvarints(dst, s.expired)
}
