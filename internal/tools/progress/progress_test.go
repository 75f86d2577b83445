package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const samples = "github.com/rollcall/rollcall/internal/tools/progress/testdata/"

func TestEveryKindOfFailureIsShownAndFailsTheRun(t *testing.T) {
	var out strings.Builder
	err := run(t.Context(), []string{"-vet=off", "./testdata/passes", "./testdata/fails", "./testdata/crashes", "./testdata/broken"}, &out)
	if err == nil {
		t.Fatalf("the run passed:\n%s", &out)
	}

	for _, want := range []string{"testing 4 packages\n", "ok  \t" + samples + "passes", "got 1, want 2", "panic: in another goroutine", "undefined: misspelled"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "noise") {
		t.Errorf("the output has the log of a test that passed:\n%s", &out)
	}
	for _, want := range []string{"fails TestFails\n", "crashes", "broken\n"} {
		if !strings.Contains(err.Error(), "FAIL "+samples+want) {
			t.Errorf("the summary lacks %q:\n%v", want, err)
		}
	}
	for _, want := range []string{"TestFails/bad", "got 1, want 2"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the summary does not give the cause %q:\n%v", want, err)
		}
	}
}

func TestVerboseRunShowsTheLogsOfTestsThatPass(t *testing.T) {
	var out strings.Builder
	if err := run(t.Context(), []string{"-vet=off", "-v", "./testdata/passes"}, &out); err != nil || !strings.Contains(out.String(), "noise") {
		t.Errorf("run = %v\n%s", err, &out)
	}
}

func TestStatusAppearsWhileNothingEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, goTest := io.Pipe()
		go func() {
			defer goTest.Close()
			time.Sleep(15 * time.Second)
			fmt.Fprint(goTest, `{"Action":"run","Package":"m/slow","Test":"TestA"}
{"Action":"output","Package":"m/untested","Output":"?   \tm/untested\t[no test files]\n"}
{"Action":"skip","Package":"m/untested"}
{"Action":"pass","Package":"m/quick","Test":"TestB"}
{"Action":"output","Package":"m/quick","Output":"ok  \tm/quick\t0.1s\n"}
{"Action":"pass","Package":"m/quick"}
`)
			time.Sleep(10 * time.Second)
		}()

		var out strings.Builder
		if err := newDisplay(&out, 2).follow(events); err != nil {
			t.Fatal(err)
		}
		const want = "... 10s: 0 of 2 packages done, 0 tests passed, 0 failed; compiling\n" +
			"ok  \tm/quick\t0.1s\n" +
			"... 20s: 1 of 2 packages done, 1 tests passed, 0 failed; running slow\n"
		if out.String() != want {
			t.Errorf("got:\n%swant:\n%s", &out, want)
		}
	})
}
