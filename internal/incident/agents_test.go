package incident_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// playAgent gives an agent the meta for some findings: the failed check "disk", and ids with a certificate.
func (p *player) playAgent(verb, machine string, findings []string) {
	p.Helper()
	var meta []lease.Pair
	var expiries []catalog.Expiry
	for _, name := range findings {
		if name == "disk" {
			meta = append(meta, lease.Pair{Key: catalog.MetaFailedChecks, Value: "disk: full"})
		} else {
			expiries = append(expiries, catalog.Expiry{ID: name, At: time.UnixMilli(incidenttest.Dawn).AddDate(0, 0, 9)})
		}
	}
	for key, value := range catalog.CertificateMeta(expiries) {
		if value != "" {
			meta = append(meta, lease.Pair{Key: key, Value: value})
		}
	}
	slices.SortFunc(meta, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	id := catalog.MachineID(machine)
	if l, _ := p.Replica.Leases().Get(ns, id); verb == "says" {
		p.MustApply(&registry.Patch{NS: ns, ID: id, Epoch: l.Epoch, Meta: &meta})
	} else {
		p.Register(id, lease.Spec{Service: catalog.AgentService, Meta: meta})
	}
}

func TestFailedChecksOfMachines(t *testing.T) {
	const failed = "agent db1; 1m; says db1 disk; 29s; news: agent:db1 critical; paged:; 2s; paged: machine db1; "
	for name, script := range map[string]string{
		"it is an outage until the check passes": failed + `1h; news:; says db1; 2s; paged: machine db1 recovered; open:`,
		"a restart ends nothing":                 failed + `leave agent:db1; 5s; returns db1 disk; 1h; news:; paged:; says db1; 2s; open:`,
		"nor does a drain":                       failed + `drain agent:db1; 1h; news:; paged:; says db1; 2s; paged: machine db1 recovered`,
		"a drained machine does not fail":        `agent db1; expect machine db1; 1m; drain agent:db1; says db1 disk; 1h; open:; pass agent:db1; 1s; news: agent:db1 critical`,
		"a new agent has the grace":              `1m; returns db1 disk; 29s; says db1; 1h; news:; open:`,
		"a declared grace counts":                `agent db1; expect machine db1 grace=2m; 1m; says db1 disk; news: agent:db1 critical; 119s; paged:; 2s; paged: machine db1`,
		"an expectation ends nothing":            failed + `expect machine db1; 1h; paged:; open: machine db1 critical 0/1`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestCertificates(t *testing.T) {
	const (
		running = "agent db1; on db1 pg-1; 1m; "
		warned  = running + "says db1 pg-1; open: certificate of pg-1 critical 0/1; news: certificate of pg-1 critical; "
		ends    = "news:; 2s; news: certificate of pg-1 recovered; paged:"
	)
	for name, script := range map[string]string{
		"a warning until the renewal":       warned + `9h; news:; says db1; ` + ends,
		"a reboot ends nothing":             warned + `leave agent:db1; 9m; news:; returns db1 pg-1; 1s; on db1 pg-1; 1h; news:`,
		"an agent that stays away does":     warned + `leave agent:db1; 599s; news:; 1s; ` + ends,
		"the instance may come later":       `returns db1 pg-1; 1s; open:; on db1 pg-1; news: certificate of pg-1 critical`,
		"an agent speaks only for its own":  running + `agent db2; up web-1; says db2 pg-1 web-1 nobody; 1m; open:`,
		"the machine may have one":          `agent db1; says db1 agent:db1; news: certificate of agent:db1 critical`,
		"a silence of the machine":          running + `silence machine db1 1h; says db1 pg-1; 59m; news:; 2m; news: certificate of pg-1 critical`,
		"a silence of the service":          running + `silence service pg 1h; says db1 pg-1; 59m; news:`,
		"a silence of the id":               running + `silence id pg-1 1h; says db1 pg-1; 59m; news:`,
		"a dismissal lasts until a renewal": warned + `dismiss; news: certificate of pg-1 dismissed; 1h; open:; says db1; news:; 1m; news:; says db1 pg-1; news: certificate of pg-1 critical`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

func TestFindingsOfAgentsOutlastTheEventLog(t *testing.T) {
	for _, since := range []string{"", "says db1 disk agent:db1", "says db1 agent:db1"} {
		p := &player{World: incidenttest.NewWorld(t, registry.Retention{History: history.Limits{EventMax: 20}})}
		p.playAll("open:; agent db1; 1m; says db1 disk agent:db1; 1m; paged: machine db1")
		for i := range 40 {
			p.playAll(fmt.Sprintf("up web-%d; 1m; paged:", i))
		}
		p.observe("news:")
		p.playAll(since)
		p.FailOver()
		if since == "says db1 agent:db1" {
			p.playAll("2s; news: agent:db1 back, machine db1 recovered; open: certificate of agent:db1 critical 0/1")
		} else {
			p.playAll("1h; news:; paged:; open: machine db1 critical 0/1, certificate of agent:db1 critical 0/1")
		}
	}
}
