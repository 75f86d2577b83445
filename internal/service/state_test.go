package service

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

var errNoLeader = errors.New("no leader is known")

type vitals struct {
	status                      api.Status
	blocked, installing, behind bool
	applying, frozen            bool
}

type fakeNode struct {
	mu      sync.Mutex
	vitals  vitals
	applied uint64
}

func (n *fakeNode) set(v vitals) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.vitals = v
}

func (n *fakeNode) get() vitals {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.vitals
}

func (n *fakeNode) Status() api.Status { return n.get().status }
func (n *fakeNode) Installing() bool   { return n.get().installing }
func (n *fakeNode) WaitsForDisk() bool { return n.get().frozen }
func (n *fakeNode) Behind() bool       { return n.get().behind }

func (n *fakeNode) Probe(ctx context.Context) {
	for n.get().blocked && backoff.Sleep(ctx, time.Millisecond*100) {
	}
}

func (n *fakeNode) Applied() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.vitals.applying {
		n.applied++
	}
	return n.applied
}

// observeFake lets a state observe a node until the test ends.
func observeFake(t *testing.T, s *State, v vitals) *fakeNode {
	n := &fakeNode{vitals: v}
	go s.Observe(t.Context(), n)
	for !s.Report().Running {
		time.Sleep(time.Millisecond)
	}
	return n
}

func TestHealthDependsOnTheNodeAlone(t *testing.T) {
	stuck := errors.New("stuck")
	for name, c := range map[string]struct {
		vitals vitals
		want   error
	}{
		"no quorum":                     {vitals{status: api.Status{Ready: errNoLeader}}, nil},
		"deadlock":                      {vitals{blocked: true}, errBlocked},
		"blocked by a long snapshot":    {vitals{blocked: true, installing: true}, nil},
		"blocked by a frozen disk":      {vitals{blocked: true, frozen: true}, nil},
		"Raft's loop makes no progress": {vitals{status: api.Status{Ready: stuck, Stuck: stuck}}, stuck},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewState()
			n := observeFake(t, s, c.vitals)
			time.Sleep(time.Hour)
			if got := s.Report().Unhealthy; !errors.Is(got, c.want) {
				t.Errorf("%s: unhealthy is %v, want %v", name, got, c.want)
			}
			n.set(vitals{})
			time.Sleep(time.Second)
			if r := s.Report(); r.Unhealthy != nil || r.Unready != nil {
				t.Errorf("%s: after recovery: %+v", name, r)
			}
		})
	}
}
