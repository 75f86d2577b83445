package alert

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

func TestOnlyTheSuccessOfAContainerEndsItsIncident(t *testing.T) {
	run := wire.Lease{ID: "migrate-1@m1", Service: "migrate", Address: "172.18.0.2"}
	success := wire.Certificate{Cause: "left", Meta: &map[string]string{catalog.MetaExit: string(catalog.ExitFinished)}}

	inWorld(t, Slack, func(w *world) {
		w.start()
		w.put(run)
		w.end(crash, run.ID)
		w.expect(soon, "migrate is down")

		run.State = "draining"
		w.put(run)
		w.end(leave, run.ID)
		w.expect(soon)

		w.put(run)
		w.end(success, run.ID)
		w.expect(soon, "migrate ran again and stopped cleanly")
	})
}
