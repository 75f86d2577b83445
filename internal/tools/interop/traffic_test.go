//go:build linux

package interop

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestTrafficFlowsOnABadDay counts the requests that fail in Traefik, which reads an agent's
// catalog, and in HAProxy, which reads its DNS. The scenarios mostly wait, so two fleets share them.
func TestTrafficFlowsOnABadDay(t *testing.T) {
	t.Parallel()
	t.Run("restarts and a dead machine", func(t *testing.T) {
		t.Parallel()
		f := startRollcallFleet(t, startCluster(t, layout{size: 3}), nil)
		monitor := startPrometheus(t, f.hosts[0].machine)
		f.checkNoFailures(t, plannedWork...)
		f.checkDeadMachine(t, monitor)
	})
	t.Run("run and cuts", func(t *testing.T) {
		t.Parallel()
		f := startRollcallFleet(t, startCluster(t, layout{size: 3}), nil)
		f.checkNoFailures(t, deployWithRun("10s")) // long enough for a busy machine
		f.checkNoFailures(t, cuts...)
	})
}

func (f *fleet) checkNoFailures(t *testing.T, scenarios ...scenario) {
	for _, s := range scenarios {
		t.Log(s.name)
		began, view := time.Now(), len(f.listed.history())-1
		s.run(f, t)
		for _, l := range f.loads {
			sum := l.count(began)
			if t.Logf("  %s: %s", l.proxy, sum); sum.failed > 0 {
				t.Errorf("%s failed requests in %q", l.proxy, s.name)
			}
		}
		// One instance can serve all requests, so the counts do not show the loss of the other.
		if !s.deploys {
			for _, h := range f.hosts {
				f.listed.checkKept(t, view, h.web)
			}
		}
	}
}

// checkDeadMachine expects that the proxies stop using a dead machine, and Prometheus does not.
func (f *fleet) checkDeadMachine(t *testing.T, monitor prometheus) {
	survivor, dead := f.hosts[0], f.hosts[1].web
	monitor.waitForSeries(t, `up{instance=%q} == 1`, dead.addr)
	began := time.Now()
	t.Log("a dead machine stayed listed for", f.killMachine(t).Round(time.Millisecond))
	for _, l := range f.loads {
		t.Logf("  %s: %s", l.proxy, l.count(began))
	}
	f.checkNoFailures(t, scenario{name: "afterwards", deploys: true, run: func(*fleet, testing.TB) {
		// The new target shows that Prometheus has applied a list from after the machine's expiry.
		monitor.waitForSeries(t, `up{instance=%q} == 1`, survivor.startInstance(t, "replacement").addr)
		monitor.waitForSeries(t, `up{instance=%q} == 0 and timestamp(up) > %d`, dead.addr, time.Now().Unix()+1)
	}})
}

// prometheus is the address of a Prometheus that scrapes the instances of web.
type prometheus string

func startPrometheus(t *testing.T, m *machine) prometheus {
	testenv.NeedPrograms(t, "prometheus")
	dir, addr := t.TempDir(), clustertest.Addr(t)
	check(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), fmt.Appendf(nil, `
scrape_configs:
  - job_name: web
    scrape_interval: 1s
    consul_sd_configs: [{server: %q, services: [web], refresh_interval: 1s}]
`, m.addr), 0o600))
	process := clustertest.StartProcess(t, "Prometheus", newCommand(dir, "prometheus",
		"--config.file", "prometheus.yml", "--storage.tsdb.path", "data", "--web.listen-address", addr))
	retry(t, patience, func() error {
		if err := process.ExitError(); err != nil {
			testenv.Missing(t, "a Prometheus with consul_sd_configs, as make test-consul installs: %v", err)
		}
		_, err := fetch("http://"+addr+"/-/ready", "")
		return err
	})
	return prometheus(addr)
}

// waitForSeries waits until a query has a result.
func (p prometheus) waitForSeries(t *testing.T, format string, args ...any) {
	t.Helper()
	query := fmt.Sprintf(format, args...)
	retry(t, patience, func() error {
		text, err := fetch("http://"+string(p)+"/api/v1/query?query="+url.QueryEscape(query), "")
		if err == nil && !strings.Contains(text, `"metric"`) {
			return fmt.Errorf("the query %s has no result", query)
		}
		return err
	})
}
