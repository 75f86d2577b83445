package transport

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"runtime"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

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
	case runtime.GOOS == "js": // the CORS policy of older nodes does not allow the header
		return 0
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
func (k *Call) waited(r *Reply) time.Duration {
	var renewed struct {
		WaitedMS int64 `json:"waited_ms"`
	}
	if k.Background == 0 || json.Unmarshal(r.Body, &renewed) != nil {
		return 0
	}
	return min(max(time.Duration(renewed.WaitedMS)*time.Millisecond, 0), r.RTT)
}

// refusesBackground reports whether err comes from a node that is too old to know
// requestHeader.Background or RTTMS.
func refusesBackground(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && p.Code == wire.CodeInvalidRequest && (p.Field == "background" || p.Field == "rtt_ms")
}
