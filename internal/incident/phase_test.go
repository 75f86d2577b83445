package incident_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
)

// observePhases returns words such as "service web outage 60-90", in seconds since dawn.
func (p *player) observePhases() (list []string) {
	at := func(t wire.Time) string {
		if t == 0 {
			return ""
		}
		return fmt.Sprint((t - incidenttest.Dawn) / second)
	}

	for _, log := range p.Snapshot().Phases {
		for _, phase := range log.Phases {
			list = append(list, fmt.Sprintf("%s %s %s %s-%s", log.Subject.Kind, log.Subject.Name, phase.Kind, at(phase.From), at(phase.To)))
		}
	}
	return list
}

func TestPhases(t *testing.T) {
	const failedCheck = "server web-1; 1m; critical web-1; 1m; paged: service web; dismiss; paged: service web dismissed;"

	for name, script := range map[string]string{
		"an outage that ends by itself has none": `server web-1; 1m; fail web-1; 1m; server web-1; 1m; phases:`,
		"a dismissed check stays an outage, and stays quiet": failedCheck + `
			3m; phases: service web outage 60-; paged:; open:
			pass web-1; 1m; phases: service web outage 60-300; paged:; open:`,
		"a worker does not end it":      failedCheck + `up web-2; 1m; phases: service web outage 60-`,
		"its removal retires the check": failedCheck + `1m; retire web-1; 1m; phases: service web outage 60-180, service web retired 180-`,
		"a dismissal within the grace period": `
			server web-1; 1m; critical web-1; 10s; dismiss; 19s; phases: service web short 60-; 2s; phases: service web outage 60-`,
		"and a return within it": `server web-1; 1m; critical web-1; 10s; dismiss; 10s; pass web-1; 1m; phases:`,
		"a dismissed warning":    `server web-1 web-2; 1m; fail web-1; 1m; dismiss; 1m; phases:`,

		"a dismissal retires a service without an instance": `
			server web-1; 1m; fail web-1; 1m; dismiss; 1m; phases: service web retired 120-
			server web-1; 1m; phases: service web retired 120-180`,
		"and a dead machine": `
			agent db1; 1m; fail agent:db1; 1m; dismiss; 1m; phases: machine db1 retired 120-
			agent db1; 1m; phases: machine db1 retired 120-180`,
		"a declaration ends the retirement": `
			server web-1; 1m; leave web-1; 1m; dismiss; 1m; expect service web min=1; 1m; phases: service web retired 120-180`,
		"a declared service is retired with its expectation": `
			server web-1; expect service web min=1; 1m; fail web-1; 1m; dismiss; 1m; withdraw service web; 1m
			phases: service web outage 60-180, service web retired 180-`,
		"also without a dismissal": `
			server web-1; expect service web min=1; 1m; leave web-1; 1m; paged: service web; withdraw service web; 1m
			phases: service web retired 120-`,
		"a lower minimum ends the outage": `
			server web-1 web-2; expect service web min=2; 1m; fail web-1; 1m; dismiss; 1m; expect service web min=1; 1m
			phases: service web outage 60-180`,
		"a declared instance shares its outage with its service": `
			server web-1; expect instance web-1; 1m; fail web-1; 1m; dismiss; 1m; server web-2; 1m
			phases: instance web-1 outage 60-, service web outage 120-180`,
		"and its retirement": `
			server web-1; expect instance web-1; 1m; fail web-1; 1m; dismiss; 1m; withdraw instance web-1; 1m
			phases: instance web-1 outage 60-180, service web outage 120-180, service web retired 180-`,
		"a job is down until it succeeds": `ping-fail backup; 1m; dismiss; 2m; ping backup; 1m; phases: job backup outage 0-180`,

		"a minimum of 0": `
			server web-1; 1m; expect service web min=0; 1m; leave web-1; 1m; phases: service web min_0 60-
			server web-1; expect service web min=1; 1m; phases: service web min_0 60-180`,

		"a stopped worker has an outage without an alert": `
			up etl-1; 1m; leave etl-1; 4m; up etl-1; 1m; phases: service etl outage 60-300; news:; paged:`,
		"for a day at most":        `up etl-1; 1m; leave etl-1; 1m; paged:; 25h; phases: service etl outage 60-86460, service etl retired 86460-`,
		"but not for a restart":    `up etl-1; 1m; leave etl-1; 20s; up etl-1; 1m; phases:`,
		"nor beside another":       `up etl-1 etl-2; 1m; leave etl-1; 4m; phases:`,
		"nor between batch runs":   `up etl-1; 1m; finish etl-1; 4m; server web-1; finish web-1; 4m; phases:`,
		"a kept drain is no cover": `server web-1; keep web-1; 1m; leave web-1; 4m; phases: service web outage 60-; paged:`,
		"a service that stops with its agent": `
			agent db1; serves db1 web-1; 1m; leave web-1; leave agent:db1; 4m; phases: service web retired 60-`,

		"old logs are deleted": `server web-1; 1m; retire web-1; paged:; 2159h; phases: service web retired 60-; 3h; phases:`,
	} {
		t.Run(name, func(t *testing.T) { runWithLeader(t, script) })
	}
}

func TestPhasesBeyondTheLimitAreForgotten(t *testing.T) {
	p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
	p.Snapshot()
	for _, step := range steps(strings.Repeat("server web-1; 1m; retire web-1; 1m;", incident.MaxPhases+1)) {
		p.play(step)
	}

	log := p.Snapshot().Phases[0]
	if want := wire.Time(incidenttest.Dawn + 2*minute); len(log.Phases) != incident.MaxPhases || log.Forgotten != want {
		t.Errorf("got %d phases after %v, want %d after %v", len(log.Phases), log.Forgotten, incident.MaxPhases, want)
	}
}

// Cluster time stands still while the only node restarts.
func TestAPauseOfTheClusterMovesNoEarlierTime(t *testing.T) {
	for name, script := range map[string]string{
		"a recovery": `server web-1; 1m; fail web-1; 82s; server web-1; 5s; pause 40s; 1m; ended: service web recovered after 1m22s`,
		"a stop":     `server web-1; 1m; leave web-1; 5s; pause 40s; 1m; server web-1; 1m; ended: service web recovered after 1m45s`,
		"two pauses": `server web-1; 1m; fail web-1; 82s; server web-1; 5s; pause 9s; 5s; pause 1h; 1m; ended: service web recovered after 1m22s`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}
