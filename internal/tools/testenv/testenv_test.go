package testenv

import (
	"fmt"
	"os"
	"runtime"
	"testing"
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
