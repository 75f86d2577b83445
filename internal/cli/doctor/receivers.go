package doctor

import (
	"maps"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	metricReceiversHash = "rollcall_receivers_hash"
	metricTemplateHash  = "rollcall_receiver_template_hash"
)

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

func readTemplateHashes(m metricFamilies) map[string]float64 {
	hashes := map[string]float64{}
	for _, sample := range m[metricTemplateHash].GetMetric() {
		for _, label := range sample.GetLabel() {
			if label.GetName() == "receiver" {
				hashes[label.GetValue()] = sample.GetGauge().GetValue()
			}
		}
	}
	return hashes
}

// checkTemplates warns if a receiver's template file differs between nodes. It compares only the nodes
// that report one, because checkReceivers finds a receiver that is missing.
func (e *examination) checkTemplates(c *wire.Cluster) (out []finding) {
	versions := map[string]map[float64][]string{} // the nodes, by receiver and hash
	for _, n := range c.Nodes {
		v := e.nodes[n.ID]
		if v == nil || n.Role == "edge" {
			continue
		}
		for name, hash := range v.templates {
			if versions[name] == nil {
				versions[name] = map[float64][]string{}
			}
			versions[name][hash] = append(versions[name][hash], n.ID)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(versions)) {
		var parts []string
		for _, nodes := range slices.SortedFunc(maps.Values(versions[name]), slices.Compare) {
			parts = append(parts, "one on "+strings.Join(nodes, ", "))
		}
		if len(parts) > 1 {
			out = append(out, finding{
				verdictWarn, "receivers", "the nodes have different templates for receiver " + name + ", so its messages depend on which one leads: " + strings.Join(parts, "; "),
				"give every voter the same template file, and reload or restart it",
			})
		}
	}
	return out
}
