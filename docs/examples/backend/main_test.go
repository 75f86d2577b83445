package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func hello(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") }

func TestBackendServesOnAndLeadsAgainAfterLosingTheLock(t *testing.T) {
	t.Parallel() // Serve takes 5 s to drain
	s := rollcalltest.New(t)
	observer := s.Client()
	ctx, terminate := context.WithCancel(t.Context())
	defer terminate()

	epochs := make(chan uint64, 10)
	result := make(chan error, 1)
	go func() {
		result <- run(ctx, s.Client(), http.HandlerFunc(hello), func(ctx context.Context, epoch uint64) error {
			epochs <- epoch
			return sendReminders(ctx, epoch)
		})
	}()

	first := <-epochs
	lock, err := observer.LockState(ctx, "reminders")
	if err != nil {
		t.Fatal(err)
	}
	s.Expire(lock.Holders[0].ID)

	select {
	case second := <-epochs:
		if second <= first {
			t.Errorf("got the epoch %d, want one above %d", second, first)
		}
	case err := <-result:
		t.Fatalf("the backend ended with %v, want it to lead again", err)
	}

	testenv.Eventually(t, time.Minute, "the instance responds", func() bool {
		page, err := observer.Alive(ctx, clientsdk.Query{Service: "web"})
		if err != nil || len(page.Alive) == 0 {
			return false
		}

		response, err := http.Get("http://" + clientsdk.ReadyAddress(&page.Alive[0]))
		if err != nil {
			return false
		}
		defer response.Body.Close()
		return response.StatusCode == http.StatusOK
	})

	terminate()
	if err := <-result; err != nil {
		t.Errorf("got %v after the stop, want nil", err)
	}
	if lock, err := observer.LockState(t.Context(), "reminders"); err != nil || len(lock.Holders) > 0 {
		t.Errorf("got the lock %+v and the error %v, want a free lock", lock, err)
	}
}

func TestFailedJobStopsTheBackend(t *testing.T) {
	t.Parallel()
	broken := errors.New("the database is gone")

	err := run(t.Context(), rollcalltest.New(t).Client(), http.HandlerFunc(hello), func(context.Context, uint64) error { return broken })

	if !errors.Is(err, broken) {
		t.Errorf("got %v, want %v", err, broken)
	}
}
