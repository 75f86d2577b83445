package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// start runs a scheduler until the test ends. The channel gets its result.
func start(t *testing.T, client *clientsdk.Client, db store) <-chan error {
	result := make(chan error, 1)
	go func() {
		defer close(result)
		result <- schedule(t.Context(), client, db, 500*time.Millisecond)
	}()
	t.Cleanup(func() {
		<-result
	})
	return result
}

// awaitLeader returns the holder of the lock as soon as there is one with an epoch above after.
func awaitLeader(t *testing.T, client *clientsdk.Client, after uint64) wire.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for lock, err := range client.WatchLock(ctx, "scheduler") {
		if err != nil {
			t.Fatal(err)
		}
		if len(lock.Holders) > 0 && lock.Holders[0].Epoch > after {
			return lock.Holders[0]
		}
	}
	panic("a watch ends with an error")
}

// awaitRun waits until the job has run with that epoch, which makes the store refuse the one before.
func awaitRun(t *testing.T, db store, epoch uint64) {
	t.Helper()
	testenv.Eventually(t, time.Minute, fmt.Sprint("the store refuses epochs below ", epoch), func() bool { return errors.Is(db.recordRun(epoch-1), errStale) })
}

func TestTheStandbyTakesOverFromALeaderThatIsCutOff(t *testing.T) {
	s, db := rollcalltest.New(t), store(filepath.Join(t.TempDir(), "jobs.db"))
	first, second := s.Client(), s.Client()
	firstResult := start(t, first, db)
	old := awaitLeader(t, second, 0)
	awaitRun(t, db, old.Epoch)
	start(t, second, db)

	s.Disconnect(first)

	if err := <-firstResult; !errors.Is(err, clientsdk.ErrLockLost) || errors.Is(err, errStale) {
		t.Errorf("the old leader ended with %v, want it to stop before the new one starts", err)
	}
	awaitRun(t, db, awaitLeader(t, second, old.Epoch).Epoch)
}

func TestTheStoreRefusesALeaderThatMissedItsExpiry(t *testing.T) {
	s, db := rollcalltest.New(t), store(filepath.Join(t.TempDir(), "jobs.db"))
	client := s.Client()
	paused, err := client.Acquire(t.Context(), "scheduler", clientsdk.LockTTL(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := db.recordRun(paused.Epoch()); err != nil {
		t.Fatal(err)
	}
	start(t, s.Client(), db)

	s.Expire(paused.ID())

	awaitRun(t, db, awaitLeader(t, client, paused.Epoch()).Epoch)
	if err := db.recordRun(paused.Epoch()); !errors.Is(err, errStale) {
		t.Errorf("a write with the old epoch: %v", err)
	}
}
