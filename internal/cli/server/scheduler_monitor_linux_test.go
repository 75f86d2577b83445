package server

import (
	"context"
	"runtime"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestSlowSchedulerMonitorRestoresGOMAXPROCS: it raises GOMAXPROCS only while it runs, and the process is busy.
func TestSlowSchedulerMonitorRestoresGOMAXPROCS(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	if before < runtime.NumCPU() {
		testenv.Unavailable(t, "all %d CPUs, but GOMAXPROCS is %d", runtime.NumCPU(), before)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); slowSchedulerMonitor(ctx) }()
	for runtime.GOMAXPROCS(0) != before+1 {
		runtime.Gosched()
	}
	cancel()
	<-ended
	if now := runtime.GOMAXPROCS(0); now != before {
		t.Errorf("%d processors, want %d", now, before)
	}
}
