package session

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/registry"
)

// slowGate admits each caller after a time.
type slowGate time.Duration

func (g slowGate) Wait() { time.Sleep(time.Duration(g)) }

// leaveRecorder is a node that records the leaves that reach it before their timeout.
type leaveRecorder struct {
	*backendtest.Node
	mu     sync.Mutex // guards epochs
	epochs []uint64
}

func (n *leaveRecorder) Do(ctx context.Context, c registry.Command, _ backend.CommitOptions) (registry.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if leave, ok := c.(*registry.Leave); ok && ctx.Err() == nil {
		n.epochs = append(n.epochs, leave.Epoch)
	}
	return registry.Result{}, backend.ErrNoLeader
}

func TestFirstRequestsWaitInOrderAndHeartbeatsOvertakeThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &leaveRecorder{Node: backendtest.New(0)}
		s := newServer(t, node)
		defer s.Stop()
		s.Gates.Request = slowGate(time.Minute)
		c, start := newSession(s, jsonFrames), time.Now()
		var want []uint64
		for epoch := uint64(1); epoch <= 2*arrivalRequests; epoch++ {
			_ = c.handleFrame(websocket.TextMessage, fmt.Appendf(nil, `{"op":"leave","rid":%d,"id":"a","epoch":%[1]d}`, epoch))
			want = append(want, epoch)
		}
		_ = c.handleFrame(websocket.TextMessage, []byte(`{"op":"heartbeats","rid":100}`))
		synctest.Wait()
		c.mu.Lock()
		if frames := string(c.pending.frames); c.pending.count != 1 || !strings.Contains(frames, `"rid":100`) || time.Since(start) > 0 {
			t.Errorf("after %v the responses are %q, want only one to the heartbeats, at once", time.Since(start), frames)
		}
		c.mu.Unlock()

		c.workers.Wait()
		if !slices.Equal(node.epochs, want) {
			t.Errorf("the node got the epochs %v, want %v", node.epochs, want)
		}
		if took := time.Since(start); took != arrivalRequests*time.Minute {
			t.Errorf("the requests took %v, want a minute for each of the first %d", took, arrivalRequests)
		}
	})
}
