package alert

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// resumeReleased sets the world to the moment at which an earlier release wrote testdata/released.state.
// Its receiver had heard of all alerts but that of queue-1. web-2 had left after the death of web-1,
// and api-2 had just replaced api-1.
func (w *world) resumeReleased() {
	content, err := os.ReadFile("testdata/released.state")
	if err != nil {
		w.Fatal(err)
	}
	time.Sleep(time.Until(time.Date(2026, 12, 29, 0, 2, 0, 0, time.UTC)))
	w.Rules.Minimums = map[string]int{"pay": 2}
	w.register("web-3", "api-2")
	cache := critical("cache-1", "disk full")
	cache.Service = "cache"
	w.put(cache)
	w.file = bytes.Replace(content, []byte(`"revision":3683333135202332`), []byte(`"revision":3`), 1)
}

func TestReleasedAlertsKeepTheirLabels(t *testing.T) {
	open := []string{
		"RollcallCheckCritical cache-1 default cache critical",
		"RollcallInstanceDied agent:db1 default rollcall-agent critical",
		"RollcallInstanceDied api-1 default api critical",
		"RollcallInstanceDied backup default cron critical",
		"RollcallInstanceDied job:vm-tkszxsu65u default critical",
		"RollcallInstanceDied lone default critical",
		"RollcallInstanceDied queue-1 default queue critical",
		"RollcallInstanceDied web-1 default web critical",
		"RollcallNoInstances default pay critical",
		"RollcallTooFewInstances default pay critical",
	}
	inWorld(t, Alertmanager, func(w *world) {
		w.resumeReleased()
		w.outage = errors.New("connection refused")
		w.start()
		w.expectFiring(soon, open...)
		_ = w.stop()
		w.outage = nil
		w.start()
		w.expectFiring(soon, open...)
		_ = w.stop()
		w.start()
		w.expectFiring(10*time.Minute, append(open[:2], open[3:]...)...)
	})
}

func TestReleasedAlertsAreNotToldAgainAndStillEnd(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.resumeReleased()
		w.register("cache-1") // while no notifier runs
		w.start()
		w.expect(time.Minute, "queue is down; cache is up again", "api is up again")
		w.register("web-4", "cron-1", "pay-1", "rollcall-agent-2")
		w.expect(time.Hour)
		w.register("web-5", "pay-2")
		w.expect(time.Minute, "pay is up again", "web is up again")
		w.startMachine("db1", "pg")
		w.expect(soon, "machine db1 is up again; pg is up again")
		w.put(wire.Lease{ID: "backup", Service: "cron", Pinged: true})
		w.put(wire.Lease{ID: "lone"})
		w.put(wire.Lease{ID: "job:b-abcdefg234"})
		w.expect(time.Minute, "instance lone is up again; job backup is ok again", "lock job is held again")
	})
}

func TestReleasedEndsAndNoticesAreDelivered(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.file = []byte(`{"revision":0,"alerts":[null,{"kind":"new"},
			{"kind":"blind","text":"no leader","phase":"firing","told":"firing"},
			{"kind":"overflow","phase":"firing","told":"firing","count":5,"told_at":"1999-12-31T00:05:00Z"},
			{"kind":"critical","id":"new-1","service":"new","phase":"pending"},
			{"kind":"critical","id":"db-1","service":"db","phase":"ended","told":"firing"},
			{"kind":"died","id":"old","phase":"ended","told":"ended","outcome":"old is back","recovered":true},
			{"kind":"died","id":"gone","phase":"ended","told":"firing","outcome":"gone has not come back, and is no longer tracked"},
			{"kind":"died","id":"backup","service":"cron","phase":"clearing","told":"firing","outcome":"backup was retired","recovered":true,"retired":true}]}`)
		w.start()
		w.expect(time.Minute, "the cluster is back; job backup was retired; instance gone is no longer tracked")
		w.expect(5*time.Minute, "the rest is no longer tracked")
	})
}
