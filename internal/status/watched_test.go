package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const oneWatcher = "boot w1; watch shop w1; 1m; "

func TestStatesOfWatchedServices(t *testing.T) {
	const second = "boot w2; watch shop w2; "
	for script, want := range map[string]string{
		oneWatcher + "1s":                                            "service shop up",
		oneWatcher + "critical shop@w1":                              "service shop down!",
		oneWatcher + "critical shop@w1; 1m; dismiss":                 "service shop down",
		oneWatcher + second + "critical shop@w1":                     "service shop degraded!",
		oneWatcher + second + "expire agent:w1; 1m":                  "service shop up",
		oneWatcher + "expire agent:w1":                               "service shop unknown",
		oneWatcher + "hold agent:w1":                                 "service shop unknown",
		oneWatcher + "drain shop@w1; 1m":                             "service shop unknown",
		oneWatcher + "leave agent:w1; 1s":                            "service shop unknown",
		oneWatcher + "leave agent:w1; 1m":                            "service shop unknown!",
		oneWatcher + "critical shop@w1; 1m; expire agent:w1":         "service shop unknown!",
		oneWatcher + "expect service shop; expire agent:w1; 1m":      "service shop missing!",
		oneWatcher + "expire agent:w1; 1m; dismiss; 1s":              "service shop stopped",
		"expect service shop; " + oneWatcher + second + "1m":         "service shop up",
		"boot w1; run shop w1; leave agent:w1; " + oneWatcher + "1s": "service shop up",

		"serve a shop; " + oneWatcher + "1s":               "service shop up, service shop:watched up",
		"serve a shop; " + oneWatcher + "fail a":           "service shop down!, service shop:watched up",
		"serve a shop; " + oneWatcher + "leave a":          "service shop stopped, service shop:watched up",
		oneWatcher + "serve a shop; 1m; critical shop@w1":  "service shop:watched down!, service shop up",
		oneWatcher + "critical shop@w1; 1m; serve a shop ": "service shop:watched down!, service shop up",
	} {
		w := newWorld(t)
		w.play(script)

		all := w.list(Query{Limit: 2})
		w.wantCounts(all)
		services := slices.DeleteFunc(all, func(t wire.Thing) bool { return t.Kind != thing.Service })
		if got := brief(services); got != want {
			t.Errorf("%s:\n got %s\nwant %s", script, got, want)
		}
		if !slices.ContainsFunc(services, func(t wire.Thing) bool { return t.Watched && t.ID == "shop:watched" }) {
			t.Errorf("%s: got %+v, want a watched service", script, services)
		}
	}
}

func TestWatcherThatBecomesAnInstanceLeavesNoRow(t *testing.T) {
	w := newWorld(t)
	w.play(oneWatcher + "run shop w1; 1m")

	if got, want := brief(w.list(Query{Kinds: []string{thing.Service}, Limit: 10})), "service shop up"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOutageCountsOnceAcrossTheRestartOfItsWatcher(t *testing.T) {
	w := newWorld(t)
	w.play(oneWatcher + "critical shop@w1; 2m; leave shop@w1; 5m; doubt shop w1; 3m")

	report, err := w.snapshot().Report(&ReportQuery{NS: w.ns, Names: []string{"shop"}, Since: dawn, Until: w.Wall})
	if err != nil {
		t.Fatal(err)
	}
	if got := report.Things[0]; got.Outages != 1 || got.LongestMS != 5*minute || got.UnknownMS != 5*minute {
		t.Errorf("got %+v, want one outage of 5 minutes, and 5 unknown ones", got)
	}
}

func TestWatchedServiceHasItsWatchersAsParts(t *testing.T) {
	w := newWorld(t)
	w.play(oneWatcher + "boot w2; watch shop w2; critical shop@w2")

	d, _, _ := w.snapshot().Describe(w.ns, thing.Service, "shop", &Query{Caller: anybody{}, Limit: 10})
	if got, want := brief(d.Parts), "instance shop@w1 up, instance shop@w2 unhealthy"; got != want || len(d.Incidents) != 1 {
		t.Errorf("got %q and %d incidents, want %q and 1", got, len(d.Incidents), want)
	}
}

func TestUnwatchedServiceIsNotDownInTheMetrics(t *testing.T) {
	for script, want := range map[string]ServiceFigures{
		"expire agent:w1; 1m":                       {},
		"leave agent:w1; 1m":                        {},
		"critical shop@w1; 1m":                      {Down: true},
		"critical shop@w1; 1m; expire agent:w1; 1m": {Down: true},
	} {
		w := newWorld(t)
		w.play(oneWatcher + script)
		if got := w.snapshot().FiguresOf(w.ns, "shop"); got != want {
			t.Errorf("%s: got %+v, want %+v", script, got, want)
		}
	}
}

func TestTimeWithoutAWatcherCountsNeitherWay(t *testing.T) {
	const back = "boot w1; watch shop w1; "
	for script, want := range map[string]string{
		oneWatcher + "leave agent:w1; 5m; " + back + "2m":                                           "shop*: 0 of 3 down, 5 unknown",
		oneWatcher + "critical shop@w1; 2m; leave agent:w1; 5m; " + back + "2m":                     "shop*: 2 of 5 down, 5 unknown",
		oneWatcher + "expect service shop; leave agent:w1; 5m":                                      "shop*: 0 of 1 down, 5 unknown",
		"boot w1; run shop w1; 1m; critical shop@w1; 2m; run shop w1; 2m; watch shop w1; 5m":        "shop*: 2 of 10 down, 0 unknown",
		"serve a shop; " + oneWatcher + "critical shop@w1; 2m; fail a; 1m":                          "shop:watched*: 3 of 4 down, 0 unknown; shop: 1 of 4 down, 0 unknown",
		"serve a shop; " + oneWatcher + "leave agent:w1; 2m; fail a; 1m; serve a shop; 6m; drain a": "shop: 1 of 10 down, 0 unknown; shop:watched*: 0 of 1 down, 9 unknown",
	} {
		w := newWorld(t)
		w.play(script)

		report, err := w.snapshot().Report(&ReportQuery{NS: w.ns, Kinds: []string{thing.Service}, Since: dawn, Until: w.Wall})
		if err != nil {
			t.Fatal(err)
		}

		var rows []string
		for _, r := range report.Things {
			name := r.Name + map[bool]string{true: "*"}[r.Watched]
			rows = append(rows, fmt.Sprintf("%s: %d of %d down, %d unknown", name, r.DownMS/minute, r.ObservedMS/minute, r.UnknownMS/minute))
		}
		if got := strings.Join(rows, "; "); got != want {
			t.Errorf("%s:\n got %s\nwant %s", script, got, want)
		}
	}
}
