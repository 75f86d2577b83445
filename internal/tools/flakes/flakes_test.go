package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// drain runs the queue's batches one after another. A round of each test takes the given time.
func drain(duration time.Duration, maxRounds int, costs ...time.Duration) (tests []*test) {
	q, cost := &queue{deadline: time.Now().Add(duration), maxRounds: maxRounds}, map[*test]time.Duration{}
	for _, c := range costs {
		t := new(test)
		tests, q.waiting, cost[t] = append(tests, t), append(q.waiting, t), c
	}
	for t, rounds := q.take(); t != nil; t, rounds = q.take() {
		took := time.Duration(rounds) * cost[t]
		time.Sleep(took)
		q.put(t, batch{took: took, perRound: cost[t], rounds: rounds})
	}
	return tests
}

func TestTestsShareTheDurationEqually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		tests := drain(20*time.Minute, 1000, time.Millisecond, time.Second, 10*time.Second)

		// The quick test needs one second for all its rounds, and leaves ten minutes to each other test.
		for i, want := range [][2]int{{1000, 1000}, {570, 630}, {57, 63}} {
			if got := tests[i].rounds; got < want[0] || got > want[1] {
				t.Errorf("test %d ran %d rounds, want %d to %d", i, got, want[0], want[1])
			}
		}
		if over := time.Since(began) - 20*time.Minute; over < 0 || over > 10*time.Second {
			t.Errorf("the run ended %v after its duration, want at most one slow round", over)
		}
	})
}

func TestEveryTestRunsOnceDespiteTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for i, test := range drain(time.Second, 1000, time.Minute, time.Minute, time.Millisecond) {
			if test.rounds != 1 {
				t.Errorf("test %d ran %d rounds, want 1", i, test.rounds)
			}
		}
	})
}

func TestASlowStartDoesNotCountAsARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{result: []byte(": TestA (")}
		time.Sleep(time.Minute)
		for range 3 {
			fmt.Fprintln(r, "=== RUN   TestA")
			time.Sleep(time.Second)
			fmt.Fprintln(r, "--- PASS: TestA (0.00s)")
		}
		time.Sleep(time.Minute)
		fmt.Fprintln(r, "PASS")

		if got := r.last.Sub(r.first); got != 2*time.Second {
			t.Errorf("the rounds after the first took %v, want 2s", got)
		}
	})
}

func TestRareFailuresAndCrashesAreReported(t *testing.T) {
	var out strings.Builder
	o := options{packages: []string{"./testdata/sample"}, pattern: ".", dir: t.TempDir(), duration: time.Hour, rounds: 4, jobs: 2}
	t.Setenv("SAMPLE_COUNTER", filepath.Join(t.TempDir(), "counter"))
	if err := run(t.Context(), o, &out); err == nil || !strings.Contains(err.Error(), "2 of 3 tests failed") {
		t.Fatalf("run = %v\n%s", err, &out)
	}

	for file, wants := range map[string][]string{
		"rounds.tsv": {"\tTestPasses\t4\t0\t", "\tTestFailsInItsThirdRound\t4\t1\t", "\tTestCrashes\t4\t4\t", "\tTestSkips\t0\t0\t"},
		"failures/testdata-sample.TestFailsInItsThirdRound.log": {"bad luck"},
		"failures/testdata-sample.TestCrashes.log":              {"exit status 3"},
	} {
		text, err := os.ReadFile(filepath.Join(o.dir, file))
		for _, want := range wants {
			if !strings.Contains(string(text), want) {
				t.Errorf("%s lacks %q (%v):\n%s", file, want, err, text)
			}
		}
	}
	if want := "TestFailsInItsThirdRound failed in 1 of 4 rounds"; !strings.Contains(out.String(), want) {
		t.Errorf("the output lacks %q:\n%s", want, &out)
	}
}
