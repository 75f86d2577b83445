package pulse

import (
	"slices"
	"sync"
	"time"
)

// Contact is the last response of one server to a pulse.
type Contact struct {
	n          uint64    // number of the newest pulse when the response arrived
	Sent       time.Time // when the pulse that it responds to was sent
	Applied    uint64
	checkIndex uint64
	digest     uint64
	freshness  *freshness // of its replica
}

// Staleness returns how old the server's replica is at most, or false if that is unknown.
func (c Contact) Staleness() (time.Duration, bool) { return c.freshness.staleness(c.Applied) }

// contacts holds the last response of each server in the present term.
type contacts struct {
	mu        sync.Mutex
	n         uint64
	sent      [64]time.Time // by pulse number, a ring of 6.4 s
	committed [64]uint64    // likewise: Message.Committed
	term      uint64
	from      uint64             // the last pulse of the term before
	of        map[string]Contact // by server id
}

// enterTerm forgets the responses of earlier terms.
func (c *contacts) enterTerm(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.term {
		c.term, c.from, c.of = term, c.n, make(map[string]Contact)
	}
}

// nextPulse returns the number of a new pulse.
func (c *contacts) nextPulse(term, committed uint64) uint64 {
	c.enterTerm(term)
	c.mu.Lock()
	defer c.mu.Unlock()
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
	c.of[server] = Contact{c.n, c.sent[i], a.Applied, a.CheckIndex, a.Digest, fresh}
}

func (c *contacts) lastContact(server string) (Contact, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	got, ok := c.of[server]
	return got, ok
}

// isSilent says that more than that many pulses were sent since a server's last response
// arrived. Time would say less: after a pause of this process every response is old.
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
// followed this leader. A voter that responded to a pulse did so after the pulse was sent,
// and the leader itself counts as of now. It returns false while no majority has
// responded.
func (c *contacts) quorumSince(voters []string, self string) (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	times := make([]time.Time, 0, len(voters))
	for _, v := range voters {
		if v == self {
			times = append(times, time.Now())
		} else if got, ok := c.of[v]; ok {
			times = append(times, got.Sent)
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
