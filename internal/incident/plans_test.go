package incident_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
)

// runPlans is run with more steps. The script begins at a midnight, UTC.
//
//	later web 1h 2h          a silence that begins in one hour, for two
//	recur web 2h 0 2 * * *   a silence for two hours on a schedule
func runPlans(t *testing.T, script string) {
	const day = 24 * 60 * minute
	for _, way := range []string{"steady", "failovers", "late", "late failovers"} {
		t.Run(way, func(t *testing.T) {
			p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
			p.Pass(day - p.Wall%day)
			p.Snapshot()
			for _, step := range steps(script) {
				words, now := strings.Fields(step), wire.Time(p.Wall)
				span := func(i int) wire.Time {
					d, _ := time.ParseDuration(words[i])
					return wire.Time(d.Milliseconds())
				}
				switch s := (wire.Silence{NS: ns, Match: wire.MatchAny, CreatedAt: now}); words[0] {
				case "later":
					s.Name, s.From, s.Until = words[1], now+span(2), now+span(2)+span(3)
					p.MustApply(ledger.Silence(s))
				case "recur":
					s.Name, s.ForMS, s.Schedule = words[1], int64(span(2)), strings.Join(words[3:], " ")
					p.MustApply(ledger.Silence(job.Window(s, now)))
				default:
					p.play(step)
				}
				if !strings.HasPrefix(way, "late") {
					p.Snapshot()
				}
				if strings.HasSuffix(way, "failovers") {
					p.FailOver()
				}
			}
		})
	}
}

func TestPlannedSilences(t *testing.T) {
	for name, script := range map[string]string{
		"a later silence covers only its time": `up web-1 web-2 web-3; later web 1h 2h
			59m59s; fail web-1; 1s; fail web-2; 1h59m59s; news: web-1 died; 1s; news: web-1 died, web-2 died`,
		"what is back within a window is never told, day after day": `up web-1; recur web 2h 0 2 * * *
			2h; fail web-1; 1h; up web-1; 23h; fail web-1; 1h; up web-1; 2h; news:; paged:
			fail web-1; 1m; paged: service web`,
		"what is still wrong at the end of a window is told then": `up web-1; recur web 2h 0 2 * * *
			3h; fail web-1; 59m59s; paged:; 1s; paged: service web`,
		"back-to-back windows leave no gap": `up web-1; recur web 1h 0 1-3 * * *
			1h; fail web-1; 1h; 1h; 59m59s; news:; 1s; news: web-1 died`,
		"overlapping windows leave no gap": `up web-1; recur web 90m 0 1-3 * * *
			1h; fail web-1; 3h29m59s; news:; 1s; news: web-1 died`,
		"silences of one name follow each other": `up web-1; silence any web 1h; later web 1h 1h; recur web 1h 0 2 * * *
			fail web-1; 2h59m59s; news:; 1s; news: web-1 died`,
		"a short silence does not shorten a window": `up web-1; recur web 2h @daily; silence any web 1m; later web 1m 1m
			fail web-1; 1h; news:`,
		"a new plan has no windows in the past": `up web-1; fail web-1; 1m; news: web-1 died
			48h; recur web 1h 0 2 * * *; 1m; news:`,
		"the wall clock steps into a window, and out of it": `up web-1 db-1; recur web 2h 0 2 * * *; recur db 2h 0 2 * * *; news:
			clock 3h; 1s; fail web-1; 1s; news:; clock -2h; 1s; fail db-1; 1s; news: db-1 died, web-1 died`,
	} {
		t.Run(name, func(t *testing.T) { runPlans(t, script) })
	}
}

func TestOnlyPlansThatAreOverArePruned(t *testing.T) {
	w := incidenttest.NewWorld(t, registry.Retention{})
	now := wire.Time(w.Wall)
	for _, s := range []wire.Silence{
		{Name: "over", From: now + minute, Until: now + 2*minute},
		{Name: "ahead", From: now + 600*minute, Until: now + 601*minute},
		job.Window(wire.Silence{Name: "recurs", Schedule: "@hourly", ForMS: minute}, now),
	} {
		s.NS, s.Match = ns, wire.MatchAny
		w.MustApply(ledger.Silence(s))
	}
	w.Pass(300 * minute)
	if got := w.Snapshot().Silences; len(got) != 2 || got[0].Name != "ahead" || got[1].Name != "recurs" {
		t.Errorf("kept %+v", got)
	}
}

func TestQuietClusterLeavesNoWindowsToReplay(t *testing.T) {
	w := incidenttest.NewWorld(t, registry.Retention{})
	w.MustApply(ledger.Silence(job.Window(wire.Silence{NS: ns, Match: wire.MatchAny, Name: "web", Schedule: "@hourly", ForMS: minute}, wire.Time(w.Wall))))
	before := w.Snapshot().Cursor.Now
	w.Pass(600 * minute)
	if moved := w.Snapshot().Cursor.Now - before; moved < 540*minute {
		t.Errorf("the cursor has moved by %d ms", moved)
	}
}

func TestScriptThatRepairsAndEndsItsSilencePagesNobody(t *testing.T) {
	for repair, want := range map[string]string{"pass web-1": "", "1s": "service web"} {
		p := newPlayer(t, "up web-1 web-2; expect service web min=2; 1m; silence service web 1h; drain web-1; 1m")

		// The leader sees both steps at once.
		p.play("100ms")
		p.play(repair)
		stored := p.Source.Stored()
		p.MustApply(stored.Unsilence(stored.Silences, 0))

		p.playAll("100ms; paged: " + want)
	}
}
