package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

func TestStatusesWithinTheHour(t *testing.T) {
	for _, c := range []struct {
		name, script, want string
		needsEvents        bool    // end records do not tell
		beforeUpgrade      *string // if a stop gives another result in data that no leader has evaluated
	}{
		{name: "dead for three hours", script: "up a b; 1h; expire a b; 3h", want: "web down 0-2"},
		{name: "one of three crashed", script: "up a b c; 1h; fail b", want: "web degraded 2-1"},
		{name: "a crash just after the start", script: "up a; 1s; up b; 1s; up c; 20s; expire a", want: "web degraded 2-1"},
		{name: "120 came back under new names", script: "up" + ids("a#", 120) + "; 1h; expire" + ids("a#", 120) + "; 9m; up" + ids("b#", 120) + "; 30m", want: "web recovered 120"},
		{name: "some came back", script: "up a b c; 1h; expire a b c; 1m; up d", want: "web degraded 1-2"},
		{name: "healed before the window", script: "up a; 1h; expire a; 1m; up a; 61m", want: "web ok 1"},
		{name: "died before the window and healed in it", script: "up a; 1h; expire a; 2h; up b; 1m", want: "web recovered 1"},
		{name: "evicted and replaced", script: "up a b; 1h; evict a; 10s; up c; 1m", want: "web recovered 2"},
		{name: "a surge before the death", script: "up a b; 1h; up c; 30s; expire a; 1m", want: "web degraded 2-1"},
		{name: "a scale-up long before the death", script: "up a b; 1h; up c; 10m; expire a", want: "web degraded 2-1"},
		{name: "a young instance is replaced before it expires", script: "up a; 3s; beat a; 2s; up b; 8s; expire a; 1m", want: "web recovered 1"},
		{name: "a rolling deploy with a surge", script: "up a b; 1h; up c; drain a; 9s; leave a; up d; 9s; leave b", want: "web ok 2"},
		{name: "a crash in a deploy with a surge", script: "up a b; 1h; up c; 9s; leave a; fail b", want: "web degraded 1-1"},
		{name: "a crash in a deploy without a surge", script: "up a b; 1h; leave a; 9s; up c; fail b", want: "web degraded 1-1"},
		{name: "a takeover", script: "up a; 1h; up a", want: "web ok 1"},
		{name: "a takeover replaces no other", script: "up a b; 1h; fail b; 1s; up a", want: "web degraded 1-1"},
		{name: "a takeover by another service", script: "up a; 1h; up api/a", want: "web stopped 0, api ok 1"},
		{name: "a scale-down after an outage", script: "up a b c; 1h; expire a b; 1m; up d e; 2h; leave c d", want: "web ok 1"},
		{name: "a scale-down instead of a replacement", script: "up a b c; 1h; expire a; 10m; leave b; 2h", want: "web ok 1"},
		{name: "a survivor stops", script: "up a b c d; 1h; expire a b; 10m; leave c; 9m", want: "web degraded 1-3"},
		{name: "a survivor restarts", script: "up a b c; 1h; expire a b; 10m; leave c; 5s; up c; 9m", want: "web degraded 1-2"},
		{name: "a survivor restarts at once", script: "up a b; 1h; expire a; 30s; leave b; 5s; up c; 9m", want: "web degraded 1-1"},
		{name: "all are restarted", script: "up a b c; 1h; expire a b; 10m; leave c; 5s; up a b c; 2s", want: "web recovered 3"},
		{name: "a successor that left replaces none", script: "up a; 1h; up b; 5s; leave b; 10s; fail a", want: "web down 0-1"},
		{name: "a clean leave amid deaths", script: "up a b c; 1h; expire a b; 5s; leave c; 2h", want: "web down 0-3"},
		{name: "all left", script: "up a b; 1m; leave a b; 3h", want: "web down 0-1", beforeUpgrade: new("web stopped 0")},
		{name: "all left a moment ago", script: "up a b; 1m; leave a b; 20s", want: "web stopped 0"},
		{name: "a worker without an address left", script: "run a; 2h; beat a; 1s; leave a; 3h", want: "web stopped 0", needsEvents: true},
		{name: "all drain", script: "run a; 1h; drain a; 1h", want: "web stopped 0"},
		{name: "one drains", script: "up a b; 1h; drain a", want: "web ok 1"},
		{name: "one is critical", script: "up a b; 1h; critical a", want: "web degraded 1"},
		{name: "all are critical", script: "up a; 1h; critical a; 2h", want: "web down 0"},
		{name: "a check passes again", script: "up a b; 1h; critical a; 9s; pass a; 2s", want: "web recovered 2", needsEvents: true},
		{name: "a new instance is critical until it is ready", script: "up a; 1h; unready b; 9s; pass b; leave a", want: "web ok 1"},
		{name: "held", script: "up a b; 1h; hold a b", want: "web down 0"},
		{name: "replaced while held", script: "up a; 1h; hold a; 1m; up b; 1m; expire a; 1m", want: "web recovered 1", needsEvents: true},
		{name: "jobs are no service", script: "ping cron/a cron/b; 1h; expire a", want: ""},
		{name: "a dead cron job became a daemon and left", script: "ping cron/a; fail a; 1h; up a; leave a; 25h", want: "web down 0-1", beforeUpgrade: new("")},
		{name: "an id without a service", script: "run /a; 1h; expire a; 1m; run /b", want: ""},
		{name: "a contender crashed", script: "contend /job:host-abcdefg234; 1h; fail job:host-abcdefg234", want: ""},
		{name: "rooms are no services", script: "up x; device chat/a chat/b gone/c; 1h; expire a c", want: "web ok 1"},
		{name: "a device replaces no instance", script: "up a; 1h; expire a; device b", want: "web down 0-1"},
		{name: "children die with their parent", script: "up hub; child meter/a meter/b; 1h; expire hub; 0s; 1s", want: "meter down 0-2, web down 0-1"},
		{name: "batch work has finished", script: "run j/a; 1m; leave a; 16m", want: "j stopped 0"},
		{name: "batch work failed", script: "run j/a; 1m; leave a; 1h; run j/b; 1m; fail b; 2h", want: "j down 0-1"},
		{name: "batch work failed and ran again", script: "run j/a; 1m; fail a; 1m; run j/b; 1m; leave b", want: "j stopped 0"},
		{name: "one of three crashes and a second is stopped", script: "up a b c; 1h; fail a; 10m; leave b; 9m", want: "web degraded 1-2"},
		{name: "a replacement has yet to last", script: "up a b; 1h; fail a; 5s; up c; 5s", want: "web degraded 2"},
		{name: "a death is dismissed", script: "up a b; 1h; fail a; dismiss all; 1s", want: "web ok 1"},
		{name: "the last death is dismissed", script: "up a; 1h; fail a; dismiss all; 1s", want: "web down 0"},
		{name: "a dismissal follows a recovery", script: "up a b; 1h; fail a; 5s; up a; 1m; fail a; dismiss all; 1s", want: "web ok 1"},
		{name: "a critical check is dismissed", script: "up a b; 1h; critical a; dismiss all; 1s", want: "web ok 1"},
		{name: "an expected service never had a lease", script: "expect service/api; 1m", want: "api down 0-2"},
		{name: "a shortage is dismissed", script: "up a b; expect service/web; 1h; fail a; 1m; dismiss all; 1s", want: "web degraded 1"},
		{name: "an expected service is short", script: "up a b; expect service/web; 1h; leave a; 1m", want: "web degraded 1-1"},
		{name: "an expected id is part of a minimum", script: "up a b; expect service/web instance/a; 1h; fail a; 1m", want: "web degraded 1-1"},
		{name: "an expected machine never came", script: "expect machine/db1; 1m", want: ""},
		{name: "a restore keeps the dead", script: "up a b; 1h; expire a; 1m; restore", want: "web degraded 1-1"},
		{name: "a replacement after a restore", script: "up a b; 1h; expire a; 1m; restore; 1s; up c; 1m", want: "web recovered 2"},
		{name: "the clock steps back", script: "up a; 1h; expire a; 1m; -5h; up b; 1m", want: "web recovered 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			const events = 400
			for _, how := range []string{"replicated", "evaluated locally", "inferred from end records"} {
				w := newScene(t, registry.Retention{History: history.Limits{EventMax: events}})
				if how == "replicated" {
					w.replicate()
				} else if strings.Contains(c.script, "dismiss") || strings.Contains(c.script, "expect") || how == "inferred from end records" && c.needsEvents {
					continue
				}
				want := c.want
				if how != "replicated" && c.beforeUpgrade != nil {
					want = *c.beforeUpgrade
				}

				w.play(c.script)
				for _, when := range []string{"with events", "without events"} {
					if how == "inferred from end records" || when == "without events" {
						w.pushOut(events)
					}
					o, rows := w.overview(hour)
					if got := describe(rows); got != want {
						t.Errorf("%s, %s: %q, want %q", how, when, got, want)
					}
					if got := countRows(rows); got != o.Statuses {
						t.Errorf("%s, %s: the rows have %+v, the totals %+v", how, when, got, o.Statuses)
					}
					if c.needsEvents {
						break
					}
				}
			}
		})
	}
}

