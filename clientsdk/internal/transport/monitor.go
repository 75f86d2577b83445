package transport

import (
	"context"
	"errors"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// pingAfter is how long a monitored node may be silent before it is pinged. It exceeds the
// keepalive interval, so a node that sends keepalives gets no pings. A frozen node is detected
// after pingAfter + checkLimit.
const pingAfter = wire.KeepaliveEvery + 500*time.Millisecond

// monitor detects, until release is called, that the node has frozen while streams or long polls wait on it.
// Their connections stay open then, and look like those of a quiet cluster.
//
// Keepalives and pings only show that a process runs, and a proxy may respond to a ping by
// itself. So they never count as evidence that the node works.
func (n *Node) monitor() (release func()) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	n.waiters++
	n.pinging = n.pinging || n.client.Spawn(n.runPings)
	return func() {
		n.client.mu.Lock()
		defer n.client.mu.Unlock()
		n.waiters--
	}
}

// MonitorForFailover monitors the node if the client has another one to move to.
func (n *Node) MonitorForFailover() (release func()) {
	if n.client.HasOneNode() {
		return func() {}
	}
	return n.monitor()
}

// silence returns how long nothing has arrived from the node on any connection. For idle, the pieces of
// a long response count too. They show that the node runs, but not that a stream is stuck, because its
// keepalives may wait behind them.
func (n *Node) silence() (silent, idle time.Duration) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	silent = min(time.Since(n.lastHeard), time.Since(n.lastActive))
	return silent, min(silent, time.Since(n.lastArriving))
}

// runPings pings the node whenever it is silent, until it has no waiters or the client is closed.
func (n *Node) runPings() {
	for wait := pingAfter; backoff.Sleep(n.client.Base, wait) && n.keepPinging(); {
		_, idle := n.silence()
		if wait = pingAfter - idle; wait <= 0 {
			if !n.client.isCongested() {
				n.ping()
			}
			wait = pingAfter
		}
	}
}

func (n *Node) keepPinging() bool {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	n.pinging = n.waiters > 0
	return n.pinging
}

// ping requests /healthz, which is not charged to the token's rate limit, and accepts any response. It
// stays off the connections that carry heartbeats.
//
// If the response is late, ping checks the other nodes while it waits. The node counts as frozen only
// if one of them responds during that wait, so a slow or interrupted line to all nodes moves nothing.
func (n *Node) ping() {
	c, began, limit := n.client, time.Now(), n.client.checkTimeout()
	ctx, cancel := context.WithTimeout(c.Base, limit)
	var checks sync.WaitGroup
	var otherWorks atomic.Bool
	for _, other := range c.nodes {
		checks.Go(func() {
			if other == n || !backoff.Sleep(ctx, limit/4) {
				return
			}
			sent := time.Now()
			if header, err := other.askHealth(ctx); err == nil && !isStale(header) { // only a success is recorded
				other.NoteOutcome(sent, header, nil)
				otherWorks.Store(true)
			}
		})
	}

	_, err := n.roundTrip(ctx, c.waiting, &Call{Method: http.MethodHead, Path: wire.PathHealth}, nil)
	if err == nil {
		n.touch(&n.lastActive)
	} else if os.IsTimeout(errors.Unwrap(err)) || errors.Is(err, context.DeadlineExceeded) {
		<-ctx.Done() // a short DialTimeout must not cut the checks short
	}
	cancel()
	checks.Wait()

	_, idle := n.silence()
	if elapsed := time.Since(began); elapsed >= limit && idle > elapsed && otherWorks.Load() {
		n.abandon(began)
	}
}
