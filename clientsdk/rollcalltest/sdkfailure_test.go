package rollcalltest_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func TestLeaveFailedTakesAnyReason(t *testing.T) {
	s := rollcalltest.New(t)
	const start = `"a"&b; `
	for _, session := range []bool{false, true} {
		c := s.Client(clientsdk.Config{Session: session})
		lease, err := c.Register(t.Context(), clientsdk.Registration{ID: "a"})
		if err != nil {
			t.Fatal(err)
		}
		end, err := lease.LeaveFailed(t.Context(), "\"a\"&b;\n\xff"+strings.Repeat("x", 2<<20))
		if err != nil || !end.Died() || end.Reason != start+strings.Repeat("x", wire.MaxReason-len(start)) {
			t.Fatalf("session = %t: %+v, %v", session, end, err)
		}
		if again, err := c.ReleaseFailed(t.Context(), "a", end.Epoch, "other"); err != nil || again.Reason != end.Reason {
			t.Errorf("session = %t: repeated: %+v, %v", session, again, err)
		}
	}
}

func TestReleaseFailedFreesTheLockAtOnce(t *testing.T) {
	c := rollcalltest.New(t).Client()
	lock := mustAcquire(t, c)
	if err := lock.ReleaseFailed(t.Context(), "exit code 7"); err != nil {
		t.Fatal(err)
	}
	if end, err := c.Release(t.Context(), lock.ID(), lock.Epoch()); err != nil || end.Reason != "exit code 7" {
		t.Errorf("end record %+v, %v", end, err)
	}
	next, err := c.TryAcquire(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	mustRelease(t, next)
}

func TestLeadReportsAPanicButNoError(t *testing.T) {
	c := rollcalltest.New(t).Client()
	for _, panics := range []bool{false, true} {
		var id string
		var epoch uint64
		func() {
			defer func() {
				if got := recover() != nil; got != panics {
					t.Errorf("the caller saw a panic: %t", got)
				}
			}()
			_ = c.Lead(t.Context(), "job", func(ctx context.Context, e uint64) error {
				lock, err := c.LockState(ctx, "job")
				if err != nil {
					return err
				}
				if id, epoch = lock.Holders[0].ID, e; panics {
					panic("crash")
				}
				return errors.New("stepping down")
			})
		}()
		if end, err := c.Release(t.Context(), id, epoch); err != nil || end.Failed != panics {
			t.Errorf("panics = %t: end record %+v, %v", panics, end, err)
		}
	}
}

// refusingReports is a proxy that knows only the plain release.
type refusingReports struct{ next http.RoundTripper }

func (p refusingReports) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Has("failed") {
		return &http.Response{StatusCode: http.StatusForbidden, Body: http.NoBody, Request: r}, nil
	}
	return p.next.RoundTrip(r)
}

func TestARefusedReportFreesALockButHidesNoDeath(t *testing.T) {
	c := rollcalltest.New(t).Client(clientsdk.Config{WrapTransport: func(next http.RoundTripper) http.RoundTripper { return refusingReports{next} }})
	if err := mustAcquire(t, c).ReleaseFailed(t.Context(), "exit code 7"); err != nil {
		t.Fatal(err)
	}
	next, err := c.TryAcquire(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	mustRelease(t, next)

	lease, err := c.Register(t.Context(), clientsdk.Registration{ID: "a"})
	if err != nil {
		t.Fatal(err)
	}
	if end, err := lease.LeaveFailed(t.Context(), "exit code 7"); err == nil {
		t.Errorf("the lease has left, instead of expiring: %+v", end)
	}
}

func TestExceedingTheMaxHoldIsAFailure(t *testing.T) {
	c := rollcalltest.New(t).Client()
	lock := mustAcquire(t, c, clientsdk.LockMaxHold(time.Millisecond))
	<-lock.Context().Done()
	mustRelease(t, lock)
	if end, err := c.Release(t.Context(), lock.ID(), lock.Epoch()); err != nil || end.Reason != "the maximum hold time has passed (1ms)" {
		t.Errorf("end record %+v, %v", end, err)
	}
}
