package doctor

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/rollcall/rollcall/api/wire"
)

// Services, rooms, owners and leases are often named after people or customers. The functions
// in this file keep such names out of a bundle.

const hiddenName = "(hidden)"

// removeNames hides the clients, agents and services that findings would name.
func (e *examination) removeNames() {
	for i := range e.agents {
		a := &e.agents[i]
		a.name = "an agent"
		for label := range a.ambiguities {
			a.ambiguities[label] = hiddenName
		}
		for _, text := range []*string{&a.refused, &a.closedPort, &a.problems} {
			if *text != "" {
				*text = hiddenName
			}
		}
	}
	for _, v := range e.reports {
		for _, clients := range [][]wire.UnsecuredClient{v.unsecured.Clients, v.unsecured.OldPins} {
			for i := range clients {
				clients[i].Address, clients[i].ID = "a client", ""
			}
		}
		for i := 0; v.access != nil && i < len(v.access.ExpiringTokens); i++ {
			v.access.ExpiringTokens[i].Name = "" // often that of a service
		}
	}
}

func removeHeldNames(c *wire.Cluster) {
	for i := range c.Protection.Holds {
		if h := &c.Protection.Holds[i]; h.Service != "" {
			h.Service, h.Reason = hiddenName, hiddenName // the reason names the service
		}
	}
}

// safeLabels are the labels whose values come from rollcall or name a node. A metric with
// any other label stays out, so that one of a newer node cannot leak a name.
var safeLabels = []string{
	"cause", "certificate", "cluster_id", "code", "direction", "file", "go_version", "kind", "node", "operation", "outcome",
	"peer_id", "reason", "result", "route", "silenced", "source", "step", "task", "transport", "type", "version", "voter",
}

// removeNamedSeries replaces each metric that has an unsafe label with a comment.
func removeNamedSeries(text []byte) ([]byte, error) {
	families, err := parseMetrics(text)
	if err != nil {
		return nil, err
	}
	isNamed := func(m *dto.Metric) bool {
		return slices.ContainsFunc(m.GetLabel(), func(l *dto.LabelPair) bool { return !slices.Contains(safeLabels, l.GetName()) })
	}
	var out bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(families)) {
		if f := families[name]; slices.ContainsFunc(f.GetMetric(), isNamed) {
			fmt.Fprintf(&out, "# Left out: %d series of %s\n", len(f.GetMetric()), name)
		} else if _, err := expfmt.MetricFamilyToText(&out, f); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}
