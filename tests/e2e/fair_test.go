//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"
	"time"
)

// fairly measures again, twice at most, what was not as promised while the machine
// itself was disturbed. A measurement says what is wrong, and what spoiled it.
func fairly(t *testing.T, measure func() (wrong, spoiled string)) {
	t.Helper()
	for again := 2; ; again-- {
		wrong, spoiled := measure()
		if wrong == "" {
			return
		}
		if spoiled == "" || again == 0 {
			t.Error(wrong)
			return
		}
		t.Logf("%s; measured again, since %s", wrong, spoiled)
	}
}

// standstill is what a process may now and then wait for its processor.
const standstill = 50 * time.Millisecond

// vigil looks whether this process runs, as the nodes beside it have to. What it
// returns ends that, and says for how long it did not; empty if it always ran.
func vigil() (disturbed func() string) {
	ended, told := make(chan struct{}), make(chan time.Duration)
	go func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for last, most := time.Now(), time.Duration(0); ; last = time.Now() {
			select {
			case <-tick.C:
				most = max(most, time.Since(last))
			case <-ended:
				told <- max(most, time.Since(last))
				return
			}
		}
	}()
	return func() string {
		close(ended)
		if most := <-told; most > standstill {
			return fmt.Sprintf("the machine stood still for %v", most)
		}
		return ""
	}
}

// elected says that the term is not the one that it had to be; empty if it is.
func (c cluster) elected(t *testing.T, want uint64) string {
	t.Helper()
	if term := c.leader(t).view().Term; term != want {
		return fmt.Sprintf("the term is %d, not %d", term, want)
	}
	return ""
}
