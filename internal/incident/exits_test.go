package incident_test

import (
	"testing"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// exits has the verbs for a container that exits by itself with 0, and for an instance that its agent's file has lost.
var exits = map[string]catalog.Exit{
	"finish": catalog.ExitFinished, "finish-rm": catalog.ExitRemoved, "recycle": catalog.ExitRecycled, "retire": catalog.ExitRetired,
}

// playExit does what an agent does: the lease drains with the exit in its meta, and leaves. A run that was never
// listed gets a lease for that.
func (p *player) playExit(exit catalog.Exit, id string) {
	p.Helper()
	meta := []lease.Pair{{Key: catalog.MetaExit, Value: string(exit)}}
	if l, alive := p.Replica.Leases().Get(ns, id); alive {
		p.Act("drain", id)
		p.MustApply(&registry.Patch{NS: ns, ID: id, Epoch: l.Epoch, Meta: &meta})
	} else {
		p.Grant(id, &registry.Grant{NS: ns, ID: id, TTL: incidenttest.DefaultTTL, Draining: true, Spec: lease.Spec{Service: serviceOf(id), Port: 80, Meta: meta}})
	}
	p.Act("leave", id)
}

func TestContainersThatExitWithZero(t *testing.T) {
	const (
		failed = "server job-1; 4s; fail job-1; 5s; news: job-1 died; "
		paged  = failed + "1m; paged: service job; "
		pair   = "server job-1 job-2; 1m; "
		down   = "1h; open: service job died 0/1"
		over   = "2s; open:; 1h; open:; "
	)
	for name, script := range map[string]string{
		"successes raise nothing":             `server job-1; 4s; finish job-1; 1m; finish job-1; 1h; news:; open:; ended:`,
		"a short run ends the incident":       failed + `finish job-1; ` + over + `news: service job finished; paged:`,
		"a longer run does not fail again":    failed + `server job-1; 4s; finish job-1; ` + over + `paged:`,
		"a short run ends the outage":         paged + `finish job-1; ` + over + `paged: service job finished`,
		"so does a longer one":                paged + `server job-1; 4s; finish job-1; ` + over + `paged: service job finished`,
		"a stop is no success":                paged + `server job-1; 4s; drain job-1; leave job-1; ` + down,
		"the next failure is news":            failed + `finish job-1; 1m; news: service job finished; server job-1; fail job-1; 1s; news: job-1 died`,
		"a failed check is made up for":       `server job-1; 1m; critical job-1; 5s; finish job-1; ` + over,
		"a declared service has to run":       `expect service job min=1; ` + failed + `finish job-1; ` + down,
		"a replica ends nothing":              pair + `fail job-1; 5s; finish job-2; 1h; open: service job died 0/2`,
		"nor does a short one":                failed + `finish job-2; ` + down,
		"nor one with --rm":                   pair + `fail job-1; 5s; finish-rm job-2; 1h; open: service job died 0/2`,
		"a later run with --rm does":          paged + `finish-rm job-2; ` + over + `paged: service job finished`,
		"the failed replica does":             pair + `fail job-1; 5s; finish job-2; 1m; finish job-1; ` + over,
		"also beside a running one":           pair + `fail job-1; 5s; finish job-1; ` + over,
		"each failed replica must succeed":    pair + `fail job-1 job-2; 5s; finish job-1; ` + down + `; finish job-2; ` + over,
		"or be back":                          pair + `fail job-1 job-2; 5s; finish job-1; 5s; server job-2; ` + over,
		"a second run replaces no other":      pair + `fail job-1 job-2; 5s; finish job-1; server job-1; 1h; finish job-1; ` + down,
		"a flapping job must stay well":       failed + `server job-1; 2s; fail job-1; 2s; server job-1; 2s; fail job-1; 2s; finish job-1; 9m; paged:; 1m; open:`,
		"recycling after a crash is no stop":  failed + `server job-1; 15s; recycle job-1; server job-1; 1m; news: job-1 back, service job recovered`,
		"recycling does not end an outage":    paged + `server job-1; 15s; recycle job-1; 2s; paged:; server job-1; 1m; paged: service job recovered`,
		"a recycled run is no success either": paged + `recycle job-1; ` + down,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}
