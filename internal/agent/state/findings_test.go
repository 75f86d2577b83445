package state

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

func (b *bench) expectFailed(after time.Duration, want string) {
	b.t.Helper()
	sleep(after)
	if got := b.Findings()[catalog.MetaFailedChecks]; got != want {
		b.t.Fatalf("the failed checks are %q, want %q", got, want)
	}
}

func TestAFailureKeepsItsTextUntilTheCheckPasses(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		const failure = "gateway: HTTP GET http://192.0.2.1:80: 500 X Output: probe 1"
		b.setTarget("80", "500")
		b.must(b.register("", httpCheck("gateway", "80")))
		b.expectFailed(firstProbeWithin, failure) // the second probe may come at exactly 1 s
		b.must(b.register("web"))
		b.expectFailed(time.Hour, failure)
		b.kill()
		b.open()
		b.expectFailed(0, failure)
		b.setTarget("80", "429")
		b.expectFailed(time.Minute, "")
		b.setTarget("80", "500")
		b.expectFailed(time.Minute, "") // web reports it
	})
}

func TestATTLCheckHasOneTTLForItsFirstResult(t *testing.T) {
	for _, down := range []time.Duration{50 * time.Second, time.Hour} {
		inBubble(t, t.TempDir(), func(b *bench) {
			for range 2 {
				b.must(b.register("", ttlCheck("raid", time.Minute)))
				b.expectFailed(59*time.Second, "")
			}
			changed := b.Published().Changed
			b.report("raid", catalog.Critical, "")
			<-changed
			b.expectFailed(0, "raid")
			b.report("raid", catalog.Passing, "")
			b.must(b.Close())
			sleep(down)
			b.open()
			b.expectFailed(59*time.Second, "")
			b.expect("raid", catalog.Critical)
			b.expectFailed(2*time.Second, "raid: TTL expired")
		})
	}
}

func TestMaintenanceIsNoFailure(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("", ttlCheck("raid", time.Minute), catalog.Check{ID: catalog.NodeMaintenance}))
		b.expectFailed(time.Hour, "")
		b.update(b.key(""), func(e *catalog.Edit) { e.Record.RemoveCheck(catalog.NodeMaintenance) })
		b.expectFailed(0, "raid: TTL expired")
	})
}
