package conns

import (
	"container/list"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/ratelimit"
)

const (
	// stalledAfter is how long a client may take for a step before its connection counts as
	// stalled. The steps are the hello of TLS, the end of the handshake, and the head of the
	// first request. Single bytes are no step.
	stalledAfter = 3 * time.Second
	// sweepEvery is how often an address is looked at while it is over the limit.
	sweepEvery = time.Second
	// roomPerStep is how many more connections of an address may stall for each step that its
	// other connections made lately. A proxy that opens thousands at once is slow with each
	// of them, but gets on with some all the time.
	roomPerStep = 32
	// burstStepWithin is how long such a proxy may take for a step, in place of the usual timeouts.
	burstStepWithin = time.Minute
	// shedAtOnce is how many connections of an address shedOldest closes.
	shedAtOnce = 32
)

// unfinished enforces Rates.Unfinished. It never refuses a new connection, because honest
// clients may share the address of a flood: it closes the oldest that have stalled. It
// remembers an address only while that has unfinished connections.
type unfinished struct {
	limit  func() int                        // may change at any time; negative: none
	report func(addr netip.Addr, closed int) // is called without mu

	mu      sync.Mutex // guards the fields below, all backlogs, and the places in them
	byAddr  map[netip.Addr]*backlog
	stopped bool
}

// backlog holds the unfinished connections of one address.
type backlog struct {
	key      netip.Addr
	places   list.List   // of *place, in the order of since
	steps    int         // made while over the limit; each sweep halves it
	lastStep time.Time   // of those steps
	sweep    *time.Timer // nil unless a sweep is due
}

// place is the entry of a connection in a backlog. The methods of a nil *place do nothing.
type place struct {
	owner *unfinished
	conn  net.Conn // beneath TLS, so that Close never waits
	left  atomic.Bool
	// queued is set while the connection waits for this node instead of its client.
	queued atomic.Bool

	backlog *backlog
	element *list.Element
	since   time.Time // of the last step
}

func newUnfinished(limit func() int, report func(netip.Addr, int)) *unfinished {
	return &unfinished{limit: limit, report: report, byAddr: make(map[netip.Addr]*backlog)}
}

// excess returns by how many n connections of one address are over the limit.
func (u *unfinished) excess(n int) int {
	if limit := u.limit(); limit >= 0 {
		return max(0, n-limit)
	}
	return 0
}

// addConn counts a new connection until finish or abandon is called.
func (u *unfinished) addConn(c net.Conn, from netip.Addr) *place {
	key := ratelimit.AddressKey(from)
	u.mu.Lock()
	defer u.mu.Unlock()
	b := u.byAddr[key]
	if b == nil {
		b = &backlog{key: key}
		u.byAddr[key] = b
	}
	p := &place{owner: u, conn: c, backlog: b, since: time.Now()}
	p.element = b.places.PushBack(p)
	u.scheduleSweep(b)
	return p
}

// scheduleSweep starts the timer of a backlog that is over the limit. The caller holds mu.
func (u *unfinished) scheduleSweep(b *backlog) {
	if b.sweep == nil && u.excess(b.places.Len()) > 0 && !u.stopped {
		b.sweep = time.AfterFunc(sweepEvery, func() { u.closeAll(u.removeStalled(b)) })
	}
}

// removeStalled removes and returns the stalled connections that are over the limit.
func (u *unfinished) removeStalled(b *backlog) []*place {
	u.mu.Lock()
	defer u.mu.Unlock()
	var stalled []*place
	for e := b.places.Front(); e != nil; e = e.Next() {
		p := e.Value.(*place)
		if time.Since(p.since) < stalledAfter {
			break
		}
		if !p.queued.Load() {
			stalled = append(stalled, p)
		}
	}
	stalled = stalled[:max(0, u.excess(len(stalled))-roomPerStep*b.steps)]
	for _, p := range stalled {
		p.removeLocked()
	}
	b.sweep, b.steps = nil, b.steps/2
	u.scheduleSweep(b)
	return stalled
}

// shedOldest closes the oldest connections of each address that is over the limit, stalled or
// not, and reports whether there were any. It is for a process that has run out of files.
func (u *unfinished) shedOldest() bool {
	var shed [][]*place
	u.mu.Lock()
	for _, b := range u.byAddr {
		var oldest []*place
		for u.excess(b.places.Len()) > 0 && len(oldest) < shedAtOnce {
			p := b.places.Front().Value.(*place)
			p.removeLocked()
			oldest = append(oldest, p)
		}
		if len(oldest) > 0 {
			shed = append(shed, oldest)
		}
	}
	u.mu.Unlock()
	for _, oldest := range shed {
		u.closeAll(oldest)
	}
	return len(shed) > 0
}

// closeAll closes connections that were removed from one backlog.
func (u *unfinished) closeAll(places []*place) {
	for _, p := range places {
		p.conn.Close()
	}
	if len(places) > 0 {
		u.report(remoteIP(places[0].conn), len(places))
	}
}

// stopSweeps stops all timers.
func (u *unfinished) stopSweeps() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stopped = true
	for _, b := range u.byAddr {
		if b.sweep != nil {
			b.sweep.Stop()
		}
	}
}

// awaitNode keeps the connection from counting as stalled until its next step.
func (p *place) awaitNode() {
	if p != nil {
		p.queued.Store(true)
	}
}

// noteStep records that the connection has made a step.
func (p *place) noteStep() {
	if p == nil || p.left.Load() {
		return
	}
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	p.since = time.Now()
	p.queued.Store(false)
	p.backlog.places.MoveToBack(p.element) // does nothing if it was removed meanwhile
	if p.backlog.sweep != nil {
		p.backlog.steps++
		p.backlog.lastStep = p.since
	}
}

// forgivesTimeout tells whether a read that failed with err should be tried again, because the
// connection is part of a burst that is still getting on.
func (p *place) forgivesTimeout(err error) bool {
	if p == nil || p.left.Load() || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	return time.Since(p.backlog.lastStep) < stalledAfter && time.Since(p.since) < burstStepWithin
}

// readPatiently reads from c, and moves a deadline that the connection's burst makes it miss.
func (p *place) readPatiently(c net.Conn, b []byte) (int, error) {
	for {
		n, err := c.Read(b)
		if n > 0 || err != nil && !p.forgivesTimeout(err) || len(b) == 0 {
			return n, err
		}
		if err != nil {
			_ = c.SetReadDeadline(time.Now().Add(HeadTimeout))
		}
	}
}

// finish records that the head of a request has arrived. Only the first call takes a lock.
func (p *place) finish() {
	p.noteStep()
	p.abandon()
}

// abandon stops counting the connection.
func (p *place) abandon() {
	if p == nil || p.left.Load() {
		return
	}
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	p.removeLocked()
}

func (p *place) removeLocked() {
	if p.left.Swap(true) {
		return
	}
	b := p.backlog
	if b.places.Remove(p.element); b.places.Len() == 0 {
		delete(p.owner.byAddr, b.key)
		if b.sweep != nil {
			b.sweep.Stop()
		}
	}
}
