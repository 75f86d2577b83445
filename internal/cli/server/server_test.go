package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/node/config"
)

var rollcall = clitest.Of(func() []*cobra.Command { return Commands("dev") })

// TestGCPercent: a small heap may double, a large one may grow by 35 %, and by more while
// the collector is busy.
func TestGCPercent(t *testing.T) {
	for _, c := range []struct {
		live uint64
		set  int
		busy float64
		want int
	}{
		{0, 100, 0, 100},
		{1 << 20, 35, 0, 100},
		{32 << 20, 35, 0, 100},
		{64 << 20, 50, 0, 50},
		{128 << 20, 35, 0, 35},
		{1 << 40, 35, 0, 35},
		{1 << 40, 35, 0.1, 53},
		{1 << 40, 53, 0.1, 80},
		{1 << 40, 80, 0.1, 100},
		{1 << 40, 100, 0.1, 100},
		{1 << 40, 80, 0.04, 80},
		{1 << 40, 100, 0.02, 35},
		{64 << 20, 67, 0, 50},
	} {
		if got := gcPercent(c.live, c.set, c.busy, false); got != c.want {
			t.Errorf("gcPercent(%d, %d, %v) = %d, want %d", c.live, c.set, c.busy, got, c.want)
		}
	}
}

func TestCalmNodeCollectsEarlier(t *testing.T) {
	for live, want := range map[uint64]int{16 << 20: 100, 32 << 20: 50, 64 << 20: 35} {
		if got := gcPercent(live, 100, 0, true); got != want {
			t.Errorf("%d live bytes get GOGC=%d, want %d", live, got, want)
		}
	}
}

// TestTuneGarbageCollector: the setting follows the live heap, unless GOGC is set in
// the environment, and ends with ctx.
func TestTuneGarbageCollector(t *testing.T) {
	before := debug.SetGCPercent(100)
	t.Cleanup(func() { debug.SetGCPercent(before) })
	ballast := make([]byte, 256<<20)
	runtime.GC() // now it counts as alive
	for _, c := range []struct {
		env  string
		want int
	}{{"", 35}, {"77", 100}} {
		t.Setenv("GOGC", c.env)
		debug.SetGCPercent(100)
		tuneForAWhile(t)
		if set := debug.SetGCPercent(100); set != c.want {
			t.Errorf("with GOGC=%q the setting is %d, want %d", c.env, set, c.want)
		}
	}
	runtime.KeepAlive(ballast)
}

func tuneForAWhile(t *testing.T) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			tuneGarbageCollector(ctx)
		}()
		time.Sleep(10 * gcTuneInterval) // virtual
		cancel()
		<-done
	})
}

// TestProfilesAreServed: profiles of the heap and of blocked goroutines are served until
// ctx is done.
func TestProfilesAreServed(t *testing.T) {
	p, err := listenForProfiles("127.0.0.1:0", &config.Security{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.serve(ctx)
	}()
	url := "http://" + p.listener.Addr().String() + "/debug/pprof/"
	for _, name := range []string{"heap", "mutex", "block", "goroutine?debug=1"} {
		response, err := http.Get(url + name)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusOK || len(body) == 0 {
			t.Errorf("%s: status %d, %d bytes, %v", name, response.StatusCode, len(body), err)
		}
	}
	cancel()
	<-done
	if _, err := http.Get(url + "heap"); err == nil {
		t.Error("profiles are served after the end")
	}
}

// TestProfilesAreServedOnLoopbackOnly: profiles show what is in memory.
func TestProfilesAreServedOnLoopbackOnly(t *testing.T) {
	for _, addr := range []string{":6060", "0.0.0.0:6060", "192.0.2.1:6060", "6060"} {
		_, err := listenForProfiles(addr, &config.Security{})
		var exited *exit.Error
		if !errors.As(err, &exited) || exited.Code != exit.Usage || !strings.Contains(err.Error(), "debug-addr") {
			t.Errorf("%s: %v", addr, err)
		}
	}
	if p, err := listenForProfiles("", &config.Security{}); p != nil || err != nil {
		t.Errorf("without an address: %v, %v", p, err)
	}
}
