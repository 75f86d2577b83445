package bench

import (
	"fmt"
	"io"
	"os"
	"strconv"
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
	if err := p.setCosts(io.Discard, costs); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestScalingDocumentMatchesTheCommand compares the capacities in docs/operating/scaling.md and the
// unit costs in docs/internals/benchmarks.md with the command.
func TestScalingDocumentMatchesTheCommand(t *testing.T) {
	want := make(map[string][]string) // rows by page
	for _, c := range unitCosts {
		value := strings.TrimSpace(strconv.FormatFloat(c.value, 'f', -1, 64) + " " + c.unit)
		want["internals/benchmarks.md"] = append(want["internals/benchmarks.md"], fmt.Sprintf("| `%s` | %s | %s |", c.name, value, c.about))
	}
	for _, nodes := range [][2]int{{1, 0}, {3, 0}, {5, 0}, {3, 3}, {3, 9}, {3, 27}} {
		row := fmt.Sprintf("| %d | %d |", nodes[0], nodes[1])
		for _, way := range []string{"http", "session", "batch"} {
			p := defaultPlan(t)
			p.voters, p.edges, p.way = nodes[0], nodes[1], way
			most, _ := p.mostLeases()
			row += " " + formatRounded(most) + " |"
		}
		want["operating/scaling.md"] = append(want["operating/scaling.md"], row)
	}
	for name, rows := range want {
		page, err := os.ReadFile("../../../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			if !strings.Contains(string(page), "\n"+row) {
				t.Errorf("docs/%s has no row %s", name, row)
			}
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
	for name := range strings.FieldsSeq(unusedCosts) {
		if worked(name+"=1") != before {
			t.Errorf("%s changes something", name)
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
