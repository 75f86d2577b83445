package main

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
)

type fakeMail struct {
	loses int // messages that it acknowledges without storing them

	mu     sync.Mutex
	stored map[string]int
}

func (*fakeMail) nodes() []*localcluster.Process { return nil }

func (f *fakeMail) openSender(context.Context, int) (sender, error) {
	return sender{func(ctx context.Context, mailbox, _ string) error {
		f.mu.Lock()
		if f.loses--; f.loses < 0 {
			f.stored[mailbox]++
		}
		f.mu.Unlock()
		return backoff.Wait(ctx, 10*time.Millisecond)
	}, func() {}}, nil
}

func (f *fakeMail) countMessages(_ context.Context, mailbox string) (int, error) {
	return f.stored[mailbox], nil
}

func TestLostMessageIsNoticed(t *testing.T) {
	for loses, want := range []error{nil, errNotStored} {
		synctest.Test(t, func(t *testing.T) {
			b := &bench{duration: time.Second, size: sizes{writers: 4}}
			got, err := measureMessages((*fakeMail).openSender)(t.Context(), b, &fakeMail{loses: loses, stored: map[string]int{}})
			if !errors.Is(err, want) || err == nil && got[0] != 400 {
				t.Errorf("%d lost: %v (%v), want 400 per second or %v", loses, got, err, want)
			}
		})
	}
}
