package incident_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/incident"
)

// week repeats the steps of a day, in which DAY and NEXT stand for its number and the next one.
func week(day string) (script string) {
	for i := 1; i <= 7; i++ {
		script += strings.NewReplacer("DAY", fmt.Sprint(i), "NEXT", fmt.Sprint(i+1)).Replace(day) + "; 23h; "
	}
	return script
}

// stop returns the steps of a graceful stop.
func stop(id string) string { return "drain " + id + "; 5s; leave " + id }

// Nothing is declared in these weeks, and nobody hears of anything.
func TestOrdinaryWeeksAreQuiet(t *testing.T) {
	const machines = "agent m1 m2 m3; serves m1 web-m1; serves m2 web-m2 pg-m2; serves m3 web-m3 pg-m3; 1h; "
	for name, script := range map[string]string{
		"rolling deploys with a surge": `server web-1.1 web-1.2 web-1.3; 1h;` +
			week(rounds(3, "booting web-NEXT.%[1]d; 20s; pass web-NEXT.%[1]d; "+stop("web-DAY.%[1]d"))),
		"rolling deploys in place": `server web-1 web-2 web-3; 1h;` +
			week(rounds(3, stop("web-%[1]d")+"; 1m; server web-%[1]d; 2s")),
		"a rolling deploy of the only server": `server web-1; 1h;` +
			week("server web-NEXT; 1s; "+stop("web-DAY")),
		"stop-then-start deploys": `server web-1; 1h;` +
			week(stop("web-DAY")+"; 10s; booting web-NEXT; 18s; pass web-NEXT"),
		"several of them in a row": `server web-1; 1h;` +
			week(rounds(5, "leave web-1; 20s; server web-1; 5s")),
		"of a whole stack": `server web-1 web-2 pg-1; up mailer-1; 1h;` +
			week("leave web-1 web-2 mailer-1; 2s; leave pg-1; 10s; server pg-1; 15s; server web-1 web-2; up mailer-1"),
		"autoscaling": `server web-0; 1h;` +
			week(rounds(4, "booting web-DAY.%[1]d; 15s; pass web-DAY.%[1]d; 5m")+"8h;"+rounds(4, stop("web-DAY.%[1]d")+"; 1m")),
		"workers that scale to zero": week("up mailer-DAY.1 mailer-DAY.2; 20m; leave mailer-DAY.1; 5m; leave mailer-DAY.2"),
		"nightly batch work":         week("up etl-DAY; 20m; leave etl-DAY"),
		"beside a server":            `server shop-1; 1h;` + week("up shop-cleanupDAY; 20m; leave shop-cleanupDAY"),
		"in a container":             week("server report-1; 20m; finish report-1; 1m; server export-DAY; 3s; finish-rm export-DAY"),
		"a container that recycles":  `server web-1; 1h;` + week(rounds(3, "recycle web-1; 2s; server web-1; 10m")),
		"an orderly reboot of one of several machines": machines +
			week("leave agent:m2; 3m; agent m2; serves m2 web-m2 pg-m2"),
		"whose servers stop before its agent": machines +
			week("drain web-m2 pg-m2; 10s; leave web-m2 pg-m2; 2s; leave agent:m2; 3m; agent m2; serves m2 web-m2 pg-m2"),
	} {
		t.Run(name, func(t *testing.T) { run(t, script+"paged:; news:; open:; ended:") })
	}
}

func TestRebootOfAMachineWithTheOnlyServerPagesNobody(t *testing.T) {
	run(t, "agent m1 m2; serves m1 web-m1; serves m2 web-m2 pg-m2; 1h;"+
		week("leave agent:m2; 3m; news: pg-m2 missing; agent m2; serves m2 web-m2 pg-m2; 2s; news: pg-m2 back, service pg recovered")+
		"paged:; open:")
}

// Each node is away for 20 s, and takes the leadership with it. The agents restart after the nodes, and a deploy
// is under way meanwhile.
func TestUpgradeOfRollcallIsQuiet(t *testing.T) {
	p := newPlayer(t, "agent m1; serves m1 pg-1; server web-1 old-1; 1h; retire old-1")
	p.Nodes = map[string]incident.Node{"n1": voter, "n2": voter, "n3": voter}

	for _, node := range []string{"n1", "n2", "n3"} {
		p.play("leave web-1")
		p.Nodes[node] = lostVoter
		p.FailOver()
		p.playAll("0s; 20s; server web-1")

		p.Nodes[node] = voter
		p.playAll("0s; 1m")
	}

	p.playAll("leave agent:m1; 3s; agent m1; serves m1 pg-1")
	p.playAll("23h; paged:; news:; open:; ended:")
}
