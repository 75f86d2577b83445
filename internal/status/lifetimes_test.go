package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/spans"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

// restart replaces the leader and the readers of the node by ones that have only the replica.
func (w *world) restart() {
	w.follower = NewFollower(w.View, w.incidents.Snapshot)
	w.elect(0)
}

// skip lets time pass, and the leader work.
func (w *world) skip(ms int64) { w.play(fmt.Sprint(ms, "ms")) }

// daysOf returns the row of a thing in the report since a time, in whole days. It is "" if there is none.
func (w *world) daysOf(name string, since int64) string {
	w.Helper()
	report, err := w.snapshot().Report(&ReportQuery{NS: w.ns, Names: []string{name}, Since: since, Until: w.Wall})
	if err != nil {
		w.Fatal(err)
	}

	var rows []string
	for _, t := range report.Things {
		rows = append(rows, fmt.Sprintf("%d observed, %d excused, %d unknown", t.ObservedMS/day, t.ExcusedMS/day, t.UnknownMS/day))
	}
	return strings.Join(rows, "; ")
}

func TestCleanStopsOfMachinesAndJobsAreExcused(t *testing.T) {
	for _, c := range []struct{ script, about, excused, down string }{
		{"boot db1; 1m; leave agent:db1; 1m; 4m", "machine db1", "1-6", ""},
		{"boot db1; 1m; leave agent:db1; 5m; boot db1; 5m", "machine db1", "1-6", ""},
		{"boot db1; 1m; leave agent:db1; 20s; boot db1; 5m", "machine db1", "", ""},
		{"boot db1; expect machine db1; 1m; leave agent:db1; 5m; boot db1; 5m", "machine db1", "", "1-6"},
		{"boot db1; 1m; expire agent:db1; 5m; dismiss; 5m", "machine db1", "6-11", "1-6"},
		{"ping backup; 1m; retire backup; 5m; ping backup; 1m", "job backup", "1-6", ""},
		{"ping backup; 1m; pause backup; 5m", "job backup", "1-6", ""},
		{"ping backup; 1m; fail backup; 2m; retire backup; 5m", "job backup", "3-8", "1-3"},
		{"batch a web; 1m; leave a; 5m", "service web", "", ""},
	} {
		playWithFailovers(t, c.script, func(w *world) {
			a := w.accountFor(c.about)
			if excused, down := w.inMinutes(a.excused), w.inMinutes(a.outages); excused != c.excused || down != c.down {
				w.Errorf("%s: got %q excused and %q down, want %q and %q", c.about, excused, down, c.excused, c.down)
			}
			if unknown := w.inMinutes(a.unknown); unknown != "" {
				w.Errorf("%s: got %q unknown, want nothing", c.about, unknown)
			}
		})
	}
}

