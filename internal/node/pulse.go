package node

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/notify"
)

// pulseEvery is how often the leader sends its followers a pulse of 48 bytes.
const pulseEvery = 50 * time.Millisecond

// pulse tells followers that the leader is there, and how far the log is committed.
type pulse struct {
	N              uint64 // counts the leader's pulses
	Term           uint64
	Committed      uint64 // 0 from a leader that does not serve yet: it may lack what was acknowledged before
	CheckIndex     uint64 // index of the Check at which MajorityDigest was taken; 0: none yet
	MajorityDigest uint64
	SpaceLow       uint64 // 1: too few voters have room on their disks, so commands that make the state grow are refused
}

// pulseAck is a follower's answer to a pulse.
type pulseAck struct {
	N, Term, Applied, CheckIndex, Digest uint64
}

var errPulse = errors.New("pulse of wrong length")

func packWords(words ...uint64) []byte {
	b := make([]byte, 0, 8*len(words))
	for _, w := range words {
		b = binary.BigEndian.AppendUint64(b, w)
	}
	return b
}

func unpackWords(b []byte, words ...*uint64) error {
	if len(b) != 8*len(words) {
		return errPulse
	}
	for i, w := range words {
		*w = binary.BigEndian.Uint64(b[8*i:])
	}
	return nil
}

func (p pulse) pack() []byte {
	return packWords(p.N, p.Term, p.Committed, p.CheckIndex, p.MajorityDigest, p.SpaceLow)
}

func (p *pulse) unpack(b []byte) error {
	return unpackWords(b, &p.N, &p.Term, &p.Committed, &p.CheckIndex, &p.MajorityDigest, &p.SpaceLow)
}

func (a pulseAck) pack() []byte {
	return packWords(a.N, a.Term, a.Applied, a.CheckIndex, a.Digest)
}

func (a *pulseAck) unpack(b []byte) error {
	return unpackWords(b, &a.N, &a.Term, &a.Applied, &a.CheckIndex, &a.Digest)
}

// contact is the last answer of one server to a pulse.
type contact struct {
	n          uint64    // number of the newest pulse when the answer arrived
	sent       time.Time // when the pulse that it answers was sent
	applied    uint64
	checkIndex uint64
	digest     uint64
	freshness  *freshness // of its replica
}

// contacts holds the last answer of each server in the present term.
type contacts struct {
	mu        sync.Mutex
	n         uint64
	sent      [64]time.Time // by pulse number, a ring of 3.2 s
	committed [64]uint64    // likewise: pulse.Committed
	term      uint64
	from      uint64             // the last pulse of the term before
	of        map[string]contact // by server id
}

// nextPulse returns the number of a new pulse. The first one of a term forgets the
// answers of the term before.
func (c *contacts) nextPulse(term, committed uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term != term {
		c.term, c.from, c.of = term, c.n, make(map[string]contact)
	}
	c.n++
	i := c.n % uint64(len(c.sent))
	c.sent[i], c.committed[i] = time.Now(), committed
	return c.n
}

func (c *contacts) noteAck(server string, a pulseAck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a.Term != c.term || a.N > c.n || a.N+uint64(len(c.sent)) <= c.n || c.of == nil {
		return
	}
	i, fresh := a.N%uint64(len(c.sent)), c.of[server].freshness
	if fresh == nil {
		fresh = new(freshness)
	}
	if c.committed[i] != 0 {
		fresh.noteCommit(c.sent[i], c.committed[i])
	}
	fresh.staleness(a.Applied) // drops the notes that are applied
	c.of[server] = contact{c.n, c.sent[i], a.Applied, a.CheckIndex, a.Digest, fresh}
}

func (c *contacts) lastContact(server string) (contact, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	got, ok := c.of[server]
	return got, ok
}

// isSilent says that more than that many pulses were sent since a server's last answer
// arrived. Time would say less: after a pause of this process every answer is old.
func (c *contacts) isSilent(server string, pulses uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.from
	if got, ok := c.of[server]; ok {
		last = got.n
	}
	return c.n-last > pulses
}

