package testenv

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// recorder notes how a test would have ended.
type recorder struct {
	testing.TB
	outcome string
}

func (r *recorder) Fatalf(format string, args ...any) { r.end("fail: "+format, args) }
func (r *recorder) Skipf(format string, args ...any)  { r.end("skip: "+format, args) }

func (r *recorder) end(format string, args []any) {
	r.outcome = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestMissingProgramSkipsExceptInCI(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ ci, program, want string }{
		{"", "no-such-program", "skip: needs no-such-program in PATH"},
		{"true", "no-such-program", "fail: CI is set, and this test needs no-such-program in PATH"},
		{"true", self, ""},
	} {
		t.Setenv("CI", tt.ci)
		r, done := &recorder{TB: t}, make(chan struct{})
		go func() {
			defer close(done)
			NeedPrograms(r, self, tt.program)
		}()
		if <-done; r.outcome != tt.want {
			t.Errorf("CI=%q, %s: got %q, want %q", tt.ci, tt.program, r.outcome, tt.want)
		}
	}
}

func TestFullLengthInCIOrOnRequest(t *testing.T) {
	for _, tt := range []struct {
		ci, full string
		want     bool
	}{{"", "", false}, {"true", "", true}, {"", "1", true}} {
		t.Setenv("CI", tt.ci)
		t.Setenv("FULL", tt.full)
		if want := tt.want && !testing.Short(); Full() != want {
			t.Errorf("CI=%q FULL=%q: got %v, want %v", tt.ci, tt.full, Full(), want)
		}
	}
}

func TestPollerReturnsTheDelayOrFailsAfterTheTimeout(t *testing.T) {
	for _, tt := range []struct {
		maxInterval, trueAfter time.Duration
		want                   string
	}{
		{0, 0, "0s"},
		{0, 2500 * time.Millisecond, "3s"},
		{4 * time.Second, 8 * time.Second, "11s"},
		{0, time.Hour, "fail: not within 10s: it holds"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, p, began := &recorder{TB: t}, Poller{time.Second, tt.maxInterval}, time.Now()
			go func() {
				r.outcome = p.Eventually(r, 10*time.Second, "it holds", func() bool { return time.Since(began) >= tt.trueAfter }).String()
			}()
			time.Sleep(time.Minute)
			if synctest.Wait(); r.outcome != tt.want {
				t.Errorf("%+v, true after %v: got %q, want %q", p, tt.trueAfter, r.outcome, tt.want)
			}
		})
	}
}
