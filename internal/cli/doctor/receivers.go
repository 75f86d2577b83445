package doctor

import (
	"maps"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

const metricReceiversHash = "rollcall_receivers_hash"

// checkReceivers warns if it depends on the leader who hears of an incident.
func (e *examination) checkReceivers(c *wire.Cluster) []finding {
	groups := map[float64][]string{}
	for _, n := range c.Nodes {
		if v := e.nodes[n.ID]; v != nil && v.receivers != nil && n.Role != "edge" {
			groups[*v.receivers] = append(groups[*v.receivers], n.ID)
		}
	}
	if len(groups) < 2 {
		return nil
	}
	var parts []string
	for _, hash := range slices.Sorted(maps.Keys(groups)) {
		what := "one set on "
		if hash == 0 {
			what = "none on "
		}
		parts = append(parts, what+strings.Join(groups[hash], ", "))
	}
	return []finding{{
		verdictWarn, "receivers", "the nodes have different receivers, so alerts depend on which one leads: " + strings.Join(parts, "; "),
		"give every voter the same notify setting, and reload or restart it",
	}}
}
