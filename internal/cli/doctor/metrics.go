package doctor

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const (
	maxResponseBytes = 32 << 20         // of metrics or a profile
	fetchTimeout     = 15 * time.Second // for such a response in a bundle
	scrapeTimeout    = 3 * time.Second  // for the metrics that the checks read
)

const (
	metricForeignNodes  = "rollcall_foreign_nodes"
	metricReloadSuccess = "rollcall_config_reload_success"
)

// metricFamilies are the metrics of a node, by name.
type metricFamilies map[string]*dto.MetricFamily

// gauge returns the value of a gauge without labels, or 0 if the node lacks it.
func (m metricFamilies) gauge(name string) (value float64) {
	for _, sample := range m[name].GetMetric() {
		value = sample.GetGauge().GetValue()
	}
	return value
}

// queryMetrics reads what only the node's metrics tell, if the node shows them.
func (v *endpointReport) queryMetrics(ctx context.Context, r *command.Client) {
	if a := v.access; a != nil && a.Token != nil && len(a.Token.Namespaces) > 0 {
		return // the node would refuse, and write an audit record
	}
	scrape, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	text, err := fetch(scrape, r, wire.PathMetrics)
	if err != nil {
		v.slowMetrics = scrape.Err() != nil && ctx.Err() == nil
		return
	}
	m, err := parseMetrics(text)
	if err != nil {
		return
	}
	v.backups = readBackupStatus(m)
	v.cpu = readCPUStatus(m)
	v.foreignNodes = uint64(max(0, m.gauge(metricForeignNodes)))
	if m[metricReceiversHash] != nil {
		v.receivers = new(m.gauge(metricReceiversHash))
	}
	v.templates = readTemplateHashes(m)
	v.reloadFailed = m[metricReloadSuccess] != nil && m.gauge(metricReloadSuccess) == 0
}

// checkMetrics returns the findings of queryMetrics, except for foreign nodes.
func (v *endpointReport) checkMetrics() []finding {
	if v.slowMetrics {
		return []finding{{
			verdictWarn, "metrics", fmt.Sprintf("%s did not send its metrics within %s, so backups, reloads and foreign nodes are not checked", v.node, scrapeTimeout),
			"check whether the node or its network is overloaded, and run rollcall doctor again",
		}}
	}
	out := append(v.checkBackups(), v.checkCPU()...)
	if v.reloadFailed {
		out = append(out, finding{
			verdictWarn, "config", v.node + " could not reload its configuration: it keeps its old settings, but may fail at its next start",
			"rollcall server --config FILE --check-config names the mistake; correct it, and reload again (systemctl reload rollcall, or SIGHUP)",
		})
	}
	return out
}

// checkForeignNodes names the nodes that see nodes of another cluster. No cluster lists the
// nodes of the other one, so doctor cannot ask those.
func (e *examination) checkForeignNodes() (out []finding) {
	for _, name := range slices.Sorted(maps.Keys(e.nodes)) {
		if v := e.nodes[name]; v.foreignNodes > 0 {
			out = append(out, finding{verdictFail, "cluster", fmt.Sprintf("%s sees %s of another cluster", name, render.Count(v.foreignNodes, "node")), ""})
		}
	}
	if len(out) > 0 {
		out[len(out)-1].Do = "clusters never merge; look for \"different clusters\" in the log. Stop the node that is in the wrong cluster, empty its data directory " +
			"and start it with --join; if both clusters are intended, correct --join. This finding can last a minute longer"
	}
	return out
}

// fetch returns the body of a response, within fetchTimeout and maxResponseBytes.
func fetch(ctx context.Context, r *command.Client, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	body, _, err := r.Bulk(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return readBounded(body)
}

func readBounded(r io.Reader) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, maxResponseBytes+1))
	if len(content) > maxResponseBytes {
		return nil, fmt.Errorf("the response is larger than %d MiB", maxResponseBytes>>20)
	}
	return content, err
}

func parseMetrics(text []byte) (metricFamilies, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	return parser.TextToMetricFamilies(bytes.NewReader(text))
}
