package bench

import (
	"fmt"
	"strings"
	"testing"
)

// defaultPlan is the cluster that bench scale takes without flags.
func defaultPlan(t *testing.T, costs ...string) *scalePlan {
	t.Helper()
	p := &scalePlan{
		leases: 1e6, period: 10, perConnection: 100, services: 1000, watchers: 2000, churn: 200, cores: 8, gbit: 10,
		syncMS: 0.25, diskMB: 400, ramG: 64, headroom: 0.7, way: "http", voters: 3, groups: 1, costs: make(map[string]float64),
	}
	if err := p.setCosts(costs); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestCapacityOfTheDefaultCluster(t *testing.T) {
	for way, want := range map[string]string{"http": "2,960,000", "session": "4,200,000", "batch": "21,000,000"} {
		p := defaultPlan(t)
		p.way = way
		if most, _ := p.mostLeases(); formatRounded(most) != want {
			t.Errorf("%s: %s leases, want %s", way, formatRounded(most), want)
		}
	}
}

// TestEveryUnitCostChangesTheResult doubles each cost and checks that the load or the
// limit of some cluster changes.
func TestEveryUnitCostChangesTheResult(t *testing.T) {
	worked := func(costs ...string) string {
		var b strings.Builder
		for _, way := range []string{"http", "session", "batch"} {
			p := defaultPlan(t, costs...)
			p.way, p.edges, p.leases = way, 3, 2e7
			resource, part := p.mostUsed()
			most, _ := p.mostLeases()
			fmt.Fprintln(&b, p.nodeLoads(), resource, part, most)
		}
		return b.String()
	}
	before := worked()
	for _, c := range unitCosts {
		if worked(fmt.Sprintf("%s=%v", c.name, 2*c.value)) == before {
			t.Errorf("%s changes nothing", c.name)
		}
	}
}

// TestMoreHardwareCarriesMoreLeases compares the limits of larger machines and clusters.
func TestMoreHardwareCarriesMoreLeases(t *testing.T) {
	base := defaultPlan(t)
	base.edges = 3
	most, _ := base.mostLeases()
	for name, grow := range map[string]func(*scalePlan){
		"cores":   func(p *scalePlan) { p.cores *= 2 },
		"disk":    func(p *scalePlan) { p.diskMB *= 2 },
		"memory":  func(p *scalePlan) { p.ramG *= 2 },
		"network": func(p *scalePlan) { p.gbit *= 2 },
		"edges":   func(p *scalePlan) { p.edges++ },
		"period":  func(p *scalePlan) { p.period *= 2 },
		"groups":  func(p *scalePlan) { p.groups++ },
	} {
		p := *base
		grow(&p)
		if got, _ := p.mostLeases(); got < 0.999*most {
			t.Errorf("%s: %v leases, were %v", name, got, most)
		}
	}
}
