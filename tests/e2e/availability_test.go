//go:build e2e

package e2e_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// watchURLs starts an agent that watches a URL for each service.
func (g *cronGuide) watchURLs(base string, services ...string) {
	checks := "services:"
	for _, name := range services {
		checks += fmt.Sprintf("\n  - {name: %s, check: {http: %q, interval: 1s}}", name, base+"/"+name)
	}
	file := filepath.Join(g.dir, "checks.yaml")
	writePrivateFile(g.T, file, checks)

	a := &localcluster.Agent{
		Process:   clustertest.NewProcess(g.T, "agent"),
		Node:      "watcher",
		Binary:    rollcall,
		DataDir:   filepath.Join(g.dir, "agent"),
		Endpoints: []string{g.nodes[0].http},
		Consul:    clustertest.Addr(g.T),
		Args:      []string{"--services", file, "--ttl", "1m"},
	}
	if err := a.Start(); err != nil {
		g.Fatal(err)
	}
}

// runWorker runs an instance without an address, and returns a function that signals it.
func (g *cronGuide) runWorker(service string) (signal func(syscall.Signal)) {
	cmd := g.command("exec rollcall run --ttl 1m --service " + service + " -- sleep 600")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		g.Fatal(err)
	}
	g.Cleanup(func() { _ = cmd.Wait() })

	return func(s syscall.Signal) { _ = cmd.Process.Signal(s) }
}

func (g *cronGuide) availability(service string) (a wire.Availability) {
	get(g.nodes[0].endpoint(), wire.PathAvailability+"?things=true&consistency=leader&service="+service, &a)
	return a
}

// awaitState returns the availability of a service once it has a state.
func (g *cronGuide) awaitState(service, state string) (a wire.Availability) {
	eventually(g.T, 2*time.Minute, service+" is "+state, func() bool {
		a = g.availability(service)
		return a.Health.Thing != nil && a.Health.Thing.State == state
	})
	return a
}

func TestUnavailableTimeIsTimeInAnOutage(t *testing.T) {
	t.Parallel()
	g := newCronGuide(t)

	var broken atomic.Bool
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if broken.Load() && r.URL.Path != "/sound" {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer site.Close()

	g.watchURLs(site.URL, "sound", "dismissed", "restarted")
	stopped, crashed := g.runWorker("stopped"), g.runWorker("crashed")
	for _, service := range []string{"sound", "dismissed", "restarted", "stopped", "crashed"} {
		g.awaitState(service, "up")
	}

	// The worker goes first, so its grace period is over when the others page.
	stopped(syscall.SIGTERM)
	g.awaitState("stopped", "stopped")
	broken.Store(true)
	crashed(syscall.SIGUSR1)

	fellAt := map[string]wire.Time{"stopped": g.availability("stopped").Health.StatusSince}
	for _, service := range []string{"dismissed", "restarted", "crashed"} {
		eventually(t, 2*time.Minute, service+" has an outage", func() bool { return g.availability(service).OutageCount > 0 })
		fellAt[service] = g.availability(service).Health.StatusSince
	}

	for _, service := range []string{"dismissed", "crashed"} {
		g.sh(0, fmt.Sprint("rollcall incidents dismiss ", g.availability(service).Health.Thing.Incident))
		g.awaitAlert("service " + service + " was dismissed")

		got := g.availability(service).Health
		if got.Status != wire.StatusDown || got.Thing.State != "down" || got.Thing.Severity != "" || !isAbout(got.Thing.Since, fellAt[service]) {
			t.Errorf("after the dismissal got %s with %+v, want it down since %v without trouble", got.Status, got.Thing, fellAt[service])
		}
	}

	broken.Store(false)
	g.runWorker("stopped")
	backAt := map[string]wire.Time{
		"dismissed": g.awaitState("dismissed", "up").Health.Thing.Since,
		"stopped":   g.awaitState("stopped", "up").Health.Thing.Since,
		"restarted": g.awaitState("restarted", "recovering").Health.Thing.Since,
	}

	g.nodes[0].stop()
	time.Sleep(3 * time.Second) // cluster time stands still meanwhile
	g.nodes[0].start()
	g.awaitState("restarted", "up")

	for service, to := range backAt {
		g.wantOneOutage(service, fellAt[service], to)
	}
	if got := g.availability("sound"); got.Health.DownMS != 0 || got.Health.ObservedMS == 0 || got.OutageCount != 0 {
		t.Errorf("got %+v for a URL that was always up, want observed time without an outage", got)
	}
	if got := g.availability("crashed"); got.OutageCount != 1 || got.Outages[0].To == 0 || got.Health.ExcusedMS == 0 {
		t.Errorf("got %+v for a retired service, want an outage that has ended, and excused time", got)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	_, later, _ := strings.Cut(g.alerts, "service crashed was dismissed")
	if strings.Contains(g.alerts, "service stopped") || strings.Contains(later, "service dismissed") {
		t.Errorf("got the alerts %q, want none for the worker, and none for the URL after its dismissal", g.alerts)
	}
}

// wantOneOutage checks that the hour and the 90 days have the same outage.
func (g *cronGuide) wantOneOutage(service string, from, to wire.Time) {
	g.Helper()
	hour := g.availability(service)
	if hour.OutageCount != 1 || !isAbout(hour.Outages[0].From, from) || !isAbout(hour.Outages[0].To, to) {
		g.Errorf("%s: got the outages %+v, want one from %v to %v", service, hour.Outages, from, to)
	}

	var described wire.Description
	get(g.nodes[0].endpoint(), wire.PathDescribe+"?kind=service&name="+service, &described)
	if days := described.History; days.Count != 1 || days.TotalMS != hour.Health.DownMS {
		g.Errorf("%s: got %+v in 90 days, want one outage of %d ms", service, days, hour.Health.DownMS)
	}
}

// isAbout allows for the rounding between an event's time and that of its incident.
func isAbout(a, b wire.Time) bool { return max(a-b, b-a) < 500 }
