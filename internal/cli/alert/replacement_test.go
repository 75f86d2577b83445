package alert

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestAnotherJobOfTheServiceIsNoReplacement(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.put(wire.Lease{ID: "backup", Service: "cron"})
		w.put(wire.Lease{ID: "3f9a01c2", Service: "web"})
		w.start()
		w.end(crash, "backup", "3f9a01c2")
		w.expect(soon, "2 instances of 2 services died")
		w.put(wire.Lease{ID: "report", Service: "cron"}) // its first run since the notifier's start
		w.put(wire.Lease{ID: "be77d410", Service: "web"})
		w.expect(time.Hour, "3f9a01c2 is back")
	})
}

func TestTheNextRunOfAJobIsNoEarlyReplacement(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("cron-backup", "cron-report")
		w.start()
		w.end(leave, "cron-report")
		time.Sleep(time.Hour)
		w.register("cron-report")
		time.Sleep(5 * time.Second)
		w.end(expiry, "cron-backup")
		w.expect(time.Hour, "cron-backup died")
	})
}

func TestAPodThatSoonCrashesIsNoReplacement(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.start()
		for _, id := range numbered("web-%d", 5) {
			w.register(id)
			time.Sleep(15 * time.Second)
			w.end(expiry, id)
			time.Sleep(time.Minute)
		}
		w.expect(0, "web-0 died")
		w.register("web-5")
		w.expect(time.Minute, "web-0 is back")
	})
}

func TestAPodReplacesOnlyWhenItPassesItsCheck(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.On = []string{"died"}
		w.register("web-1")
		w.start()
		w.put(critical("web-2", "starting"))
		time.Sleep(time.Second)
		w.end(expiry, "web-1")
		w.end(leave, "web-2") // it was never in service, so it leaves no place to fill
		w.put(critical("web-3", "starting"))
		w.expect(time.Hour, "web-1 died")
		w.register("web-3")
		w.checkContains(w.expect(time.Minute, "web-1 is back"), "web-3 has replaced web-1")
	})
}

func TestTheOldestDeathIsReplacedFirst(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-3", "web-2", "web-1", "web-0")
		w.start()
		for _, id := range []string{"web-3", "web-2", "web-1", "web-0"} {
			w.end(crash, id)
			time.Sleep(time.Second)
		}
		w.take(soon)
		w.kill()
		w.start()
		w.register("web-3", "web-4")
		w.expect(time.Minute, "web-3 is back", "web-2 is back")
	})
}

func TestRepeatedDeathsTakeNoMemory(t *testing.T) {
	now := time.Now()
	tr := newTracker(Rules{On: []string{"died"}, ForgetAfter: time.Hour}, State{}, 0, now)
	for i := range 100 {
		tr.noteDeath(&wire.Certificate{ID: fmt.Sprint("web-", i%2), Service: fmt.Sprint("s", i/10)}, now)
	}
	tr.advance(now)
	if pool := poolOf("web-1", "s9", "", false); len(tr.deaths) != 1 || len(tr.deaths[pool]) != 2 {
		t.Errorf("the tracker keeps %v", tr.deaths)
	}
}

// BenchmarkMassReplacement lets 100,000 instances die, and as many others join.
func BenchmarkMassReplacement(b *testing.B) {
	ids, now := numbered("web-%d", 200_000), time.Now()
	for b.Loop() {
		tr := newTracker(Rules{On: []string{"died"}, ForgetAfter: time.Hour}, State{}, 0, now)
		for _, id := range ids[:100_000] {
			tr.applyEvent(&wire.Event{ID: id, Certificate: &wire.Certificate{ID: id, Service: "web", Cause: "evicted"}}, now)
		}
		for _, id := range ids[100_000:] {
			tr.applyEvent(&wire.Event{Type: "registered", ID: id, Lease: &wire.Lease{ID: id, Service: "web"}}, now)
		}
	}
}
