package main

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// fakeLock has one holder at a time, and a handover takes 10 ms.
type fakeLock struct {
	slot    chan struct{}
	token   atomic.Uint64
	step    uint64 // by which the token grows
	starves bool   // the first contender never gets the lock
}

func (*fakeLock) nodes() []*localcluster.Process { return nil }

func (f *fakeLock) openContender(_ context.Context, number int, _ string) (contender, error) {
	slot := f.slot
	if f.starves && number == 0 {
		slot = nil
	}
	return contender{
		acquire: func(ctx context.Context) (uint64, error) {
			select {
			case slot <- struct{}{}:
				return f.token.Add(f.step), backoff.Wait(ctx, 10*time.Millisecond)
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		},
		release: func(context.Context) error { <-slot; return nil },
		close:   func() {},
	}, nil
}

func TestHandoversAreCountedAndChecked(t *testing.T) {
	for name, c := range map[string]struct {
		lock *fakeLock
		want error
	}{
		"correct":    {&fakeLock{step: 1}, nil},
		"same token": {&fakeLock{step: 0}, errOrder},
		"unfair":     {&fakeLock{step: 1, starves: true}, errStarved},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				c.lock.slot = make(chan struct{}, 1)
				got, err := measureHandovers(ctx, c.lock, 200, time.Second)
				if !errors.Is(err, c.want) || err == nil && (got[0] < 99 || got[0] > 101) {
					t.Errorf("%v (%v), want 100 per second or %v", got, err, c.want)
				}
			})
		})
	}
}

func TestSecondHolderIsNoticed(t *testing.T) {
	r := &referee{turns: make([]int, 2)}
	r.holding.Lock()
	if err := r.hold(1, 1); !errors.Is(err, errOverlap) {
		t.Errorf("hold = %v, want %v", err, errOverlap)
	}
}
