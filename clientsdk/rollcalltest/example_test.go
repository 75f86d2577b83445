package rollcalltest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// This test is the code of docs/guides/sdk.md.

func TestLosingTheLock(t *testing.T) {
	s := rollcalltest.New(t)
	lock, err := s.Client().Acquire(t.Context(), "scheduler", clientsdk.LockTTL(3*time.Second))
	if err != nil {
		t.Fatal(err)
	}

	s.Expire(lock.ID())

	<-lock.Context().Done()
	if cause := context.Cause(lock.Context()); !errors.Is(cause, clientsdk.ErrLockLost) {
		t.Errorf("the lock ended with %v", cause)
	}
}
