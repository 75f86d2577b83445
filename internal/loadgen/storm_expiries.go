package loadgen

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// expiries records when each lease had to expire, and when the watch reported its
// expiry. It needs five bytes for each lease.
type expiries struct {
	key    []byte // the text before the number of a lease in an event
	silent int    // the leases with smaller numbers fall silent
	ttl    time.Duration
	all    chan struct{} // closed when every silent lease has expired or is held

	lastRenewed atomic.Int64 // silent leases that were renewed for the last time, or whose last renewal was refused

	mu       sync.Mutex // guards all below
	last     []lastRenewal
	lastOf   []int32     // by silent lease: index in last; -1: not renewed for the last time yet
	outcomes []outcome   // by number of the lease
	span     lastRenewal // from the first sending of a last renewal to the last response

	expired, held, early, liveDied int64
	refused                        int64 // silent leases whose last renewal was refused

	firstKnown, lastKnown time.Time
	diedAt                map[int]time.Time // when the end of each renewed lease was reported

	late, least, overdue *driver.Histogram
}

// lastRenewal holds the times at which a batch of last renewals was sent and got its response.
type lastRenewal struct{ sent, responded time.Time }

// outcome says what happened to a lease.
type outcome uint8

const (
	alive outcome = iota
	held
	dead
)

func newExpiries(prefix string, leases, silent int, ttl time.Duration) *expiries {
	return &expiries{
		key: []byte(`"id":"` + prefix), silent: silent, ttl: ttl, all: make(chan struct{}),
		lastOf: slices.Repeat([]int32{-1}, silent), outcomes: make([]outcome, leases), diedAt: map[int]time.Time{},
		late: driver.NewHistogram(), least: driver.NewHistogram(), overdue: driver.NewHistogram(),
	}
}

// noteLastRenewals records the last renewals of a batch. A lease whose renewal was
// refused had ended before, so it is unknown when it had to expire.
func (b *expiries) noteLastRenewals(batch []lease, rejected map[uint64]wire.Code, sent, responded time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.last) == 0 || sent.Before(b.span.sent) {
		b.span.sent = sent
	}
	if responded.After(b.span.responded) {
		b.span.responded = responded
	}
	b.last = append(b.last, lastRenewal{sent, responded})
	for i := range batch {
		if _, ok := rejected[batch[i].epoch]; ok {
			b.refused++
			continue
		}
		b.lastOf[batch[i].number] = int32(len(b.last) - 1)
	}
	b.lastRenewed.Add(int64(len(batch)))
}

// expiredCount returns how many silent leases have expired.
func (b *expiries) expiredCount() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.expired
}

// dueTimes returns when the first expiry is due, and when all are.
func (b *expiries) dueTimes() (first, last time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.span.sent, time.Now()).Add(b.ttl), cmp.Or(b.span.responded, time.Now()).Add(b.ttl)
}

var (
	typeExpired  = []byte(`"type":"expired"`)
	typeHeld     = []byte(`"type":"held"`)
	typeReleased = []byte(`"type":"released"`)
	keyOverdue   = []byte(`"overdue_ms":`)
)

// handleEvent handles an event of the watch. It searches for the text of the members.
// That is safe, because no name or number of this driver looks like one, and decoding
// an event would cost more than the expiry itself.
func (b *expiries) handleEvent(_ uint64, data []byte, at time.Time) {
	n, ok := numberAfter(data, b.key)
	if !ok || n >= uint64(len(b.outcomes)) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case bytes.Contains(data, typeExpired):
		b.noteExpiry(int(n), data, at)
	case bytes.Contains(data, typeHeld) && b.outcomes[n] == alive && int(n) < b.silent:
		b.outcomes[n] = held
		b.held++
		b.closeIfSettled()
	case bytes.Contains(data, typeReleased) && b.outcomes[n] == held:
		b.outcomes[n] = alive
		b.held--
	}
}

// numberAfter returns the number that follows a key.
func numberAfter(data, key []byte) (n uint64, ok bool) {
	_, rest, _ := bytes.Cut(data, key)
	return leadingNumber(rest)
}

// noteExpiry records a reported expiry. b.mu is held.
func (b *expiries) noteExpiry(n int, data []byte, at time.Time) {
	before := b.outcomes[n]
	if before == dead {
		return
	}
	if before == held {
		b.held--
	}
	b.outcomes[n] = dead
	if n >= b.silent {
		b.liveDied++
		b.diedAt[n] = at
		return
	}
	b.expired++
	b.closeIfSettled()
	b.firstKnown = cmp.Or(b.firstKnown, at)
	b.lastKnown = at
	b.noteLateness(b.lastOf[n], data, at)
}

// noteLateness records how late an expiry was. It does nothing if the time of the last
// renewal is unknown. b.mu is held.
func (b *expiries) noteLateness(last int32, data []byte, at time.Time) {
	if last < 0 {
		return
	}
	if at.Before(b.last[last].sent.Add(b.ttl)) {
		b.early++
		return
	}
	driver.Record(b.late, at.Sub(b.last[last].sent.Add(b.ttl)))
	driver.Record(b.least, at.Sub(b.last[last].responded.Add(b.ttl)))
	if ms, ok := numberAfter(data, keyOverdue); ok {
		driver.Record(b.overdue, time.Duration(ms)*time.Millisecond)
	}
}

// closeIfSettled closes b.all when every silent lease has expired or is held. b.mu is held.
func (b *expiries) closeIfSettled() {
	if b.expired+b.held >= int64(b.silent) && !notify.Closed(b.all) {
		close(b.all)
	}
}

// countLate counts the expired leases that had not been renewed within their TTL. It does
// not rely on refused renewals, because after a stall the storm may end before the next one.
func (b *expiries) countLate(leases []lease) (n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range leases {
		l := &leases[i]
		if at, died := b.diedAt[int(l.number)]; died && l.mayHaveEnded(b.ttl, at) {
			n++
		}
	}
	return n
}

// forgetExpired marks the expired leases as not granted, so that nobody tries to end
// them.
func (b *expiries) forgetExpired(leases []lease) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range leases {
		if b.outcomes[leases[i].number] == dead {
			leases[i].epoch = 0
		}
	}
}

// fillResult copies the figures into a result.
func (b *expiries) fillResult(out *StormResult) {
	b.mu.Lock()
	defer b.mu.Unlock()
	out.Expired = b.expired
	out.Held = b.held
	out.Early = b.early
	out.LiveDied = b.liveDied
	out.Refused = b.refused
	out.Unexpired = int64(b.silent) - b.expired - b.held
	out.Late = driver.LatencyOf(b.late)
	out.LateLeast = driver.LatencyOf(b.least)
	out.Overdue = driver.LatencyOf(b.overdue)
	out.SilenceMS = inMS(b.span.responded.Sub(b.span.sent))
	if b.expired > 0 {
		out.SpreadMS = inMS(b.lastKnown.Sub(b.firstKnown))
		out.Seconds = b.lastKnown.Sub(b.span.responded).Seconds()
	}
}

func inMS(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
