//go:build deploy && linux

package alerts_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// monitor is a Prometheus, its Alertmanager, and the webhook that the latter notifies.
type monitor struct {
	prometheus string // host:port

	mu       sync.Mutex
	received map[string][]string // by job; see take
}

const alertmanagerConfig = `
route: {receiver: test, group_by: ["..."], group_wait: 0s, group_interval: 1s}
receivers: [{name: test, webhook_configs: [{url: %q, send_resolved: true}]}]
`

// startMonitor monitors the clusters. dir has the files that the scrape configuration names.
func startMonitor(t *testing.T, dir string, clusters ...*cluster) *monitor {
	t.Helper()
	m := &monitor{prometheus: clustertest.Addr(t), received: make(map[string][]string)}
	webhook := httptest.NewServer(m)
	t.Cleanup(webhook.Close)
	alertmanager := clustertest.Addr(t)

	write(t, filepath.Join(dir, "alertmanager.yml"), fmt.Sprintf(alertmanagerConfig, webhook.URL))
	write(t, filepath.Join(dir, "alerts.yaml"), readScaled(t, rulesFile))
	write(t, filepath.Join(dir, "prometheus.yml"), scrapeConfig(t, alertmanager, clusters))
	startServer(t, dir, alertmanager, findProgram(t, "prometheus-alertmanager", "alertmanager"),
		"--config.file=alertmanager.yml", "--storage.path=alertmanager", "--cluster.listen-address=")
	startServer(t, dir, m.prometheus, findProgram(t, "prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=prometheus")
	return m
}

// scrapeConfig returns the shipped example with a job for each cluster. It replaces only
// names and addresses.
func scrapeConfig(t *testing.T, alertmanager string, clusters []*cluster) string {
	t.Helper()
	var config map[string]any
	text := strings.Replace(readScaled(t, scrapeFile), "localhost:9093", alertmanager, 1)
	check(t, yaml.Unmarshal([]byte(text), &config))
	examples := config["scrape_configs"].([]any)
	var jobs []any
	for _, c := range clusters {
		example := examples[0]
		switch {
		case c.job == agentsJob:
			example = examples[2]
		case c.secured():
			example = examples[1]
		}
		job := maps.Clone(example.(map[string]any))
		job["job_name"], job["static_configs"] = c.job, []any{map[string]any{"targets": c.targets}}
		jobs = append(jobs, job)
	}
	config["scrape_configs"] = jobs
	out, err := yaml.Marshal(config)
	check(t, err)
	return string(out)
}

// startServer runs Prometheus or Alertmanager until the test ends, and waits until it is ready.
func startServer(t *testing.T, dir, addr, program string, args ...string) {
	t.Helper()
	name := filepath.Base(program)
	p := clustertest.NewProcess(t, name)
	p.LogFile = filepath.Join(dir, name+".log") // a test searches dir for secrets
	cmd := exec.Command(program, append(args, "--web.listen-address="+addr)...)
	cmd.Dir = dir
	check(t, p.Start(cmd))
	eventually(t, func(ctx context.Context) error {
		check(t, p.ExitError())
		var status struct{}
		if name == "prometheus" {
			return getJSON(ctx, "http://"+addr+"/api/v1/rules", &status)
		}
		return getJSON(ctx, "http://"+addr+"/api/v2/status", &status)
	})
}

func getJSON(ctx context.Context, url string, out any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		var problem struct{ Error string }
		_ = json.NewDecoder(response.Body).Decode(&problem) // the status may have to do
		return fmt.Errorf("%s: %s", response.Status, problem.Error)
	}
	return json.NewDecoder(response.Body).Decode(out)
}

// ServeHTTP receives the notifications of Alertmanager.
func (m *monitor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var message struct {
		Alerts []struct {
			Status string
			Labels map[string]string
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, alert := range message.Alerts {
		l := alert.Labels
		words := strings.Fields(strings.Join([]string{alert.Status, l["alertname"], l["service"], l["voter"]}, " "))
		m.received[l["job"]] = append(m.received[l["job"]], strings.Join(words, " "))
	}
}

// take removes and returns the oldest notification about a cluster, in the form
// "firing RollcallServiceDown web". It returns "" if there is none.
func (m *monitor) take(c *cluster) (notification string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if queue := m.received[c.job]; len(queue) > 0 {
		notification, m.received[c.job] = queue[0], queue[1:]
	}
	return notification
}

// await checks the next notification about a cluster, and logs how long it took.
func (m *monitor) await(t *testing.T, c *cluster, want string) {
	t.Helper()
	began := time.Now()
	var got string
	eventually(t, func(context.Context) error {
		if got = m.take(c); got == "" {
			return fmt.Errorf("no notification %q", want)
		}
		return nil
	})
	if got != want {
		t.Fatalf("got the notification %q, want %q", got, want)
	}
	t.Logf("%s after %v", want, time.Since(began).Round(time.Second))
}

// checkQuiet waits until no alert of the cluster is pending or firing, and then fails if
// there is a notification that no call of await has taken.
func (m *monitor) checkQuiet(t *testing.T, c *cluster) {
	t.Helper()
	m.awaitData(t, fmt.Sprintf(`absent(ALERTS{job=%q})`, c.job))
	if got := m.take(c); got != "" {
		t.Errorf("unexpected notification %q", got)
	}
}

// query evaluates an expression at the current time.
func (m *monitor) query(ctx context.Context, expr string) (model.Vector, error) {
	var response struct{ Data struct{ Result model.Vector } }
	err := getJSON(ctx, "http://"+m.prometheus+"/api/v1/query?query="+url.QueryEscape(expr), &response)
	return response.Data.Result, err
}

// awaitData waits until an expression returns a number.
func (m *monitor) awaitData(t *testing.T, expr string) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		result, err := m.query(ctx, "("+expr+") > -Inf") // drops NaN
		if err != nil {
			return fmt.Errorf("%s: %w", expr, err)
		}
		if len(result) == 0 {
			return fmt.Errorf("no data for %s", expr)
		}
		return nil
	})
}
