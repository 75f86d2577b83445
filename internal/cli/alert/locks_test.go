package alert

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

// The ids of the Python and JavaScript clients look like those of lone instances that end in a Unix time.
func TestOnlyItsMarkMakesAContenderOfAnIDThatEndsInDigits(t *testing.T) {
	const holder, waiter, lone = "cron:web-1-09af1809af", "cron:web-2-18be0918be", "worker:web-1-1798761600"
	inWorld(t, Alertmanager, func(w *world) {
		w.put(wire.Lease{ID: holder, TTLMS: 10_000, Contends: true})
		w.put(wire.Lease{ID: lone, TTLMS: 10_000})
		w.start()
		w.put(wire.Lease{ID: waiter, TTLMS: 10_000, Contends: true})
		time.Sleep(time.Minute)

		w.end(expiry, holder, lone)
		w.expectFiring(10*time.Minute, "RollcallInstanceDied "+lone+" default critical")
	})
}

func TestWatchKnowsTheNameOfALock(t *testing.T) {
	const name = "orders/1042"
	holder := lockname.Key(name) + ":web-1-09af1809af"

	inWorld(t, Slack, func(w *world) {
		w.put(wire.Lease{ID: holder, TTLMS: 10_000, Contends: true, Meta: map[string]string{lockname.MetaKey: name}})
		w.start()

		w.end(expiry, holder)
		w.expect(soon, "lock orders/1042 is vacant")
	})
}

func TestAdoptedIncidentsKeepTheirKindsAndNames(t *testing.T) {
	adopted := func(kind, id string, ref wire.ThingRef) wire.Incident {
		return wire.Incident{
			Subject: wire.Subject{Kind: kind, Name: strings.Split(id, ":")[0]}, Cause: wire.IncidentDied, Wanted: 1, Thing: &ref,
			Failures: []wire.Failure{{ID: id, Cause: wire.IncidentDied, Text: "it failed"}},
		}
	}

	inWorld(t, Slack, func(w *world) {
		w.incidents = []wire.Incident{
			adopted(wire.SubjectLock, lockname.Key("a/b")+":web-1-abcdefghij", wire.ThingRef{Kind: "lock", Name: "a/b", State: "vacant"}),
			adopted(wire.SubjectInstance, "valve", wire.ThingRef{Kind: "device", Name: "valve", State: "offline"}),
			adopted(wire.SubjectJob, "backup", wire.ThingRef{Kind: "job", Name: "backup", State: "late"}),
		}
		w.start()
		w.expect(soon, "job backup is late; lock a/b is vacant; device valve is offline")
	})
}
