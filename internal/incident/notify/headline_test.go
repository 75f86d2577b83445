package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry/lease"
)

// put registers a lease, and expire ends it.
func (w *world) put(id string, l incident.Lease, d incident.Details) {
	l.State = incident.Healthy
	w.leases[w.ns+id] = l
	w.engine.Apply(&incident.Change{NS: w.ns, ID: id, After: l, Details: d})
}

func (w *world) expire(id string, d incident.Details) {
	w.change(incident.Absent, incident.Expired, d, id)
}

func TestHeadlineLeadsWithThingsAndTheirStates(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.Receiver.Dashboard = "https://r.example/"
		w.register("agent:db1", "postgres@db1", "redis@db1", "payments-1", "search-1", "web-1", "web-2", "web-3")
		w.take(time.Minute)

		w.killMachine("db1", "postgres@db1", "redis@db1")
		w.crash("payments-1", "search-1", "web-1", "web-2")
		text := w.expect(4*time.Minute, "machine db1 is dead, and with it postgres and redis are down; payments and search are down; web is degraded")
		if strings.Contains(text, "agent:") {
			t.Errorf("the message has the id of an agent:\n%s", text)
		}

		w.register("web-1")
		w.expect(soon, "web-1 is back, but web is still degraded")
		w.register("agent:db1", "postgres@db1", "redis@db1")
		w.checkContains(w.expect(soon, "machine db1 is up again; postgres and redis are up again"), "machine db1 is up again after 4m", "#/machines/db1?")
	})
}

func TestHeadlineOfSeveralChecksIsAPlural(t *testing.T) {
	for says, want := range map[string]string{"warns": "warn", "passes again": "pass again", "no longer runs": "no longer run"} {
		c := clause{item: new(item), names: []string{"a", "b"}}
		c.about.Kind, c.says = thing.Check, says

		if got, _ := c.phrase(); got != "checks of a and b "+want {
			t.Errorf("got %q, want %q", got, "checks of a and b "+want)
		}
	}
}

func TestEachKindHasItsNameStateAndPage(t *testing.T) {
	const name = "orders/1042 (<!here>) x"
	key := lockname.Key(name)

	for _, c := range []struct {
		id                     string
		lease                  incident.Lease
		bad, line, page, again string
	}{
		{"backup", incident.Lease{Kind: lease.Job, Pinged: true}, "job backup is late", "backup is late: its deadline passed", "jobs/backup", "job backup is ok again"},
		{"api-1", incident.Lease{Kind: lease.Instance, Pinged: true, Addressed: true}, "instance api-1 is dead", "api-1 is late: its deadline passed", "lease/api-1", "instance api-1 is up again"},
		{"valve-7", incident.Lease{Kind: lease.Device}, "device valve-7 is offline", "valve-7 expired", "devices/valve-7", "device valve-7 is online again"},
		{"agent:db1", incident.Lease{Kind: lease.Machine}, "machine db1 is dead", "machine db1 expired", "machines/db1", "machine db1 is up again"},
		{
			key + ":web-1-abcdefghij",
			incident.Lease{Kind: lease.Contender},
			"lock orders/1042 (&lt;!here&gt;) x is vacant", "contender on web-1 (lock orders/1042 (&lt;!here&gt;) x) expired", "locks/" + key,
			"lock orders/1042 (&lt;!here&gt;) x is held again",
		},
	} {
		inUniformWorld(t, Slack, func(w *world) {
			w.Receiver.Dashboard = "https://r.example/"
			d := incident.Details{LockName: name}
			w.put(c.id, c.lease, d)
			w.take(time.Minute)

			w.expire(c.id, d)
			w.checkContains(w.expect(time.Minute, c.bad), "\n"+c.line, "#/"+c.page+"?ns=default")
			if reason := w.input.Open[0].Reason(); c.lease.Kind == lease.Contender && !strings.HasPrefix(reason, "it has no holder; contender on web-1 expired after") {
				t.Errorf("the reason is %q", reason)
			}

			w.put(c.id, c.lease, d)
			w.checkContains(w.expect(time.Minute, c.again), c.again+" after 1m")
		})
	}
}

func TestLongHeadlineCountsWhatTheLinesName(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		long := strings.Repeat("x", 45)
		ids := []string{"a" + long + "-1", "b" + long + "-1", "c" + long + "-1", "lone" + long, "web-1"}
		w.register(append(ids, "web-2")...)

		w.crash(ids...)
		text := w.expect(soon, "a"+long+", b"+long+" and 1 more service are down; and 2 more")
		w.checkContains(text, "\n3 services are down: ", "\ninstance lone"+long+" is dead\nweb is degraded\n")
	})
}

func TestHeadlineOfASecondAbsenceHasItsOwnDuration(t *testing.T) {
	inUniformWorld(t, Slack, func(w *world) {
		w.register("web-1")
		for range 2 {
			w.crash("web-1")
			w.expect(90*time.Second, "web is down")
			w.register("web-1")
			w.checkContains(w.expect(10*time.Second, "web is up again"), "web is up again after 1m30s")
		}
	})
}

func TestAlertmanagerGetsTheThingInAnnotations(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.register("web-1")
		w.crash("web-1")
		w.expectFiring(soon, web1Warning)

		got := wire.ThingRef{Kind: w.mock.Annotation(web1Warning, "kind"), Name: w.mock.Annotation(web1Warning, "name"), State: w.mock.Annotation(web1Warning, "state")}
		if got != (wire.ThingRef{Kind: "service", Name: "web", State: "down"}) {
			t.Errorf("the annotations say %+v", got)
		}
	})
}

// The waiter counts as healthy, but does not get the lock while the evicted holder may still work.
func TestLockIsNotCalledHeldAfterAnEviction(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		const holder, waiter = "cron:a-abcdefghij", "cron:b-abcdefghij"
		w.put(holder, incident.Lease{Kind: lease.Contender}, incident.Details{})
		w.put(waiter, incident.Lease{Kind: lease.Contender}, incident.Details{})
		w.take(time.Minute)

		w.change(incident.Absent, incident.Evicted, incident.Details{TTLMS: time.Hour.Milliseconds()}, holder)
		w.expect(soon, "rollcall warning: lock cron has lost a contender")
		if summary := w.input.Open[0].Summary(); !strings.HasPrefix(summary, "lock cron has lost a contender: after the eviction") {
			t.Errorf("the summary is %q", summary)
		}

		w.expect(time.Hour, "lock cron has a live contender")
	})
}