// quorumSince returns the latest time at which a majority of the voters is known to have
// followed this leader. A voter that answered a pulse did so after the pulse was sent,
// and the leader itself counts as of now. It returns false while no majority has
// answered.
func (c *contacts) quorumSince(voters []string, self string) (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	times := make([]time.Time, 0, len(voters))
	for _, v := range voters {
		if v == self {
			times = append(times, time.Now())
		} else if got, ok := c.of[v]; ok {
			times = append(times, got.sent)
		}
	}
	need := len(voters)/2 + 1
	if len(times) < need {
		return time.Time{}, false
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	return times[need-1], true
}

// majorityDigest returns the digest that a majority of the voters had at that Check.
func (c *contacts) majorityDigest(voters []string, self string, index, own uint64) (digest uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	votes := make(map[uint64]int, 2)
	for _, v := range voters {
		got, heard := c.of[v]
		switch {
		case v == self:
			votes[own]++
		case heard && got.checkIndex == index:
			votes[got.digest]++
		}
	}
	for digest, count := range votes {
		if count > len(voters)/2 {
			return digest, true
		}
	}
	return 0, false
}

// freshness tells how old a follower's replica is. A pulse says what was committed at a
// certain time; once the replica has applied that, it is at most as old as that pulse.
// The age is never understated (see onPulse).
type freshness struct {
	mu      sync.Mutex
	waiting []commitNote // not applied yet, oldest first; at most 64
	reached time.Time    // of the newest leaderWord whose commit index is applied
}

type commitNote struct {
	at        time.Time
	committed uint64
}

// noteCommit notes the commit index of a pulse that was sent no earlier than at.
func (h *freshness) noteCommit(at time.Time, committed uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.waiting) == 64 { // far behind: keep every second one
		for i := range 32 {
			h.waiting[i] = h.waiting[2*i]
		}
		h.waiting = h.waiting[:32]
	}
	h.waiting = append(h.waiting, commitNote{at, committed})
}

// staleness returns how old the replica is at most, or false if it has not caught up
// with any pulse.
func (h *freshness) staleness(applied uint64) (time.Duration, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.waiting) > 0 && h.waiting[0].committed <= applied {
		h.reached = h.waiting[0].at
		h.waiting = h.waiting[1:]
	}
	if h.reached.IsZero() {
		return 0, false
	}
	return time.Since(h.reached), true
}

// The id of a pulse's frame is that of the newest ack that the leader has received over
// the same stream. So the follower knows that the pulse was sent after that ack. The time
// at which the pulse arrives says nothing about its age: a process that was stopped for a
// minute finds a minute of pulses in its buffers.

// onPulse handles a pulse that was sent after the time since, zero if unknown. It returns
// the answer, nil for none; an error ends the stream.
type onPulse func(payload []byte, since time.Time) (ack []byte, err error)

// ackTimes keeps when the newest acks of one stream were sent. Their ids begin at 1.
type ackTimes struct {
	last uint64
	sent [64]time.Time // by id, a ring
}

// nextID returns the id of an ack that is sent now.
func (a *ackTimes) nextID() (id uint64) {
	a.last++
	a.sent[a.last%uint64(len(a.sent))] = time.Now()
	return a.last
}

// sentAt returns when an ack was sent; zero for id 0 and for acks that are forgotten.
func (a *ackTimes) sentAt(id uint64) time.Time {
	if id == 0 || id > a.last || id+uint64(len(a.sent)) <= a.last {
		return time.Time{}
	}
	return a.sent[id%uint64(len(a.sent))]
}

// queuePulse queues a pulse in place of one that was not sent yet. One goroutine may
// call it at a time.
func (f *follower) queuePulse(payload []byte) { notify.Latest(f.pulses, payload) }

func (f *follower) sendPulses(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case payload := <-f.pulses:
			f.writeFrame(framePulse, f.acked.Load(), payload)
		}
	}
}

// followers are the nodes that have a stream to this one. The zero value is ready.
type followers struct {
	mu   sync.Mutex
	each map[*follower]struct{}

	backlogUntil time.Time // when the newest report of a backlog expires
}

func (f *followers) add(one *follower) (left func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.each == nil {
		f.each = make(map[*follower]struct{})
	}
	f.each[one] = struct{}{}
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.each, one)
	}
}

func (f *followers) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.each)
}

// sendPulse queues a pulse for every follower. The caller must not change payload
// afterwards.
func (f *followers) sendPulse(payload []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for one := range f.each {
		one.queuePulse(payload)
	}
}
