//nolint:errcheck // the releases are deferred as in a program, and wantEnd checks their results
package rollcalltest_test

import (
	"context"
	"net/http"
	"regexp"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func crash() {
	var counts map[string]int
	counts["bug"]++ //nolint:staticcheck // the panic begins in the runtime
}

// wantEnd checks that a lease has left, and that it has failed for a reason that matches, unless that is "".
func wantEnd(t *testing.T, c *clientsdk.Client, id, reason string) {
	t.Helper()
	end := must(c.Lease(t.Context(), id, clientsdk.Linearizable))(t).Certificate
	if end == nil || end.Cause != "left" || end.Failed != (reason != "") || !regexp.MustCompile(reason).MatchString(end.Reason) {
		t.Errorf("%s ended with %+v, want the reason %q", id, end, reason)
	}
}

func TestADeferredLeaveReportsAPanic(t *testing.T) {
	const site = `^panic in rollcalltest_test\.crash \(sdkpanic_test\.go:\d+\)$`
	c, ctx := rollcalltest.New(t).Client(), context.Background()

	var id string
	register := func() *clientsdk.Lease {
		l := keep(t, c, clientsdk.Registration{})
		id = l.ID()
		return l
	}
	acquire := func(options ...clientsdk.LockOption) *clientsdk.Lock {
		l := mustAcquire(t, c, options...)
		id = l.ID()
		return l
	}

	for name, test := range map[string]struct {
		run    func()
		reason string
	}{
		"a lease": {func() { defer register().Leave(ctx); crash() }, site},
		"in a closure": {func() {
			l := register()
			defer func() { l.Leave(ctx) }()
			crash()
		}, site},
		"a child": {func() {
			child := must(register().AddChild(ctx, clientsdk.ChildRegistration{}))(t)
			id = child.ID()
			defer child.Leave(ctx)
			crash()
		}, site},
		"a lock":             {func() { defer acquire().Release(ctx); crash() }, ""},
		"an explicit reason": {func() { defer register().LeaveFailed(ctx, "mine"); crash() }, "^mine$"},
		"a lock per request": {func() { defer acquire(clientsdk.LockPerRequest()).Release(ctx); crash() }, ""},
		"in an HTTP handler": {func() {
			http.HandlerFunc(func(http.ResponseWriter, *http.Request) { defer register().Leave(ctx); crash() }).ServeHTTP(nil, nil)
		}, ""},
		"a lease for the cleanup": {func() {
			defer func() { register().Leave(ctx) }()
			crash()
		}, ""},
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s: the panic did not continue", name)
				}
			}()
			test.run()
		}()
		t.Run(name, func(t *testing.T) { wantEnd(t, c, id, test.reason) })
	}
}

func TestARecoveredPanicOrGoexitIsNoFailure(t *testing.T) {
	c := rollcalltest.New(t).Client()
	for _, work := range []func(){runtime.Goexit, func() { defer func() { _ = recover() }(); crash() }} {
		l := keep(t, c, clientsdk.Registration{})
		var wg sync.WaitGroup
		wg.Go(func() { defer l.Leave(t.Context()); work() })
		wg.Wait()
		wantEnd(t, c, l.ID(), "")
	}
}

func TestAPanicDuringTheMinimumHoldIsNoFailure(t *testing.T) {
	s := rollcalltest.New(t)
	c := s.Client()
	lock := mustAcquire(t, c, clientsdk.LockMinHold(time.Hour))
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so another goroutine waits for the hold

	func() {
		defer func() { _ = recover() }()
		defer lock.Release(ctx)
		crash()
	}()
	c.Close()
	wantEnd(t, s.Client(), lock.ID(), "")
}
