package clientsdk

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	maxTurnPolls = 256
	// A waiter without a long poll asks for its turn after askTurnEvery. The pause is longer if all of
	// them together would send more than one request per askTurnGap.
	askTurnEvery = time.Second
	askTurnGap   = time.Millisecond
)

// turnPolls limits the long polls of a client's waiters, because each takes a connection. Only a few
// connect at a time, so that their TLS handshakes leave CPU for renewals. A nil turnPolls limits nothing.
type turnPolls struct {
	open       transport.Semaphore
	connecting transport.Semaphore
	queued     atomic.Int64 // waiters that are in acquire
}

func newTurnPolls() *turnPolls {
	return &turnPolls{open: make(transport.Semaphore, maxTurnPolls), connecting: make(transport.Semaphore, transport.FirstWindow)}
}

// acquire returns the context for a waiter's long polls, and a function to call after the last one. It
// returns a nil function if ctx has ended, or if the waiter should now ask for its turn with a short
// request. That is the case after maxPause at the latest.
func (p *turnPolls) acquire(ctx context.Context, maxPause time.Duration) (_ context.Context, release func()) {
	if p == nil {
		return ctx, func() {}
	}

	pause := max(askTurnEvery, time.Duration(p.queued.Add(1))*askTurnGap)
	defer p.queued.Add(-1)
	paused, cancel := context.WithTimeout(ctx, backoff.Jitter(min(pause, maxPause), 10))
	defer cancel()

	if !p.open.Acquire(paused) {
		return ctx, nil
	}
	if !p.connecting.Acquire(paused) {
		p.open.Release()
		return ctx, nil
	}

	connected := sync.OnceFunc(p.connecting.Release)
	return transport.WithOnConn(ctx, connected), func() {
		connected()
		p.open.Release()
	}
}
