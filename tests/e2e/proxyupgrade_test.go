//go:build e2e && clients

package e2e_test

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/proxytest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestProxiesSurviveAnUpgrade sets up the proxies from the last release's manual, with that release's nodes
// and clients, and upgrades the nodes under requests. Today's clients then use the same proxies.
// It runs before the parallel tests, which saturate the CPUs.
func TestProxiesSurviveAnUpgrade(t *testing.T) {
	needs(t, "nginx", "haproxy", "caddy", "openssl")
	old := lastRelease(t)
	for _, mode := range testenv.Length([]string{"open"}, []string{"open", "secured"}) {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			upgradeBehindProxies(t, old, mode)
		})
	}
}

func upgradeBehindProxies(t *testing.T, old release, mode string) {
	programs := append(slices.Clone(proxyPrograms), exposeDashboard(t, proxyPrograms[0], old.version))
	c := startProxiedCluster(t, mode, old.binary, len(programs))

	var clients []proxyJobs
	for i, program := range programs {
		program.Release = old.version
		clients = append(clients, proxyJobs{t: t, ns: program.Name, runningProxy: startProxy(t, program, c.cluster, c.ports[i], c.caPEM, c.token)})
	}
	clients, dashboard := clients[:len(proxyPrograms)], clients[len(proxyPrograms)]

	ctx, stop := context.WithCancel(t.Context())
	var requests sync.WaitGroup
	defer requests.Wait()
	defer stop()
	for _, j := range clients {
		j.binary = old.binary
		j.findAService()
		requests.Go(func() {
			for ; ctx.Err() == nil; pass(ctx, 300*time.Millisecond) {
				j.expect(0, "", "ping", "canary", "--ttl", "1h")
				j.expect(0, "web-1", "alive", "web")
			}
		})
	}

	leader := c.leader(t)
	for _, p := range append(c.others(leader), leader) {
		p.stop()
		p.binary = rollcall
		p.start()
		c.awaitReady(t, 30*time.Second)
		time.Sleep(3 * time.Second) // until the proxies' health checks have seen it
	}
	c.awaitRules(t)
	stop()
	requests.Wait()

	refusals := c.readRefusals(t)
	for _, command := range []string{"status", "status web", "status machines", "why web-1", "history web-1", "services", "incidents", "jobs", "silence", "expect"} {
		dashboard.expect(0, "", strings.Fields(command)...)
	}
	if now := c.readRefusals(t); !slices.Equal(now, refusals) {
		t.Errorf("the nodes have refused requests: their counters were %q, and are %q", refusals, now)
	}

	for _, j := range clients {
		var list wire.Incidents
		if a := get(leader.endpoint(), wire.PathIncidents+"?state=all&ns="+j.ns, &list); !a.ok() || len(list.Incidents) > 0 {
			t.Errorf("want no incident behind %s, got %s", j.ns, a)
		}
		j.seeWhoIsOnline()
		j.letOnlyOneRun()
		j.keepOperatorsOut()
	}
}

// readRefusals returns the nodes' counters of refusals, as lines of their metrics.
func (c cluster) readRefusals(t *testing.T) (lines []string) {
	for _, p := range c {
		lines = append(lines, refusalCounter.FindAllString(string(download(t, p.endpoint()+wire.PathMetrics)), -1)...)
	}
	return lines
}

var (
	refusalCounter = regexp.MustCompile(`(?m)^rollcall_\w*refusals_total.* [1-9]\d*$`)
	dashboardRow   = regexp.MustCompile(`(?m)^\|.*dashboard\.md\).*\|$`)
	exposedPath    = regexp.MustCompile("`/([\\w/]+)`")
)

// exposeDashboard adds the paths that a release's manual lists for the dashboard to the configuration of nginx.
func exposeDashboard(t *testing.T, nginx proxytest.Program, version string) proxytest.Program {
	var paths []string
	for _, match := range exposedPath.FindAllStringSubmatch(dashboardRow.FindString(proxytest.ReadPage(t, repository, version)), -1) {
		paths = append(paths, match[1])
	}
	if len(paths) == 0 {
		t.Fatalf("the manual of %s lists no paths for the dashboard", version)
	}

	const anchor = "location /ping/ {"
	nginx.Edits = []string{anchor, "location ~ ^/(" + strings.Join(paths, "|") + ")(/|$) { proxy_pass http://rollcall; }\n" + anchor}
	return nginx
}
