package logqueue

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestBlockedDestinationCostsOnlyTheNewestRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q := New(w)
		q.OnResume = func(dropped uint64) { fmt.Fprintln(q, "dropped", dropped) }
		const fit = Capacity / 1024
		var want strings.Builder
		began := time.Now()
		for i := range fit + 7 {
			fmt.Fprintf(q, "%1023d\n", i)
			if i < fit {
				fmt.Fprintf(&want, "%1023d\n", i)
			}
		}
		q.Flush(time.Second)
		if took := time.Since(began); took != time.Second || q.Dropped() != 7 || q.Idle() {
			t.Errorf("took %v, dropped %d, idle %v", took, q.Dropped(), q.Idle())
		}
		go func() {
			q.Flush(time.Second)
			w.Close()
		}()
		if got, err := io.ReadAll(r); err != nil || string(got) != want.String()+"dropped 7\n" {
			t.Errorf("got %d bytes that end with %q, %v", len(got), got[max(0, len(got)-30):], err)
		}
	})
}

func TestFailedWritesCountAsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		r.Close()
		q := New(w)
		q.OnResume = func(uint64) { t.Error("OnResume was called for a destination that still fails") }
		for range 3 {
			fmt.Fprintln(q, strings.Repeat("x", Capacity/2))
			q.Flush(time.Second)
		}
		if q.Dropped() != 3 || !q.Idle() {
			t.Errorf("dropped %d, idle %v", q.Dropped(), q.Idle())
		}
	})
}
