package incident_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// valves returns the ids valve-from to valve-to.
func valves(from, to int) string {
	var ids []string
	for i := from; i <= to; i++ {
		ids = append(ids, fmt.Sprint("valve-", i))
	}
	return strings.Join(ids, " ")
}

func TestMinimumCountsDevices(t *testing.T) {
	const fleet = `online valve-1 valve-2 valve-3; 1m; expect service valve min=2; 5m; open:;`

	for name, script := range map[string]string{
		"declared first":            `expect service valve min=2; online valve-1 valve-2; 5m; news:`,
		"a spare device may go":     fleet + `kill valve-1; 1h; online valve-1; fail valve-2; 1h; online valve-2; leave valve-3; 1h; news:`,
		"a reconnect is no failure": fleet + `leave valve-3;` + rounds(5, "online valve-1; 5s") + `1m; news:`,
		"a short absence is quiet":  fleet + `leave valve-1 valve-2; 29s; online valve-2; 1h; news:`,
		"they expire": fleet + `kill valve-1 valve-2; 39s; paged:; 2s; paged: service valve; open: service valve missing 1/2
			summary: service valve is degraded: 1 of 2 devices online
			advice: List the devices that are offline (rollcall owners --state offline).
			online valve-4; 29s; paged:; 2s; paged: service valve recovered; open:`,
		"they all leave": fleet + `leave valve-1 valve-2 valve-3; 31s; paged: service valve; 25h
			summary: service valve is down: 0 of 2 devices online`,
		"they are held":                fleet + `hold valve-1 valve-2; 31s; paged: service valve; open: service valve missing 1/2`,
		"they are drained":             fleet + `drain valve-1; critical valve-2; 31s; open: service valve missing 1/2`,
		"people do not count":          `device valve-1 valve-2; online valve-3; expect service valve min=2; 31s; open: service valve missing 1/2`,
		"a device counts once":         `online valve-1; part valve-1 valve-modem; expect service valve min=2; 31s; open: service valve missing 1/2`,
		"a person takes an id":         fleet + `device valve-1 valve-2; 31s; open: service valve missing 1/2`,
		"a declared device is one":     `online valve-1; expect instance valve-1; expect service valve min=2; 31s; open: service valve missing 1/2`,
		"a dismissal covers its count": fleet + `leave valve-1 valve-2; 31s; paged: service valve; dismiss; 1h; open:; leave valve-3; 31s; open: service valve missing 0/2`,
		"a silence of the lost ones":   fleet + `silence any valve-1 1h; silence tag tag-valve-2 1h; leave valve-1 valve-2; 59m; paged:; 2m; paged: service valve`,
		"a declared id with an owner": `
			device valve-1 valve-2; expect service valve min=2; expect instance valve-1; expect instance valve-2; 5m; news:
			withdraw instance valve-2; 31s; open: service valve missing 1/2
			expect instance valve-2; 31s; open:
			leave valve-1; 31s; open: device valve-1 missing 0/1, service valve missing 1/2`,
		"it pages again when the shortage doubles": `
			online ` + valves(1, 12) + `; expect service valve min=12; 1m
			leave ` + valves(1, 3) + `; 31s; paged: service valve; news: service valve missing
			leave valve-4; 1m; leave valve-5; 1m; online valve-4 valve-5; 10m; leave valve-4 valve-5; 1m; paged:; news:
			leave valve-6; 31s; paged: service valve; news: service valve missing
			leave ` + valves(7, 11) + `; 1m; paged:
			leave valve-12; 31s; paged: service valve`,
		"coming and going does not delay the end": `
			online valve-1; expect service valve min=2; 31s; paged: service valve; online valve-2;` +
			rounds(16, "online valve-3; 1s; leave valve-3; 1s") + `paged: service valve recovered`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestDevicesNeverStandInForInstances(t *testing.T) {
	const both = `server valve-api; online valve-1 valve-2; expect service valve min=1; 5m; open:;`

	for name, script := range map[string]string{
		"the backend dies": both + `kill valve-api; 41s; paged: service valve; 25h; open: service valve died 0/1`,
		"the backend stops": both + `leave valve-api; 31s; paged: service valve; 25h; online valve-3; 1m
			summary: service valve is down: 0 of 1 instance healthy
			advice: Its devices do not count, because it has had instances too. For an alert on their number, give them a service of their own.`,
		"a pinged backend stops": `pinged valve-api; online valve-1; expect service valve min=1; 1m; leave valve-api; 25h; open: service valve missing 0/1`,
		"a dismissal makes it a fleet": both + `leave valve-api; 31s; paged: service valve; dismiss; 1m; open:
			leave valve-1 valve-2; 31s; summary: service valve is down: 0 of 1 device online
			online valve-1; 10m; open:`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestWhatElseMeetsAMinimum(t *testing.T) {
	for name, script := range map[string]string{
		"no job": `
			ping backup; expect service cron min=1; 31s; paged: service cron
			summary: service cron is down: 0 of 1 instance healthy
			advice: Its jobs do not count, because they only run now and then. If it is to have only jobs, delete its minimum (rollcall expect service cron --delete).
			up cron-1; advice:; 31s; paged: service cron recovered`,
		"devices beside a job": `ping backup; online cron-1; expect service cron min=1; 5m; news:`,
		"a pinged instance": `
			pinged api-1; expect service api min=1; 5m; news:
			leave api-1; 31s; paged: service api`,
		"machines": `
			agent db1 db2; expect service AGENTS min=2; 5m; news:
			leave agent:db2; 31s; open: service AGENTS missing 1/2`,
	} {
		t.Run(name, func(t *testing.T) { run(t, strings.ReplaceAll(script, "AGENTS", catalog.AgentService)) })
	}
}

func TestPingedLeaseWithAnAddressIsAnInstance(t *testing.T) {
	const script = `pinged api-1; 1m; kill api-1; 10s; paged: instance api-1; summary: instance api-1 is dead`
	run(t, script+`; pinged api-1; 2s; paged: instance api-1 recovered`)

	p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
	p.Snapshot()
	for _, step := range steps(script) {
		p.play(step)
	}

	shown := p.Snapshot().Open[0].Wire()
	if shown.Subject.Kind != wire.SubjectJob {
		t.Errorf("got the subject %v, want a job, which the filters of receivers match", shown.Subject)
	}
	if got := incident.FromWire(&shown).Thing(); got != *shown.Thing {
		t.Errorf("a watch got %v, want %v", got, *shown.Thing)
	}
}

// TestFleetModel compares the evaluator with a count of the replica's leases, while the event log is too short for a
// new leader to replay.
func TestFleetModel(t *testing.T) {
	const ids, minimum, rounds = 12, 6, 150

	for seed := range 3 * *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 127))
			p := &player{World: incidenttest.NewWorld(t, registry.Retention{History: history.Limits{EventMax: 16}})}
			p.play(fmt.Sprint("expect service valve min=", minimum))
			declared := map[string]bool{}

			for range rounds {
				for range 1 + random.IntN(6) {
					p.playFleetStep(random, fmt.Sprint("valve-", random.IntN(ids)), declared)
				}
				if random.IntN(3) == 0 {
					p.FailOver()
				}
				p.Snapshot()
				p.Pass(11 * minute)

				got, want := minimum, min(p.countDevices(ids, declared), minimum)
				for _, in := range p.Snapshot().Open {
					if in.Subject.Kind == wire.SubjectService && in.Outage.IsOpen() {
						got = in.Healthy
					}
				}
				if got != want {
					t.Fatalf("got %d of %d devices, want %d", got, minimum, want)
				}
			}
		})
	}
}

