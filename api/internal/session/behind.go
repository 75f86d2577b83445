package session

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// behindCheckEvery is how often a node with sessions checks whether it is behind.
const behindCheckEvery = time.Second

var nodeBehind = &closeReason{code: websocket.CloseTryAgainLater, text: "this node cannot keep up with the leader; use another node"}

// behindCheck closes the sessions of a node that is behind. Their clients would stay online, but get
// no mail and never learn that a lease has ended.
type behindCheck struct {
	started sync.Once
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// start begins the checks. Only the first call, for the first session, has an effect.
func (b *behindCheck) start(s *Server) {
	b.started.Do(func() {
		var ctx context.Context
		ctx, b.cancel = context.WithCancel(context.Background())
		b.running.Go(func() { s.dismissWhileBehind(ctx) })
	})
}

func (s *Server) dismissWhileBehind(ctx context.Context) {
	wasBehind := false
	for range backoff.Ticks(ctx, behindCheckEvery) {
		isBehind := s.Node.Status().Behind
		if isBehind && !wasBehind {
			s.Log.Warn("this node cannot keep up with the leader, so it closes its sessions: check its disk and its network")
		}
		if wasBehind = isBehind; isBehind {
			s.sessions.Dismiss(backend.ErrBehind)
		}
	}
}

// stop ends the goroutine that start began, if any, and waits for it.
func (b *behindCheck) stop() {
	b.started.Do(func() { b.cancel = func() {} })
	b.cancel()
	b.running.Wait()
}

// dismiss sends the client to another node.
func (c *session) dismiss(why error) {
	if errors.Is(why, backend.ErrShuttingDown) {
		c.wakeWriter(wakeDrain)
	} else {
		c.closeWith(nodeBehind)
	}
}
