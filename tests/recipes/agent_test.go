//go:build deploy && linux

package recipes_test

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// An agent runs on a machine of the site, and serves DNS.
type agent struct {
	machine *machine
	command string
	process *localcluster.Process
}

// startAgent returns when the agent is ready. Balancers that start earlier would retry only after seconds.
func (m *machine) startAgent(flags ...string) {
	a := &agent{machine: m, command: "rollcall agent --dns-addr 127.0.0.1:8600 --data-dir " + m.Dir + "/agent " + strings.Join(flags, " ")}
	m.site.agents = append(m.site.agents, a)
	a.start()
}

func (a *agent) start() {
	a.process = a.machine.start("agent", a.command)

	wait := a.machine.start("agent-ready", "timeout 60 sh -c 'until rollcall healthcheck --addr 127.0.0.1:8500; do sleep 0.2; done'")
	if <-wait.Done(); wait.Stop(timeout) != 0 {
		a.machine.site.Fatal("the agent is not ready")
	}
}

// restart keeps the services listed, as the packaged unit does.
func (a *agent) restart() {
	a.process.Signal(syscall.SIGUSR2)
	<-a.process.Done()
	a.start()
}

var agentRow = row{
	name:    "agent",
	prepare: func(t *testing.T, dir string) { buildGo(t, dir+"/image/bin/web", "./testdata/web") },
	cells:   upgradeCells(true, upgradeAgent),
}

// manyInstances is more than fit into a DNS response of 1,232 bytes.
const manyInstances = 28

// upgradeAgent upgrades a machine whose agent has many instances from a file for HAProxy, and
// containers with rules for Traefik and Fabio.
func upgradeAgent(s *site) {
	c, m := s.startCluster(), s.newMachine()
	m.startDocker()
	s.run(`tar -C image -c . | docker import -c 'CMD ["/bin/web"]' -c 'EXPOSE 80' -c 'ENV PORT=80' - web`)
	s.startContainer("shop", "traefik.enable=true", "traefik.http.routers.shop.rule=Host(`www.example.com`) || Host(`example.com`)")
	s.startContainer("blog", "v1", "urlprefix-/blog proto=http")

	services := "services:\n"
	for i := range manyInstances {
		services += fmt.Sprintf("  - {name: web, id: web-%d, address: 127.0.1.%d, port: 8081}\n", i, i+1)
	}
	m.start("web", "image/bin/web")
	m.startAgent("--docker", "--services", writeFile(s.T, m.Dir, "services.yaml", services))

	haproxy := m.startHAProxyAt("127.0.0.1:8600")
	traffic := s.startTraffic([]balancer{haproxy, m.startTraefikWith(8082, m.readTraefikAtAgent(), "")})
	s.run("rollcall alive blog")

	c.upgrade()
	s.run("rollcall alive blog")
	removals := haproxy.countRemovals(s)
	s.expectNoIncident()
	if more := haproxy.countRemovals(s) - removals; more > 0 {
		s.Errorf("HAProxy has removed %d healthy servers", more)
	}
	traffic.expectNoFailure()
}

// startContainer starts a container with a tag, and with a rule in the label that the manual has for it.
func (s *site) startContainer(service, tag, rule string) {
	labels := fmt.Sprintf("-l 'rollcall.tags=%s' -l 'rollcall.tag.rule=%s'", tag, rule)
	s.run(fmt.Sprintf("docker run -d --name %s -l rollcall.service=%[1]s %s web", service, labels))
}

// countRemovals returns how often HAProxy has taken a server out of traffic.
func (b balancer) countRemovals(s *site) int {
	log, err := os.ReadFile(b.process.LogFile)
	check(s, err)
	return strings.Count(string(log), "going DOWN")
}