func TestAThingCountsFromItsFirstLease(t *testing.T) {
	w := newWorld(t)
	w.play("serve a0 web; boot db1; ping backup; 1m")

	for i := range 100 {
		w.play(fmt.Sprintf("serve a%d web; leave a%d; leave agent:db1; boot db1", i+1, i))
		if i == 89 {
			w.play("serve b shop; boot db2; ping report; 1m")
		}
		w.skip(day)
	}
	w.restart()

	since := w.Wall - 30*day
	for _, name := range []string{"web", "db1", "backup"} {
		if got, want := w.daysOf(name, since), "30 observed, 0 excused, 0 unknown"; got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	for _, name := range []string{"shop", "db2", "report"} {
		if got := w.daysOf(name, since); !strings.HasPrefix(got, "11 observed") {
			t.Errorf("%s: got %q, want 11 days observed", name, got)
		}
	}
}

func TestAWatchedServiceCountsFromItsFirstWatcher(t *testing.T) {
	w := newWorld(t)
	w.play("work a shop:watched; batch b blog; 1m")
	w.skip(10 * day)
	w.play("work c shop:watched; leave a; work d blog:watched; leave b; 1m")
	w.skip(10 * day)
	w.restart()

	for _, name := range []string{"shop", "blog"} {
		if got, want := w.daysOf(name, dawn), "20 observed, 0 excused, 0 unknown"; got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestARetiredJobStaysInItsMonthFor90Days(t *testing.T) {
	w := newWorld(t)
	w.play("ping backup; ping paused; 1m; pause paused")
	w.skip(20 * day)
	w.play("retire backup; 1m")
	w.skip(50 * day)
	w.restart()

	if got, want := w.daysOf("backup", dawn), "20 observed, 50 excused, 0 unknown"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := w.daysOf("backup", dawn+30*day); got != "" {
		t.Errorf("the next month: got %q, want no row", got)
	}

	w.skip(41 * day)
	if left := w.incidents.Snapshot().Lifetimes; len(left) != 1 || left[0].Subject.Name != "paused" {
		t.Errorf("got %d lifetimes, want only that of the paused job", len(left))
	}
}

func TestANewLeaderFindsAStopThatTheOldOneHasNotStored(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1; 1m")
	w.apply(w.command("leave", "agent:db1", "", ""))
	w.Advance(5 * minute)
	w.restart()

	if got, want := w.inMinutes(w.accountFor("machine db1").excused), "1-6"; got != want {
		t.Errorf("got %q excused, want %q", got, want)
	}
}

func TestStopsBeyondTheLimitAreUnknown(t *testing.T) {
	w := newWorld(t)
	w.play(strings.Repeat("boot db1; 1m; leave agent:db1; 1m; ", ledger.MaxStops+2) + "boot db1; 1m")

	a := w.accountFor("machine db1")
	if unknown := w.inMinutes(a.unknown); unknown != "0-4" || len(a.excused) != ledger.MaxStops {
		t.Errorf("got %q unknown and %d stops, want 0-4 and %d", unknown, len(a.excused), ledger.MaxStops)
	}
}

func TestTheAbsenceOfAServiceWithoutRoomForPhasesIsUnknown(t *testing.T) {
	w := newWorld(t)
	var resting []wire.Expectation
	for i := range incident.DefaultMaxOpenPer {
		subject := wire.Subject{Kind: wire.SubjectService, Name: fmt.Sprint("idle", i)}
		resting = append(resting, wire.Expectation{Subject: subject, CreatedAt: dawn})
	}
	w.apply(ledger.Declare(w.ns, resting, nil))
	w.play("work a web; 1m; leave a; 5m; work a web; 5m")

	if got, want := w.inMinutes(w.accountFor("service web").unknown), "1-6"; got != want {
		t.Errorf("got %q unknown, want %q", got, want)
	}
}

func TestThingsThatAreGoneMakeRoomForNewLifetimes(t *testing.T) {
	w := newWorld(t)
	var gone []ledger.Sighting
	for i := range ledger.MaxLifetimesPerNS + 1 {
		subject := wire.Subject{Kind: wire.SubjectMachine, Name: fmt.Sprint("spot", i)}
		gone = append(gone, ledger.Sighting{NS: w.ns, Subject: subject, First: dawn, At: dawn, Gone: true})
	}
	w.apply(w.incidents.Snapshot().RecordSightings(gone))
	if got := len(w.incidents.Snapshot().Lifetimes); got != ledger.MaxLifetimesPerNS {
		t.Fatalf("got %d lifetimes, want %d", got, ledger.MaxLifetimesPerNS)
	}

	w.skip(25 * hour)
	w.play("boot db1; 1m")
	if w.incidents.Snapshot().LifetimeOf(w.ns, wire.Subject{Kind: wire.SubjectMachine, Name: "db1"}) == nil {
		t.Error("got no lifetime for a new machine, want one")
	}
}

// An ordinary setup has 200 services on machines, and 20 outages a day, each of three instances.
func TestAnOrdinarySetupKeepsItsOutagesFor90Days(t *testing.T) {
	const services, perDay, days = 200, 20, 89

	w := newWorld(t)
	each := func(verb string, service int) {
		var commands []registry.Command
		for _, machine := range []string{"app-server-1", "app-server-2", "app-server-3"} {
			name := fmt.Sprint("payment-service-", service)
			commands = append(commands, w.command(verb, name+"."+machine, name, machine))
		}
		w.apply(commands...)
	}

	w.play("boot app-server-1; boot app-server-2; boot app-server-3")
	for service := range services {
		each("serve", service)
	}
	for today := range days {
		for _, verb := range []string{"expire", "serve"} {
			for i := range perDay {
				each(verb, (today*perDay+i)%services)
			}
			w.skip(5 * minute)
		}
		w.skip(day - 10*minute)
	}

	a := w.accountFor("service payment-service-0")
	if unknown := spans.Length(a.unknown, dawn, w.Wall); len(a.outages) != 9 || unknown != 0 {
		t.Errorf("got %d outages and %v unknown, want 9 and none", len(a.outages), time.Duration(unknown)*time.Millisecond)
	}

	count, size := w.Replica.Tables().SizeOf(tables.History)
	if count != perDay*days || size > ledger.MaxHistoryBytesPerNS*3/4 {
		t.Errorf("got %d incidents in %d bytes, want %d in three quarters of the limit", count, size, perDay*days)
	}
	t.Logf("%d bytes per incident", size/count)
}
