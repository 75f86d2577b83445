package testenv

import (
	"fmt"
	"os"
	"path/filepath"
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
func (r *recorder) Skip(args ...any)                  { r.end("skip: %v", args) }
func (r *recorder) Errorf(format string, args ...any) { r.end("fail: "+format, args) }

// outcomeOf returns how a test with that body ends. It is empty if the test passes.
func outcomeOf(t *testing.T, body func(testing.TB)) string {
	r, done := &recorder{TB: t}, make(chan struct{})
	go func() {
		defer close(done)
		body(r)
	}()
	<-done
	return r.outcome
}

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
		if got := outcomeOf(t, func(t testing.TB) { NeedPrograms(t, self, tt.program) }); got != tt.want {
			t.Errorf("CI=%q, %s: got %q, want %q", tt.ci, tt.program, got, tt.want)
		}
	}
}

func TestUnavailableSkipsAndIsRecordedInCI(t *testing.T) {
	path := filepath.Join(t.TempDir(), "skipped")
	t.Setenv("CI", "true")
	t.Setenv("SKIPPED_TESTS", path)
	for _, what := range []string{"Linux 6.5", "runitor"} {
		if got := outcomeOf(t, func(t testing.TB) { Unavailable(t, "%s", what) }); got != "skip: needs "+what {
			t.Errorf("%s: got %q, want a skip", what, got)
		}
	}

	want := t.Name() + " needs Linux 6.5\n" + t.Name() + " needs runitor\n"
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestTimingSkipsOnlyOnRequest(t *testing.T) {
	for value, want := range map[string]string{"": "", "1": "skip: it bounds real time: run it alone, or make test-timing"} {
		t.Setenv("SKIP_TIMING", value)
		if got := outcomeOf(t, Timing); got != want {
			t.Errorf("SKIP_TIMING=%q: got %q, want %q", value, got, want)
		}
	}
}

func TestBestOfThreeStopsAtTheFirstSuccess(t *testing.T) {
	for _, tt := range []struct {
		misses, attempts int
		want             string
	}{{0, 1, ""}, {2, 3, ""}, {3, 3, "fail: all three attempts missed the bound:\nmiss 1\nmiss 2\nmiss 3"}} {
		attempts := 0
		got := outcomeOf(t, func(t testing.TB) {
			BestOfThree(t, func() error {
				if attempts++; attempts <= tt.misses {
					return fmt.Errorf("miss %d", attempts)
				}
				return nil
			})
		})
		if got != tt.want || attempts != tt.attempts {
			t.Errorf("%d misses: got %q after %d attempts, want %q after %d", tt.misses, got, attempts, tt.want, tt.attempts)
		}
	}
}

func TestFullLengthOnlyOnRequest(t *testing.T) {
	for _, tt := range []struct {
		ci, full string
		want     bool
	}{{"", "", false}, {"true", "", false}, {"", "1", true}} {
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
