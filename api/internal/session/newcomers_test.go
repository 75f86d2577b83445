package session

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/registry"
)

// waitRecorder is a node that records which commands may wait for others.
type waitRecorder struct {
	*backendtest.Node
	waits []bool
}

func (n *waitRecorder) Do(_ context.Context, _ registry.Command, opts backend.CommitOptions) (registry.Result, error) {
	n.waits = append(n.waits, opts.Step > 0)
	return registry.Result{}, backend.ErrNoLeader
}

func TestFirstRegistrationWaitsOnlyForOtherNewcomers(t *testing.T) {
	const (
		register = `{"op":"register","rid":1,"id":"a"}`
		join     = `{"op":"join","rid":1,"id":"a","owner":"ann","rooms":[]}`
		leave    = `{"op":"leave","rid":1,"id":"a","epoch":1}`
	)
	type request struct {
		session int
		frame   string
	}

	for _, test := range []struct {
		name     string
		sessions int
		pause    time.Duration // before the requests
		requests []request
		want     []bool
	}{
		{"alone", 1, 0, []request{{0, register}}, []bool{false}},
		{"the last two of a storm do not wait", 4, 0, []request{{0, register}, {1, register}, {2, register}, {3, register}}, []bool{true, true, false, false}},
		{"nor does a later request", 4, 0, []request{{0, register}, {0, register}}, []bool{true, false}},
		{"nor another op", 4, 0, []request{{0, leave}, {1, register}, {2, register}}, []bool{false, true, false}},
		{"a join waits like a registration", 4, 0, []request{{0, join}}, []bool{true}},
		{"sessions of the last period count", 4, newcomerPeriod, []request{{0, register}, {1, register}, {2, register}}, []bool{true, true, false}},
		{"silent sessions are forgotten", 4, 2 * newcomerPeriod, []request{{0, register}}, []bool{false}},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := &waitRecorder{Node: backendtest.New(0)}
				s := newServer(t, node)
				defer s.Stop()

				var sessions []*session
				for range test.sessions {
					sessions = append(sessions, newSession(s, jsonFrames))
				}
				time.Sleep(test.pause)

				for _, q := range test.requests {
					_ = sessions[q.session].handleFrame(websocket.TextMessage, []byte(q.frame))
					sessions[q.session].workers.Wait()
				}
				if !slices.Equal(node.waits, test.want) {
					t.Errorf("the commands may wait: %v, want %v", node.waits, test.want)
				}
			})
		})
	}
}