// playFleetStep does something to an id, or to its declaration.
func (p *player) playFleetStep(random *rand.Rand, id string, declared map[string]bool) {
	verbs := []string{"online", "online", "online", "device", "device", "declare"}
	if l, _ := p.Replica.Leases().Get(ns, id); l.State == lease.Alive {
		verbs = append(verbs, "leave", "kill", "fail", "drain", "evict")
	}

	switch verb := verbs[random.IntN(len(verbs))]; {
	case verb != "declare":
		p.play(verb + " " + id)
	case declared[id]:
		delete(declared, id)
		p.play("withdraw instance " + id)
	default:
		declared[id] = true
		p.play("expect instance " + id)
	}
}

func (p *player) countDevices(ids int, declared map[string]bool) (n int) {
	for i := range ids {
		id := fmt.Sprint("valve-", i)
		if l, _ := p.Replica.Leases().Get(ns, id); l.State == lease.Alive && (l.Spec.Owner == id || declared[id]) {
			n++
		}
	}
	return n
}

func TestLossOfALargeFleetIsOneSmallRecord(t *testing.T) {
	const size, maxBytes, maxPages = 2000, 8 << 10, 12

	p := &player{World: incidenttest.NewWorld(t, registry.DefaultRetention())}
	p.play("online " + valves(1, size))
	p.play(fmt.Sprint("expect service valve min=", size))

	pages := 0
	for i := 1; i <= size; i += 20 {
		p.play("fail " + valves(i, i+19))
		p.play("31s")
		pages += len(p.observe("paged:"))
	}

	open := p.Snapshot().Open
	if len(open) != 1 || open[0].Healthy != 0 || pages > maxPages {
		t.Fatalf("got %v after %d pages, want one incident without devices, and at most %d pages", p.observe("open:"), pages, maxPages)
	}
	if stored, _ := json.Marshal(open[0]); len(stored) > maxBytes {
		t.Errorf("got a record of %d bytes, want at most %d", len(stored), maxBytes)
	}
}
