package lease

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/supervise"
)

func TestPredecessorsRest(t *testing.T) {
	ended := func(epoch uint64, cause string, at wire.Time) wire.Event {
		return wire.Event{Epoch: epoch, At: at, Certificate: &wire.Certificate{Epoch: epoch, Cause: cause, At: at, TTLMS: 10_000}}
	}
	for name, c := range map[string]struct {
		earlier []wire.Event
		want    time.Duration
	}{
		"first holder":           {nil, 0},
		"released and expired":   {[]wire.Event{ended(2, "left", 99_000), ended(1, "expired", 98_000)}, 0},
		"evicted":                {[]wire.Event{ended(1, "evicted", 97_000)}, 7 * time.Second},
		"evicted long ago":       {[]wire.Event{ended(1, "evicted", 80_000)}, 0},
		"replaced, then left":    {[]wire.Event{ended(2, "left", 99_000), ended(1, "replaced", 98_000)}, 8 * time.Second},
		"the clock was set back": {[]wire.Event{ended(1, "evicted", 500_000)}, 10 * time.Second},
	} {
		if got := predecessorsRest(append([]wire.Event{{Epoch: 9, At: 100_000}}, c.earlier...), 9); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestUnknownHistoryCostsATTL(t *testing.T) {
	clitest.StartFake(t, map[string]string{ // it refuses heartbeats, too, so the lease runs out meanwhile
		"PUT /v1/leases/x": `{"ns":"default","id":"x","epoch":5,"ttl_ms":2000,"expires_in_ms":2000,"heartbeat_every_ms":666}`,
	})
	_, errOut := rollcall.Run(t, exit.Lost, "run", "--id", "x", "--exclusive", "--stop-when-lost", "--", "true")
	if !strings.Contains(errOut, "waiting 2s, because an earlier holder of x may still run") {
		t.Errorf("stderr %q", errOut)
	}
}

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == supervise.WatchdogArg {
		os.Exit(supervise.Watchdog(os.Args[2:]))
	}
	os.Exit(m.Run())
}
