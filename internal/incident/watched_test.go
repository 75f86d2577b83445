package incident_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/catalog"
)

// playFileService registers a service as the agent of a machine does.
func (p *player) playFileService(verb, machine, name string) {
	service := catalog.Service{Service: name, Watched: verb != "runs"}
	spec := service.LeaseSpec("10.0.0.5")
	spec.Parent = p.ChildOf(machine, "").Parent
	spec.Check.Critical = verb == "doubts"
	p.Register(name+"@"+machine, spec)
}

const (
	oneWatcher  = "agent w1; watches w1 shop; 5m; "
	twoWatchers = "agent w1 w2; watches w1 shop; watches w2 shop; 5m; "
	watchedDown = oneWatcher + "critical shop@w1; 31s; news: shop@w1 critical; paged: service shop; "
)

func TestWatchedServiceFollowsItsChecks(t *testing.T) {
	for name, script := range map[string]string{
		"a failed check warns, and then pages": oneWatcher + `critical shop@w1; 29s; news: shop@w1 critical; paged:
			2s; paged: service shop; summary: service shop is down: its check fails`,
		"a steady pass ends the outage":      watchedDown + `pass shop@w1; 31s; paged: service shop recovered; open:`,
		"a site that is down from the start": `agent w1; doubts w1 shop; 29s; news:; 2s; paged: service shop`,
		"a first probe that passes is quiet": `agent w1; doubts w1 shop; 1s; pass shop@w1; 1h; news:; ended:`,
		"one of two watchers only warns": twoWatchers + `critical shop@w1; 1h; news: shop@w1 critical; paged:
			summary: service shop is degraded: its check fails for 1 of 2 watchers`,
		"and so does a new one":          oneWatcher + `agent w2; doubts w2 shop; 1h; news: shop@w2 critical; paged:`,
		"both watchers page":             twoWatchers + `critical shop@w1; 5m; critical shop@w2; 29s; paged:; 2s; paged: service shop`,
		"so does the one that is left":   twoWatchers + `critical shop@w1; 5m; leave agent:w2; 29s; paged:; 2s; paged: service shop`,
		"one that passes ends an outage": watchedDown + `agent w2; watches w2 shop; 31s; paged: service shop recovered; open: service shop critical 1/2`,
		"the warning ends with the pass": twoWatchers + `critical shop@w1; 5m; pass shop@w1; 2s; open:`,
		"or with the failing watcher":    twoWatchers + `critical shop@w1; 5m; leave agent:w1; 1m; open:; paged:`,
		"a silence goes by the name":     oneWatcher + `silence service shop 1h; critical shop@w1; 59m; news:; paged:; 2m; paged: service shop`,
		"so does a declared grace":       oneWatcher + `expect service shop min=1 grace=2m; critical shop@w1; 119s; paged:; 2s; paged: service shop`,
		"a removal ends the outage":      watchedDown + `retire shop@w1; 2s; paged: service shop retired; 1h; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestLossOfAWatcherIsNoOutage(t *testing.T) {
	const (
		dead   = "kill agent:w1; 1m; news: agent:w1 died; paged: machine w1; "
		warned = oneWatcher + "leave agent:w1; 29s; news:; 2s; news: shop@w1 missing; "
	)
	for name, script := range map[string]string{
		"only the dead machine pages": `agent w1; watches w1 shop blog; 5m;` + dead + `1h; paged:; news:; open: machine w1 died 0/1
			advice: Nobody watches these now: blog, shop.`,
		"it names only what has no other watcher": twoWatchers + `watches w1 blog; 1m;` + dead + `advice: Nobody watches these now: blog.`,
		"and only while that is true":             oneWatcher + dead + `agent w2; watches w2 shop; 1s; advice:`,
		"a failure within its grace never pages":  oneWatcher + `critical shop@w1; 1s; news: shop@w1 critical;` + dead + `1h; paged:`,
		"unless the next watcher sees it too":     oneWatcher + `critical shop@w1; 1s; leave agent:w1; 1h; agent w1; doubts w1 shop; 29s; paged:; 2s; paged: service shop`,
		"an open outage stays open": watchedDown + `leave agent:w1; 1h; paged:
			summary: service shop is unknown: no agent watches it, and it was down before`,
		"and does not page again":      watchedDown + `leave agent:w1; 1h; agent w1; doubts w1 shop; 1h; paged:; open: service shop critical 0/1`,
		"until a watcher sees it pass": watchedDown + `leave agent:w1; 1h; agent w2; watches w2 shop; 1m; paged: service shop recovered; open:`,

		"a clean stop warns":              warned + `1h; news:; paged:; summary: service shop is unknown: no agent watches it`,
		"also beside an open warning":     oneWatcher + `critical shop@w1; 1s; news: shop@w1 critical; leave agent:w1; 29s; news:; 2s; news: service shop critical; 1h; paged:`,
		"a quick restart is quiet":        oneWatcher + `leave agent:w1; 20s; agent w1; doubts w1 shop; 1s; pass shop@w1; 1h; news:; ended:`,
		"so is a stop beside another":     twoWatchers + `leave agent:w1; 1h; news:; open:`,
		"and a drain":                     oneWatcher + `drain shop@w1; 1h; news:; open:`,
		"and a removal from the file":     oneWatcher + `retire shop@w1; 1h; news:; open:`,
		"and a minimum of 0":              oneWatcher + `expect service shop min=0; leave agent:w1; 1h; news:; open:`,
		"the return ends the warning":     warned + `5m; agent w1; watches w1 shop; 2s; news: shop@w1 back, service shop recovered; paged:`,
		"a return that sees it fail":      warned + `agent w1; doubts w1 shop; 29s; paged:; 2s; paged: service shop`,
		"a second stop warns again":       warned + `agent w1; watches w1 shop; 1h; news: shop@w1 back, service shop recovered; leave agent:w1; 31s; news: shop@w1 missing`,
		"stops are no flapping":           oneWatcher + strings.Repeat(`leave agent:w1; 1m; agent w1; watches w1 shop; 2s; open:;`, 4),
		"a silence of the machine counts": oneWatcher + `silence machine w1 1h; leave agent:w1; 59m; news:; 2m; news: shop@w1 missing; paged:`,

		"a declared service pages as missing": oneWatcher + `expect service shop min=1; leave agent:w1; 29s; paged:; 2s; paged: service shop
			summary: service shop is missing: no agent watches it`,
		"also if it was declared first": `expect service shop min=1;` + oneWatcher + `news:; leave agent:w1; 31s; paged: service shop`,
		"its first watcher ends that":   `expect service shop min=1; 1m; paged: service shop;` + oneWatcher + `paged: service shop recovered; open:`,
		"so does the end of the expectation": oneWatcher + `expect service shop min=1; leave agent:w1; 1m; paged: service shop
			withdraw service shop; 1s; paged: service shop withdrawn; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestWatcherNeverCountsForAServiceThatRuns(t *testing.T) {
	const both = "server shop-1; " + oneWatcher
	for name, script := range map[string]string{
		"a crash pages":                both + `fail shop-1; 31s; paged: service shop; 1h; open: service shop died 0/1`,
		"so does a stop":               both + `leave shop-1; 31s; paged: service shop`,
		"also under a minimum":         both + `expect service shop min=1; leave shop-1; 31s; paged: service shop; 1h; open: service shop missing 0/1`,
		"which the watcher cannot add": both + `expect service shop min=2; 31s; paged: service shop; open: service shop missing 1/2`,
		"even if the watcher had it":   oneWatcher + `expect service shop min=1; 1m; server shop-1; 1m; leave shop-1; 31s; paged: service shop`,
		"a failed watch pages as well": both + `critical shop@w1; 31s; paged: service shop:watched; summary: service shop:watched is down: its check fails`,
		"each has its own incident":    both + `critical shop@w1; fail shop-1; 1m; pass shop@w1; 1m; open: service shop died 0/1`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestUpgradedAgentTurnsInstancesIntoWatchers(t *testing.T) {
	const (
		before  = "agent w1; runs w1 shop; 5m; "
		restart = "leave agent:w1; 5s; agent w1; "
	)
	for name, script := range map[string]string{
		"quietly":                before + restart + `watches w1 shop; 1h; news:; open:`,
		"also under a minimum":   `expect service shop min=1;` + before + restart + `watches w1 shop; 1h; news:; open:`,
		"also without a restart": `expect service shop min=1;` + before + `watches w1 shop; 1h; news:; open:`,
		"a slow one is back":     before + `leave agent:w1; 5m; news: shop@w1 missing; agent w1; watches w1 shop; 2s; open:`,
		"an open outage goes on": before + `critical shop@w1; 1m; paged: service shop;` + restart + `doubts w1 shop; 5m; paged:; pass shop@w1; 1m; paged: service shop recovered`,
		"also in place":          before + `critical shop@w1; 1m; paged: service shop; doubts w1 shop; 5m; paged:; pass shop@w1; 1m; paged: service shop recovered; open:`,
		"the last of two leaves no incident behind": before + `agent w2; doubts w2 shop; critical shop@w1; 1m;` + restart + `
			doubts w1 shop; 1s; pass shop@w1 shop@w2; 1h; open:`,
		"a rollback is quiet too": oneWatcher + restart + `runs w1 shop; 1h; news:; open:`,
		"and continues an outage": watchedDown + restart + `runs w1 shop; 1m; paged: service shop recovered; open:`,
		"and back, without a gap": `expect service shop min=1;` + oneWatcher + `runs w1 shop; 1h; news:; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestTimeWithoutAWatcherIsLogged(t *testing.T) {
	for name, script := range map[string]string{
		"from the last sign of life": oneWatcher + `kill agent:w1; 100s; phases: service shop unwatched 300-
			agent w1; watches w1 shop; 1s; phases: service shop unwatched 300-400`,
		"a drain counts":       oneWatcher + `drain shop@w1; 1m; pass shop@w1; 1s; phases: service shop unwatched 300-360`,
		"a restart does not":   oneWatcher + `drain shop@w1; 5s; pass shop@w1; 1s; phases:`,
		"nor one of two":       twoWatchers + `drain shop@w1; 1h; phases:`,
		"a removal retires it": oneWatcher + `retire shop@w1; 1h; phases: service shop retired 300-`,
		"so does a dismissal":  oneWatcher + `leave shop@w1; 1m; dismiss; 1s; phases: service shop unwatched 300-360, service shop retired 360-`,
		"and the retirement of the machine": oneWatcher + `kill agent:w1; 1m; dismiss; 1s
			phases: machine w1 retired 360-, service shop unwatched 300-360, service shop retired 360-`,
		"and the deletion of its expectation": oneWatcher + `expect service shop min=1; leave shop@w1; 1m; paged: service shop; withdraw service shop; 1s
			phases: service shop unwatched 300-360, service shop retired 360-`,
		"but not a change of that": oneWatcher + `expect service shop min=1; leave shop@w1; 1m; expect service shop min=2; 1s
			phases: service shop unwatched 300-`,
		"it lasts until the first pass": oneWatcher + `leave shop@w1; 1m; doubts w1 shop; 2s; pass shop@w1; 1s; phases: service shop unwatched 300-362`,
		"or until a failure that lasts": oneWatcher + `leave shop@w1; 1m; doubts w1 shop; 20s; phases: service shop unwatched 300-360`,
		"a dismissed outage too":        watchedDown + `dismiss; 29s; leave shop@w1; 1s; phases: service shop outage 300-360, service shop unwatched 360-`,
	} {
		t.Run(name, func(t *testing.T) { runWithLeader(t, script) })
	}
}

func TestDeadMachineCountsWhatItCannotName(t *testing.T) {
	var names []string
	for i := range 100 {
		names = append(names, fmt.Sprintf("site%02d", i))
	}
	p := newPlayer(t, "agent w1; watches w1 "+strings.Join(names, " ")+"; 1m; kill agent:w1; 1m; open: machine w1 died 0/1")

	if got, want := p.Snapshot().Open[0].Advice(), " and 70 more."; !strings.HasSuffix(got, want) {
		t.Errorf("got the advice %q, want one that ends in %q", got, want)
	}
}
