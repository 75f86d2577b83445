package loadgen

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// messageTTL is the TTL of messages, so that those that a run leaves behind do not
// stay.
const messageTTL = time.Hour

// messageMaker makes the messages of one run. The id of a message says what its body
// must be, so a reader can check it without knowing what was sent. Ids are UUIDs of
// version 8 (RFC 9562, section 5.8).
type messageMaker struct {
	run  [6]byte
	size int // of a body, in bytes
}

func newMessageMaker(size int) *messageMaker {
	l := &messageMaker{size: size}
	_, _ = rand.Read(l.run[:]) // never fails
	return l
}

// id returns the id of the nth message to a mailbox, counted from 0.
func (l *messageMaker) id(mailbox, n int) uuid.UUID {
	var id uuid.UUID
	copy(id[:], l.run[:])
	id[6], id[8] = 0x80, 0x80 // version and variant
	binary.BigEndian.PutUint16(id[10:], uint16(mailbox))
	binary.BigEndian.PutUint32(id[12:], uint32(n))
	return id
}

// parse returns the mailbox and the number in an id. ok is false if the id is not of
// this run.
func (l *messageMaker) parse(text string) (mailbox, n int, ok bool) {
	id, err := uuid.Parse(text)
	if err != nil {
		return 0, 0, false
	}
	mailbox = int(binary.BigEndian.Uint16(id[10:]))
	n = int(binary.BigEndian.Uint32(id[12:]))
	return mailbox, n, id == l.id(mailbox, n)
}

// appendBody appends the body of a message, a JSON string. It differs from all others,
// unless size is too small for that.
func (l *messageMaker) appendBody(b []byte, mailbox, n int) []byte {
	b = append(b, '"')
	random := mathrand.NewPCG(uint64(mailbox), uint64(n))
	for range l.size - 2 {
		b = append(b, alphabet[random.Uint64()>>58])
	}
	return append(b, '"')
}

const alphabet = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_"

// appendMessage appends the body of the request that sends a message.
func (l *messageMaker) appendMessage(b []byte, mailbox, n int) []byte {
	b = fmt.Appendf(b, `{"id":%q,"from":"bench","ttl_ms":%d,"body":`, l.id(mailbox, n), messageTTL.Milliseconds())
	return append(l.appendBody(b, mailbox, n), '}')
}

// isSameBody says that a body arrived as it was sent.
func (l *messageMaker) isSameBody(got json.RawMessage, mailbox, n int) bool {
	return bytes.Equal(got, l.appendBody(nil, mailbox, n))
}

// mailbox holds what the driver knows about one mailbox of a run.
type mailbox struct {
	number int
	id     string
	*messageMaker

	mu      sync.Mutex // guards all below
	state   []messageState
	sent    []time.Time       // when each message was first sent
	found   Findings          // Lost counts the acknowledged messages that have not arrived yet
	latency *driver.Histogram // from the sending of a message until it was read
}

// messageState holds what is known about one message.
type messageState uint8

const (
	messageAcknowledged messageState = 1 << iota // a node has acknowledged the message
	messageArrived
)

// Findings counts the faults that a run with mail must not find.
type Findings struct {
	Lost     int64 `json:"lost"`     // acknowledged messages that did not arrive
	Twice    int64 `json:"twice"`    // messages that arrived at several offsets
	Altered  int64 `json:"altered"`  // messages whose body is not what was sent
	Strange  int64 `json:"strange"`  // messages that this run did not send
	Unsorted int64 `json:"unsorted"` // messages whose offset was not higher than the previous one
	Gaps     int64 `json:"gaps"`     // messages that the mailbox dropped
}

// Total returns the number of faults of all kinds.
func (f Findings) Total() int64 {
	return f.Lost + f.Twice + f.Altered + f.Strange + f.Unsorted + f.Gaps
}

func (f *Findings) add(other Findings) {
	f.Lost += other.Lost
	f.Twice += other.Twice
	f.Altered += other.Altered
	f.Strange += other.Strange
	f.Unsorted += other.Unsorted
	f.Gaps += other.Gaps
}

// beginMessage returns the number of the next message to send.
func (p *mailbox) beginMessage(now time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state, p.sent = append(p.state, 0), append(p.sent, now)
	return len(p.state) - 1
}

// noteAcknowledged records that a message was acknowledged. It may have arrived before
// that.
func (p *mailbox) noteAcknowledged(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state[n]&messageArrived == 0 {
		p.found.Lost++
	}
	p.state[n] |= messageAcknowledged
}

// notePage records a page of messages that was read after an offset. It returns how
// many of them are new.
func (p *mailbox) notePage(after uint64, page *wire.MessagesPage, now time.Time) (fresh int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if g := page.Gap; g != nil {
		p.found.Gaps += int64(g.To - g.From + 1)
	}
	for i := range page.Messages {
		m := &page.Messages[i]
		if m.Offset <= after {
			p.found.Unsorted++
		}
		after = max(after, m.Offset)
		if p.noteMessage(m, now) {
			fresh++
		}
	}
	return fresh
}

// noteMessage records one message and says whether it is new. p.mu is held.
func (p *mailbox) noteMessage(m *wire.Message, now time.Time) bool {
	mailbox, n, ok := p.parse(m.ID)
	if !ok || mailbox != p.number || n >= len(p.state) {
		p.found.Strange++
		return false
	}
	if !p.isSameBody(m.Body, mailbox, n) {
		p.found.Altered++
	}
	if p.state[n]&messageArrived != 0 {
		p.found.Twice++
		return false
	}
	if p.state[n]&messageAcknowledged != 0 {
		p.found.Lost--
	}
	p.state[n] |= messageArrived
	driver.Record(p.latency, now.Sub(p.sent[n]))
	return true
}

// findings returns all faults. Messages that are still missing count as lost.
func (p *mailbox) findings() Findings {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.found
}
