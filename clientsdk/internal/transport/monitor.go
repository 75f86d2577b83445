package transport

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// pingAfter is how long a monitored node may be silent before it is pinged. It exceeds the
// keepalive interval, so a node that sends keepalives gets no pings. A frozen node is detected
// after pingAfter + CheckLimit.
const pingAfter = wire.KeepaliveEvery + 500*time.Millisecond

// nodeMonitor detects that a node has frozen while watches, long polls or inboxes wait on it.
// Their connections stay open then, and look like those of a quiet cluster.
//
// Keepalives and pings only show that a process runs, and a proxy may respond to a ping by
// itself. So they never count as evidence in nodeHealth that the node works.
type nodeMonitor struct {
	client   *Client
	endpoint *url.URL

	mu         sync.Mutex // guards the fields below
	waiters    int
	running    bool      // the goroutine of run exists
	lastActive time.Time // of the last bytes on a stream, or the last response to a ping
}

// acquire monitors the node until release is called.
func (m *nodeMonitor) acquire() (release func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiters++
	if !m.running {
		m.running = m.client.Spawn(m.run)
	}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.waiters--
	}
}

// MonitorForFailover monitors a node if the client has another one to move to.
func (c *Client) MonitorForFailover(endpoint *url.URL) (release func()) {
	if c.nodes.hasOneNode() {
		return func() {}
	}
	return c.monitors[endpoint].acquire()
}

func (m *nodeMonitor) noteActivity() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastActive = time.Now()
}

// silence returns how long nothing has arrived from the node on any connection.
func (m *nodeMonitor) silence() time.Duration {
	heard := m.client.LastHeard(m.endpoint)
	m.mu.Lock()
	defer m.mu.Unlock()
	return min(time.Since(heard), time.Since(m.lastActive))
}

// idle is silence, except that the pieces of a long response count too. They show that the node runs,
// but not that a stream is stuck, because its keepalives may wait behind them.
func (m *nodeMonitor) idle() time.Duration {
	return min(m.silence(), time.Since(m.client.nodes.lastArriving(m.endpoint)))
}

// run pings the node whenever it is silent, until it has no waiters or the client is closed.
func (m *nodeMonitor) run() {
	for wait := pingAfter; backoff.Sleep(m.client.Base, wait) && m.keepRunning(); {
		if wait = pingAfter - m.idle(); wait <= 0 {
			if !m.client.nodes.isCongested() {
				m.probe()
			}
			wait = pingAfter
		}
	}
}

func (m *nodeMonitor) keepRunning() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = m.waiters > 0
	return m.running
}

// probe pings the node. If the response is late, it checks the other nodes while it waits.
// The node counts as frozen only if one of them responds during that wait, so a slow or
// interrupted line to all nodes moves nothing.
func (m *nodeMonitor) probe() {
	c, began, limit := m.client, time.Now(), m.client.checkTimeout()
	ctx, cancel := context.WithTimeout(c.Base, limit)
	var checks sync.WaitGroup
	var otherWorks atomic.Bool
	for _, other := range c.nodes.urls {
		if other == m.endpoint {
			continue
		}
		checks.Go(func() {
			if backoff.Sleep(ctx, limit/4) && c.confirmWorking(ctx, other) {
				otherWorks.Store(true)
			}
		})
	}
	if err := m.ping(ctx); os.IsTimeout(err) || errors.Is(err, context.DeadlineExceeded) {
		<-ctx.Done() // a short DialTimeout must not cut the checks short
	}
	cancel()
	checks.Wait()
	if elapsed := time.Since(began); elapsed >= limit && m.idle() > elapsed && otherWorks.Load() {
		c.abandonNode(m.endpoint, began)
	}
}

// ping requests /healthz, which is not charged to the token's rate limit, and accepts any
// response. It stays off the connections that carry heartbeats.
func (m *nodeMonitor) ping(ctx context.Context) error {
	c := m.client
	req, err := c.newRequest(ctx, m.endpoint, Call{Method: http.MethodHead, Path: wire.PathHealth})
	if err != nil {
		return err
	}
	if _, err = c.roundTrip(c.waiting, req, new(Reply), nil); err == nil {
		m.noteActivity()
	}
	return err
}

// streamWatchdog ends a stream whose keepalives have stopped although its endpoint responds on
// other connections. That happens when a node freezes behind a load balancer, or when a
// firewall drops one connection.
type streamWatchdog struct {
	monitor *nodeMonitor
	cancel  context.CancelCauseFunc
	release func() // of monitor

	mu      sync.Mutex // guards the fields below
	timer   *time.Timer
	since   time.Time // when the current read began; zero between reads
	suspect bool      // the endpoint has responded since the keepalive was due
}

// watchdogAfter is how long a read may block before the watchdog looks at it.
const watchdogAfter = 2 * wire.KeepaliveEvery

func newStreamWatchdog(m *nodeMonitor, cancel context.CancelCauseFunc) *streamWatchdog {
	return &streamWatchdog{monitor: m, cancel: cancel, release: m.acquire()}
}

// arm is called before each read from the stream, and disarm after it.
func (d *streamWatchdog) arm() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.since, d.suspect = time.Now(), false
	if d.timer == nil {
		d.timer = time.AfterFunc(watchdogAfter, d.inspect)
	} else {
		d.timer.Reset(watchdogAfter)
	}
}

func (d *streamWatchdog) disarm() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.since = time.Time{}
	d.timer.Stop()
}

// inspect gives a suspect stream one more interval, because the connections over an
// interrupted line do not all recover at the same moment.
func (d *streamWatchdog) inspect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch blocked := time.Since(d.since); {
	case d.since.IsZero() || blocked < watchdogAfter: // the timer fired just as a read returned
	case d.suspect:
		d.cancel(errSilent)
	default:
		d.suspect = blocked-d.monitor.silence() > wire.KeepaliveEvery
		d.timer.Reset(max(wire.KeepaliveEvery, 2*d.monitor.client.Meter.P95()))
	}
}
