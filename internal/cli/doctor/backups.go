package doctor

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const (
	maxResponseBytes = 32 << 20         // of metrics or a profile
	fetchTimeout     = 15 * time.Second // for such a response
)

// backupStatus is what a node's metrics say of its scheduled backups.
type backupStatus struct {
	last     time.Time // zero if there is none
	interval time.Duration
	failing  bool
}

// queryBackups sets v.backups if the node makes scheduled backups and shows its metrics.
func (v *endpointReport) queryBackups(ctx context.Context, r *command.Client) {
	if a := v.access; a != nil && a.Token != nil && len(a.Token.Namespaces) > 0 {
		return // the node would refuse, and write an audit record
	}
	text, err := fetch(ctx, r, wire.PathMetrics)
	if err != nil {
		return
	}
	families, err := parseMetrics(text)
	if err != nil || families[backup.MetricInterval] == nil {
		return
	}
	gauge := func(name string) (value float64) {
		for _, m := range families[name].GetMetric() {
			value = m.GetGauge().GetValue()
		}
		return value
	}
	v.backups = &backupStatus{interval: time.Duration(gauge(backup.MetricInterval) * float64(time.Second)), failing: gauge(backup.MetricFailing) != 0}
	if last := gauge(backup.MetricLastSuccess); last > 0 {
		v.backups.last = time.UnixMilli(int64(last * 1000))
	}
}

// checkBackups never fails: the cluster works without backups, and scripts rely on the exit code.
func (v *endpointReport) checkBackups() []finding {
	b := v.backups
	if b == nil {
		return nil
	}
	const advice = "look for \"scheduled backups fail\" in its log, which names the cause"
	age := max(0, time.Since(b.last)+v.skew).Round(time.Second)
	found := fmt.Sprintf("the newest backup of %s is %s old", v.node, render.Duration(age))
	if b.last.IsZero() {
		found = v.node + " has no backup yet"
	}
	switch {
	case b.failing:
		return []finding{{verdictWarn, "backups", found + ", and its last attempt failed", advice}}
	case b.last.IsZero():
		return []finding{{verdictWarn, "backups", found, "wait: the first one is due within a minute after the node is ready"}}
	case age > 2*b.interval+time.Minute:
		return []finding{{verdictWarn, "backups", fmt.Sprintf("%s, but one is due every %s", found, render.Duration(b.interval)), advice}}
	}
	return []finding{{verdictOK, "backups", found, ""}}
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

func parseMetrics(text []byte) (map[string]*dto.MetricFamily, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	return parser.TextToMetricFamilies(bytes.NewReader(text))
}