func countRows(rows []Row) wire.StatusCounts {
	n := make(map[string]int)
	for _, r := range rows {
		n[r.Status]++
	}
	return wire.StatusCounts{Down: n["down"], Degraded: n["degraded"], Stopped: n["stopped"], Recovered: n["recovered"], OK: n["ok"]}
}

func TestAvailabilityCountsObservedTime(t *testing.T) {
	for _, c := range []struct {
		name, script string
		span         int64
		want         string // minutes: down/observed, and outages as ago+down(before>fewest,deaths)
	}{
		{"younger than the window", "up a; 30m", 24 * hour, "0/30"},
		{"one outage", "up a b; 1h; expire a; 5m; expire b; 10m; up c d; 45m", 24 * hour, "10/120 55+10(1>0,1)"},
		{"the window cuts an outage", "up a; 1h; expire a; 1h; up a; 10m", 30 * minute, "20/30 70+60(1>0,1)"},
		{"an outage before the window", "up a; 1h; expire a; 1h; up a; 2h", hour, "0/60"},
		{"still down", "up a; 1h; fail a; 15m", 24 * hour, "15/75 15+15(1>0,1)"},
		{"degraded is available", "up a b; 1h; critical a; 10m; pass a; 10m", 24 * hour, "0/80"},
		{"below a minimum is not", "up a b; expect service/web; 1h; critical a; 10m; pass a; 10m", 24 * hour, "10/80 20+0(2>1,0)"},
		{"nor is stopped", "up a; 1h; leave a; 10m; up b; 10m", 24 * hour, "10/80 20+10(1>0,0)"},
		{"a restore", "up a; 1h; expire a; 10m; up b; 10m; restore; 5m", 24 * hour, "10/85 85+10(1>0,1)"},
		{"the clock steps back", "up a; 4h; expire a; 4m; -3h; 6m; up b; 10m", 24 * hour, "10/80 20+10(1>0,1)"},
		{"since is in the future", "up a; 1h", -hour, "0/0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newScene(t, registry.Retention{})
			w.replicate()
			w.play("0s; " + c.script)
			a, row := w.availability("web", c.span)
			got := fmt.Sprintf("%d/%d", row.DownMS/minute, row.ObservedMS/minute)
			for _, o := range a.Outages {
				got += fmt.Sprintf(" %d+%d(%d>%d,%d)", (w.Wall-int64(o.From))/minute, o.DownMS/minute, o.Before, o.Fewest, o.Deaths)
			}
			if got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

func TestDrainBeforeTheOldestEventIsNoOutageSinceTheGrant(t *testing.T) {
	w := newScene(t, registry.Retention{History: history.Limits{EventMax: 5}})
	w.play("up a; 5h; drain a")
	w.pushOut(5)
	w.play("1h")
	if a, row := w.availability("web", 24*hour); len(a.Outages) != 0 || row.StatusSince != 0 {
		t.Errorf("%+v, since %d", a.Outages, row.StatusSince)
	}
}

func TestOutagesAreLimited(t *testing.T) {
	w := newScene(t, registry.Retention{History: history.Limits{EventMS: 100 * hour}})
	for range 150 {
		w.play("up a; 31m; fail a; 1m")
	}
	a, row := w.availability("web", 100*hour)
	if len(a.Outages) != wire.DefaultLimit || a.OutageCount != 150 || a.Outages[0].To != 0 || row.Deaths != 150 {
		t.Errorf("%d of %d outages, %d deaths, the first %+v", len(a.Outages), a.OutageCount, row.Deaths, a.Outages[0])
	}
}

func TestExamplesNeedAttention(t *testing.T) {
	w := newScene(t, registry.Retention{})
	w.play("up" + ids("w#", 9) + " old/a old/b back/c fine/d; 1h; critical w8 w7 w6 w5; fail w0 w1 w2 c; up w1 back/e; leave a b; 1m")
	_, rows := w.overview(hour)
	var got []string
	for _, r := range rows {
		got = append(got, fmt.Sprint(r.Examples))
	}
	if want := []string{"[w2 w0 w5 w6 w7]", "[b a]", "[c]", "[]"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestPagesAndFilters(t *testing.T) {
	w := newScene(t, registry.Retention{})
	w.play("up" + ids("s#/s#", 6) + "; 1h; fail s4; 1s; fail s5 s1; up s1/s1; leave s2; 2s")
	w.pushOut(1)
	s := w.fresh()
	window := s.Window(w.Wall-hour, w.Wall)
	for want, page := range map[string]func() (wire.Overview, []Row){
		"s5 down 0-1, s4 down 0-1": func() (wire.Overview, []Row) { return s.Overview("default", window, nil, Page{0, 2}) },
		"s1 recovered 1, s0 ok 1":  func() (wire.Overview, []Row) { return s.Overview("default", window, nil, Page{3, 2}) },
		"s3 ok 1": func() (wire.Overview, []Row) {
			return s.Overview("default", window, []string{"ok", "stopped"}, Page{2, 9})
		},
		"": func() (wire.Overview, []Row) { return s.Overview("unknown", window, nil, Page{0, 9}) },
	} {
		if _, rows := page(); describe(rows) != want {
			t.Errorf("%q, want %q", describe(rows), want)
		}
	}
	if list := s.Namespaces(window, nil, Page{1, 9}); list.Total != 2 || len(list.Namespaces) != 1 || list.Namespaces[0].NS != "busy" {
		t.Errorf("the second namespace: %+v", list)
	}
}

func TestDeadServiceOutlastsItsRecords(t *testing.T) {
	w := newScene(t, registry.Retention{History: history.Limits{EventMS: hour, EndMS: hour}})
	w.replicate()
	w.play("up a; 1h; expire a")
	died := wire.Time(w.Wall)
	w.play("48h")
	a, row := w.availability("web", hour)
	if describe([]Row{row}) != "web down 0-1" || row.StatusSince != died || row.DownMS != hour || !slices.Equal(row.Examples, []string{"a"}) {
		t.Errorf("%+v", row)
	}
	if len(a.Outages) != 1 || a.Outages[0].From != died || a.Outages[0].To != 0 {
		t.Errorf("%+v", a.Outages)
	}
}

func TestDeathIsNoStopBeforeTheLeaderHasEvaluatedIt(t *testing.T) {
	w := newScene(t, registry.Retention{})
	w.replicate()
	w.play("up a; 1h")
	w.apply(w.command("fail", "a"))
	if _, rows := w.overview(hour); describe(rows) != "web down 0-1" {
		t.Error(describe(rows))
	}
}

func TestServicesBeyondTheLimitOfIncidentsAreDown(t *testing.T) {
	const services = incident.DefaultMaxOpenPer + 20
	w := newScene(t, registry.Retention{})
	w.replicate()
	w.play("up" + ids("s#/s#", services) + "; 1h; fail" + ids("s#", services))
	if o, _ := w.overview(hour); o.Statuses != (wire.StatusCounts{Down: services}) {
		t.Errorf("%+v", o.Statuses)
	}
	w.play("dismiss all")
	if o, _ := w.overview(hour); o.Statuses != (wire.StatusCounts{Down: services}) {
		t.Errorf("after a dismissal: %+v", o.Statuses)
	}
	if troubled, _ := w.fresh().List(&Query{Namespaces: []string{"default"}, Trouble: true, Caller: anybody{}, Limit: 1}); len(troubled) != 0 {
		t.Errorf("got %+v in trouble after a dismissal, want nothing", troubled)
	}
}

func TestOutageHasItsDeathThoughItsIncidentIsLate(t *testing.T) {
	w := newScene(t, registry.Retention{})
	w.play("up a; 1h; fail a; 1m")
	late := w.incidents.Snapshot().Open[0].Clone()
	late.Outage.Since += 20
	s := NewFollower(w.View, func() *ledger.Snapshot { return &ledger.Snapshot{Open: []*incident.Incident{late}} }).Snapshot()
	a, _, _ := s.Availability("default", "web", s.Window(0, w.Wall))
	if want := (wire.Outage{From: late.Outage.Since, DownMS: minute - 20, Before: 1, Deaths: 1}); len(a.Outages) != 1 || a.Outages[0] != want {
		t.Errorf("%+v, want %+v", a.Outages, want)
	}
}
