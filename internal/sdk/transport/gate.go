package transport

import (
	"cmp"
	"container/list"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Priority orders the requests that wait at a gate. The lowest value goes first.
type Priority int

// The priorities.
const (
	ForRenewal Priority = iota + 1
	ForBackground
	ForRelease
	ForRead // needs no disk, so it does not wait behind writes
	ForCall
	priorities
)

func (k *Call) priority() Priority {
	switch {
	case k.Background > 0:
		return ForBackground
	case k.Priority == 0 && k.Method == http.MethodGet:
		return ForRead
	}
	return cmp.Or(k.Priority, ForCall)
}

// A TLS handshake costs as much as a dozen requests, so a burst that opened a connection for each
// request would be slower than the same requests in turn. A lane therefore begins with a small window.
// While requests wait, it grows by one for every responsesPerConn responses, and doubles after each
// stallAfter without any, because a few requests that hang must not hold up the rest.
//
// A response that is almost as fast as the lane's fastest shows that neither side is busy, so the time
// goes into the distance, and only more connections help. Such responses multiply the window in each round
// trip: 16, 80, 400. When the load makes them slower, that growth ends.
//
// If even the fastest response takes slowCommit, and not because of handshakes, the node probably waits
// for its disk. Then a write takes one sync or several, whatever the load, so every response counts as fast.
// The slower the disk, the more connections it adds, because another round trip costs more than they do.
// If a read was faster by slowCommit, the delay is not the network's, and the window does not apply at all.
const (
	FirstWindow      = 16
	responsesPerConn = 16
	connsPerPrompt   = 4
	stallAfter       = 250 * time.Millisecond
	slowCommit       = 25 * time.Millisecond
)

var (
	errNoSlot    = fmt.Errorf("%w, while the request waited behind others that got no response", context.DeadlineExceeded)
	errWithdrawn = errors.New("the request was withdrawn before it was sent")
	ErrBacklog   = errors.New("the request was not sent: it waited behind this client's other requests")
)

// gate limits the requests in flight to one node, over HTTP or on a session. Requests queue here and
// not in net/http or in the socket, so that renewals can pass them, and so that the client can tell its
// own backlog from a slow node. Long polls and streams pass no gate. A nil gate admits everything.
type gate struct {
	handshakes atomic.Int32 // in progress with the node

	mu    sync.Mutex // guards the fields below, and the lanes
	load  int        // of all lanes
	lanes [priorities]lane
}

// lane has the requests of one priority, which it admits in the order of their arrival. Only renewals
// go by their deadlines, so that a short TTL does not run out behind a thousand long ones.
type lane struct {
	gate      *gate
	ceiling   int // the highest load of the gate that this lane may cause; the rest is for higher priorities
	maxWindow int // the limit of window
	first     int // the window of a lane that has no connections

	load, window int
	responses    int           // since the window grew
	fastest      time.Duration // of the responses; 0 before the first
	reused       bool          // a request has followed a read, so fastest includes no handshake
	latency      time.Duration // the moving average of the responses
	lastResponse time.Time     // failures do not count
	lastBusy     time.Time     // when half of the window was in use
	queue        list.List     // of *Place
	stall        *time.Timer   // calls widen; nil while the queue is empty
}

// newGate returns a gate for a load of at most size, whose lanes begin with that window.
func newGate(size, window int) *gate {
	g := new(gate)
	for p, reserve := range [priorities]int{ForBackground: size / 16, ForRelease: size / 16, ForRead: (size + 6) / 8, ForCall: (size + 6) / 8} {
		g.lanes[p] = lane{gate: g, ceiling: size - reserve, maxWindow: size - reserve, first: window, window: window}
	}

	reads := &g.lanes[ForRead] // a flood of them leaves a quarter to the writes
	reads.maxWindow -= reads.maxWindow / 4

	background := &g.lanes[ForBackground] // they hang on purpose, and have a limit of their own
	background.first, background.window = size, size
	return g
}

// laneOf returns the lane of a call. In a small gate reads share that of the writes, because the one
// request that each lane may always send would take the last connection from the renewals.
func (g *gate) laneOf(k *Call) *lane {
	if k.priority() == ForRead && g.lanes[ForCall].ceiling < FirstWindow {
		return &g.lanes[ForCall]
	}
	return &g.lanes[k.priority()]
}

// Place is the position of one try in the queue of a lane.
type Place struct {
	waitsIn  atomic.Pointer[lane] // nil before and after the wait
	excused  atomic.Int64         // the last result of backlog
	skipped  atomic.Bool          // its turn came too late, so it has no slot although admitted is closed
	since    time.Time
	useBy    time.Time // see Call.UseBy
	deadline time.Time // zero unless the try is a renewal
	weight   int
	admitted chan struct{}
}

// backlog returns for how long the try has waited behind requests that the node went on serving. That
// time is the client's own, so no timeout counts it. A try that is queued at 0 s, at a node that
// responds until 4 s and then freezes, has a backlog of 4 s: a timeout of 6 s ends it at 10 s.
func (p *Place) backlog() time.Duration {
	if l := p.waitsIn.Load(); l != nil {
		l.gate.mu.Lock()
		defer l.gate.mu.Unlock()
		p.excused.Store(int64(max(l.lastResponse.Sub(p.since), 0)))
	}
	return time.Duration(p.excused.Load())
}

// isTooLate reports whether the caller would probably give up before the response. Under overload that
// goes for the head of the queue all the time, so sending such requests would leave none that succeeds.
// Only the last quarter of a wait is at stake, because the latency may stem from a stall that is over.
func (p *Place) isTooLate(latency time.Duration) bool {
	return !p.useBy.IsZero() && time.Until(p.useBy) < min(2*latency, p.useBy.Sub(p.since)/4)
}

// IsHeldBack reports whether the try is queued or was skipped.
func (p *Place) IsHeldBack() bool { return p != nil && (p.waitsIn.Load() != nil || p.skipped.Load()) }

// withdraw reports whether the try was still queued. If so, it will never be sent.
func (p *Place) withdraw() bool { return p.waitsIn.Swap(nil) != nil }

// slot is the share of a gate's load that one request in flight has.
type slot struct {
	lane   *lane
	weight int
	taken  time.Time
}

// admit waits until a call may be sent to the endpoint, and lowers its limit by the time for which
// the node has been silent meanwhile. Unless it fails, the caller must release the slot.
func (n *Node) admit(ctx context.Context, g *gate, k *Call, weight int) (slot, error) {
	if g == nil {
		return slot{}, nil
	}

	byContext := k.UseBy.IsZero() && k.priority() >= ForRead
	if byContext {
		k.UseBy, _ = ctx.Deadline()
	}

	l := g.laneOf(k)
	p, queued := l.enter(k, weight)
	if p == nil {
		return slot{l, weight, time.Now()}, nil
	}

	left, err := p.await(ctx, n.client.limitOf(*k))
	if !p.withdraw() {
		err = errWithdrawn
	} else if p.skipped.Load() {
		err = ErrBacklog
	}
	if k.Limit = left; err == nil && k.Remake != nil && time.Since(p.since) > slowAfter {
		k.Body, err = k.Remake()
	}

	if err == nil {
		return slot{l, weight, time.Now()}, nil
	}
	l.abandon(p, queued)
	if err == ErrBacklog && byContext { // the call ends at its deadline, like one that is still queued
		<-ctx.Done()
		err = context.Cause(ctx)
	}
	if err == errNoSlot || errors.Is(err, errNodeSilent) {
		err = noAnswer(n.Host, notSentError{err})
	}
	return slot{}, err
}

// notSentError is the failure of a request that never left its queue, or whose TLS handshake failed.
type notSentError struct{ error }

func (e notSentError) Unwrap() error { return e.error }

// await returns how much of the timeout is left when the try is admitted.
func (p *Place) await(ctx context.Context, timeout time.Duration) (time.Duration, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	for {
		admitted := false
		select {
		case <-p.admitted:
			admitted = true
		case <-timer.C:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}

		switch left := timeout + p.backlog() - time.Since(p.since); {
		case left <= 0:
			return 0, errNoSlot
		case admitted:
			return left, nil
		default:
			timer.Reset(left)
		}
	}
}

// enter takes a slot and returns nil, or else queues the call.
func (l *lane) enter(k *Call, weight int) (*Place, *list.Element) {
	l.gate.mu.Lock()
	defer l.gate.mu.Unlock()

	if l.window > l.first && time.Since(l.lastBusy) > idleTimeout { // the spare connections are closed
		l.window, l.lastBusy, l.fastest, l.reused = max(l.first, 2*l.load), time.Now(), 0, false
	}
	if l.queue.Len() == 0 && l.take(weight) {
		return nil, nil
	}

	p := cmp.Or(k.place, new(Place))
	p.since, p.useBy, p.weight, p.admitted = time.Now(), k.UseBy, weight, make(chan struct{})
	if k.priority() == ForRenewal {
		p.deadline = p.since.Add(cmp.Or(k.Patience, wire.DefaultTTL))
	}
	p.waitsIn.Store(l)
	if l.stall == nil {
		l.stall = time.AfterFunc(stallAfter, l.widen)
	}

	for e := l.queue.Back(); e != nil; e = e.Prev() {
		if ahead, _ := e.Value.(*Place); !ahead.deadline.After(p.deadline) {
			return p, l.queue.InsertAfter(p, e)
		}
	}
	return p, l.queue.PushFront(p)
}

// take adds a request to the load if it fits. One request of each lane always does, so that a steady
// flood of renewals cannot starve the other calls. The caller holds the gate's mutex.
func (l *lane) take(weight int) bool {
	if l.load > 0 && (l.load+weight > l.usableWindow() || l.gate.load+weight > l.ceiling) {
		return false
	}
	l.load += weight
	l.gate.load += weight

	if 2*l.load >= l.window {
		l.lastBusy = time.Now()
	}
	return true
}

// usableWindow is the window, or all there is if the lane waits for a slow disk.
func (l *lane) usableWindow() int {
	if read := l.gate.lanes[ForRead].fastest; l.reused && read > 0 && l.fastest-read >= slowCommit && l.gate.handshakes.Load() == 0 {
		return l.maxWindow
	}
	return l.window
}

// abandon takes a request out of the queue, or frees its slot if it was admitted meanwhile.
func (l *lane) abandon(p *Place, queued *list.Element) {
	l.gate.mu.Lock()
	defer l.gate.mu.Unlock()

	select {
	case <-p.admitted:
		l.load -= p.weight
		l.gate.load -= p.weight
	default:
		l.queue.Remove(queued)
	}
	l.gate.admitQueued()
}

// release frees the slot of a request that has ended with err.
func (s slot) release(err error) {
	l := s.lane
	if l == nil {
		return
	}
	served := !IsFailure(err)

	l.gate.mu.Lock()
	defer l.gate.mu.Unlock()
	l.load -= s.weight
	l.gate.load -= s.weight

	if served {
		idle := s.taken.Sub(l.gate.lanes[ForRead].lastResponse)
		l.reused = l.reused || idle >= 0 && idle < idleTimeout
		l.lastResponse = time.Now()
		rtt := l.lastResponse.Sub(s.taken)
		l.latency += (rtt - l.latency) / 8
		l.grow(rtt)
	}
	l.gate.admitQueued()
}

// grow adapts the window to a response that took rtt. The caller holds the gate's mutex.
func (l *lane) grow(rtt time.Duration) {
	l.fastest = min(cmp.Or(l.fastest, rtt), rtt)
	if l.queue.Len() == 0 {
		return
	}

	if l.fastest >= slowCommit && l.gate.handshakes.Load() == 0 {
		l.window = min(l.window+connsPerPrompt*int(l.fastest/slowCommit), l.maxWindow)
	} else if rtt <= l.fastest+l.fastest/4 {
		l.window = min(l.window+connsPerPrompt, l.maxWindow)
	} else if l.responses++; l.responses == responsesPerConn {
		l.responses, l.window = 0, min(l.window+1, l.maxWindow)
	}
}

// widen doubles the window if the lane has stalled. It does not while handshakes are in progress: the
// requests may be waiting for those, and a renewal would wait in net/http behind all that it admits.
func (l *lane) widen() {
	l.gate.mu.Lock()
	defer l.gate.mu.Unlock()
	if l.stall == nil {
		return
	}

	wait := stallAfter - time.Since(l.lastResponse)
	if wait <= 0 {
		wait = stallAfter
		if l.gate.handshakes.Load() == 0 {
			l.window = min(2*l.window, l.maxWindow)
		}
	}
	l.stall.Reset(wait)
	l.gate.admitQueued()
}

// admitQueued admits the requests that fit, by priority. The caller holds mu.
func (g *gate) admitQueued() {
	for i := range g.lanes {
		l := &g.lanes[i]
		for l.queue.Len() > 0 {
			p, _ := l.queue.Front().Value.(*Place)
			if p.isTooLate(l.latency) {
				p.weight = 0
				p.skipped.Store(true)
			} else if !l.take(p.weight) {
				break
			}
			l.queue.Remove(l.queue.Front())
			close(p.admitted)
		}

		if l.queue.Len() == 0 && l.stall != nil {
			l.stall.Stop()
			l.stall = nil
		}
	}
}

// A scheduled heartbeat lets the node delay it, so that many renewals share a commit. See
// wire.HeaderBackground.
const (
	MaxBackgroundWait   = 528 * time.Millisecond // no node waits longer, whatever the TTL
	maxBackgroundConns  = 64
	maxBackgroundFrames = wire.MaxInFlight / 4 // so that the node keeps reading the other requests of a session
)

// backgroundConns returns how many HTTP heartbeats of a client may wait at the same time. Each
// holds a connection, and three quarters of the connections stay free for other requests.
func (c *Config) backgroundConns() int {
	switch t, _ := c.Transport.(*http.Transport); {
	case runtime.GOOS == "js": // a browser opens about six connections to a host
		return 1
	case t != nil && t.MaxConnsPerHost > 0:
		return min(t.MaxConnsPerHost/4, 1)
	case c.Transport != nil: // by default, package http keeps two idle connections to a host
		return 1
	}
	return min(c.MaxConns/4, maxBackgroundConns)
}

// Semaphore has one element for each slot that is taken.
type Semaphore chan struct{}

// Acquire waits for a slot, and returns false if ctx ends first.
func (s Semaphore) Acquire(ctx context.Context) bool {
	select {
	case s <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// Release frees a slot.
func (s Semaphore) Release() { <-s }

// takeBackground lets the node delay the call only if s has a slot for it, which release frees.
func (k *Call) takeBackground(s Semaphore) (release func()) {
	if k.Background > 0 {
		select {
		case s <- struct{}{}:
			return s.Release
		default:
			k.Background = 0
		}
	}
	return func() {}
}

// waited returns the part of a round trip for which the node delayed the call on purpose.
func (k *Call) waited(body []byte) time.Duration {
	var renewed struct {
		WaitedMS int64 `json:"waited_ms"`
	}
	if k.Background == 0 || json.Unmarshal(body, &renewed) != nil {
		return 0
	}
	return max(time.Duration(renewed.WaitedMS)*time.Millisecond, 0)
}
