package longlived

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestCloseDoesNotWaitForever checks that close returns though a goroutine does not,
// such as one that reads from a hanging disk.
func TestCloseDoesNotWaitForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := NewPool("sessions", 1)
		if err := st.Enter(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if err := st.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second+forcedCloseTimeout {
			t.Errorf("closed after %v with %v", time.Since(began), err)
		}
		st.Leave()
		if err := st.Close(t.Context()); err != nil {
			t.Errorf("close with nothing open: %v", err)
		}
	})
}
