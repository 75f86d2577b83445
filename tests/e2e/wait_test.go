//go:build e2e || e2e_docker

package e2e_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var eventually = testenv.Poller{Interval: 20 * time.Millisecond}.Eventually

// within returns an error for testenv.BestOfThree if something took longer than its bound.
func within(bound, took time.Duration, what string) error {
	if took > bound {
		return fmt.Errorf("%s: %v, want at most %v", what, took, bound)
	}
	return nil
}

// checkNoLeader checks that a node without a quorum refuses a request within a bound.
func checkNoLeader(t *testing.T, method, endpoint, path string, body any, bound time.Duration) {
	t.Helper()
	testenv.BestOfThree(t, func() error {
		a := ask(method, endpoint, path, body, nil, patience)
		if a.problem.Code != wire.CodeNoLeader {
			t.Errorf("%s %s: %s, want no_leader", method, path, a)
		}
		return within(bound, a.took, "the refusal of "+method+" "+path)
	})
}

// throughout checks that the condition holds for as long as that.
func throughout(t *testing.T, span time.Duration, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for started := time.Now(); time.Since(started) < span; <-tick.C {
		if !condition() {
			t.Fatalf("after %v, no longer: %s", time.Since(started), what)
		}
	}
}

// pass lets time go by, for what has to last; less if ctx ends.
func pass(ctx context.Context, span time.Duration) {
	timer := time.NewTimer(span)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
