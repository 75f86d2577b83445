package probing

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/callback"
)

var errSick = errors.New("sick")

func TestAnyAsksAtOnceAndLeavesNobodyBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Int32
		slow := func(ctx context.Context) error {
			defer ended.Add(1)
			return backoff.Wait(ctx, time.Hour)
		}
		quick := func(ctx context.Context) error { return backoff.Wait(ctx, time.Second) }
		start := time.Now()
		if err := Any(slow, quick, slow)(t.Context()); err != nil || time.Since(start) != time.Second {
			t.Errorf("%v after %v, want success after the quickest", err, time.Since(start))
		}
		if ended.Load() != 2 {
			t.Error("the slow ones were not waited for")
		}
		start = time.Now()
		bad := func(ctx context.Context) error { return errors.Join(backoff.Wait(ctx, time.Second), errSick) }
		if err := Any(bad, bad)(t.Context()); !errors.Is(err, errSick) || time.Since(start) != time.Second {
			t.Errorf("%v after %v, want both, at once", err, time.Since(start))
		}
	})
}

func TestAllNeedsEveryOne(t *testing.T) {
	well := func(context.Context) error { return nil }
	sick := func(context.Context) error { return errSick }
	mad := func(context.Context) error { panic("in a probe") }
	if err := All(well, well)(t.Context()); err != nil {
		t.Error(err)
	}
	if err := All(well, sick)(t.Context()); !errors.Is(err, errSick) {
		t.Errorf("got %v", err)
	}
	if err := Any(mad, sick)(t.Context()); err == nil || !strings.Contains(err.Error(), "in a probe") {
		t.Errorf("got %v", err)
	}
	for _, none := range []Probe{Any(), All()} {
		if err := none(t.Context()); !errors.Is(err, ErrNoProbe) {
			t.Errorf("got %v", err)
		}
	}
}

func TestProbesMayEndTheirGoroutine(t *testing.T) {
	exits := func(context.Context) error { runtime.Goexit(); return nil }
	well := func(context.Context) error { return nil }
	if err := Any(exits, well)(t.Context()); err != nil {
		t.Error(err)
	}
	for _, probe := range []Probe{All(exits, well), Any(exits)} {
		if err := probe(t.Context()); !errors.Is(err, callback.ErrGoexit) {
			t.Errorf("got %v", err)
		}
	}
}
