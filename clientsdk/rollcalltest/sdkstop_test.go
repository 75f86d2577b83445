package rollcalltest_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// A program defers Close and Leave(ctx), and a signal ends ctx.
func TestALeaveWithAnEndedContextIsDoneWhenCloseReturns(t *testing.T) {
	s := rollcalltest.New(t)
	for _, session := range []bool{false, true} {
		id := fmt.Sprint("session-", session)
		client := s.Client(clientsdk.Config{Session: session})
		ctx, cancel := context.WithCancel(t.Context())
		lease, err := client.Register(ctx, clientsdk.Registration{ID: id})
		cancel()
		if err != nil {
			t.Fatal(err)
		}

		_, _ = lease.Leave(ctx)
		client.Close()

		got, err := s.Client().Lease(t.Context(), id)
		if err != nil || got.Certificate == nil || got.Certificate.Cause != "left" {
			t.Errorf("%s: got %+v and %v, want a lease that has left", id, got, err)
		}
	}
}
