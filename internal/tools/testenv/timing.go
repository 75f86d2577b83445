package testenv

import (
	"errors"
	"os"
	"testing"
)

// Timing marks a test that asserts an upper bound on real time, which a busy machine could miss.
// Only a top-level test may call it, because .ci/timing selects the callers by name.
//
// make test-timing runs these tests with nothing beside them. They are skipped if the variable
// SKIP_TIMING is set, as it is in the other stages of CI and in make test, test-all, e2e, race and flakes.
func Timing(t testing.TB) {
	t.Helper()
	if os.Getenv("SKIP_TIMING") != "" {
		t.Skip("it bounds real time: run it alone, or make test-timing")
	}
}

// BestOfThree fails the test if measure returns an error three times in a row. The error is only
// for a missed bound on real time. measure reports every other fault through t, which no later
// attempt undoes.
func BestOfThree(t testing.TB, measure func() error) {
	t.Helper()
	var missed []error
	for range 3 {
		err := measure()
		if err == nil {
			return
		}
		t.Logf("attempt %d of 3: %v", len(missed)+1, err)
		missed = append(missed, err)
	}
	t.Errorf("all three attempts missed the bound:\n%v", errors.Join(missed...))
}
