//go:build deploy && linux

package recipes_test

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// As in deploy/docker/compose.yaml.
const (
	exampleTTL    = time.Minute
	exampleDNS    = "10.86.0.2:8600"
	exampleConsul = "10.86.0.2:8500"
)

var composeRow = row{
	name: "compose",
	prepare: func(t *testing.T, dir string) {
		buildGo(t, dir+"/image/bin/web", "./testdata/web")
		buildGo(t, dir+"/image/bin/wget", "../e2e/testdata/web")
		writeFile(t, dir, "deploy", readBlock(t, "docs/guides/docker.md", "sh", "rollcall drain"))
	},
	cells: []cell{
		{name: "deploy", run: onNewCompose((*example).deploy)},
		{name: "deploy_with_old_compose", run: onOldCompose((*example).deploy)},
		{name: "deploy_after_a_kill", run: onNewCompose((*example).deployAfterKill)},
		{name: "deploy_after_a_kill_with_old_compose", run: onOldCompose((*example).deployAfterKill)},
		{name: "deploy_without_a_check", run: onNewCompose((*example).deployWithoutCheck)},
		{name: "deploy_with_a_check_label", run: onNewCompose((*example).deployWithCheckLabel)},
		{name: "deploy_with_published_ports", run: onNewCompose((*example).deployPublished)},
		{name: "deploy_without_an_open_port", run: onNewCompose((*example).deployWithoutOpenPort)},
		{name: "hung_release_without_a_check", run: onNewCompose((*example).hungReleaseWithoutCheck)},
		{name: "crash", run: onNewCompose((*example).crash)},
		{name: "broken_release", run: onNewCompose((*example).brokenRelease)},
		{name: "broken_release_with_old_compose", run: onOldCompose((*example).brokenRelease)},
		{name: "hung_release", run: onNewCompose((*example).hungRelease)},
		{name: "outage", run: onNewCompose(func(e *example) { e.withoutNode("kill", "start") })},
		{name: "frozen_node", run: onNewCompose(func(e *example) { e.withoutNode("pause", "unpause") })},
		{name: "agent_recreated", quick: true, run: onNewCompose((*example).recreateAgent)},
		{name: "agent_recreated_with_old_compose", run: onOldCompose((*example).recreateAgent)},
		{name: "docker_restarted", run: onNewCompose(func(e *example) { e.restartDocker(e.engine.shutDown) })},
		{name: "docker_killed", run: onNewCompose(func(e *example) { e.restartDocker(e.engine.crash) })},
		{name: "power_cut", run: onNewCompose(func(e *example) { e.restartDocker(e.engine.cutPower) })},
		{name: "down_and_up", run: onNewCompose((*example).downAndUp)},
		{name: "down_and_up_with_old_compose", run: onOldCompose((*example).downAndUp)},
		{name: "host_balancers", quick: true, run: behindHostBalancers(func(e *example) { e.awaitResponses(e.balancers) })},
		{name: "host_balancers_deploy", run: behindHostBalancers((*example).deploy)},
		{name: "host_balancers_agent_recreated", run: behindHostBalancers((*example).recreateAgent)},
	},
}

func onOldCompose(event func(*example)) func(*site) {
	return func(s *site) { event(startExample(s, 0).withContainerBalancers()) }
}

func onNewCompose(event func(*example)) func(*site) {
	return func(s *site) { event(startExample(s, len(findCompose())-1).withContainerBalancers()) }
}

func behindHostBalancers(event func(*example)) func(*site) {
	return func(s *site) { event(startExample(s, len(findCompose())-1).withHostBalancers()) }
}

// An example is the Compose example with two replicas, on a machine that also has the balancers.
// Its images are web:good, web:slow, web:slower, web:broken and web:hung.
type example struct {
	*site
	engine    *engine
	balancers []balancer
	slack     *slack
}

// startExample uses the program at an index of findCompose as docker compose.
func startExample(s *site, compose int) *example {
	m := s.newMachine()
	e := &example{site: s, engine: m.startDocker()}

	docker, err := exec.LookPath("docker")
	check(s, err)
	check(s, os.Mkdir(m.Dir+"/bin", 0o700))
	writeFile(s.T, m.Dir, "bin/docker", fmt.Sprintf("#!/bin/sh\n[ \"$1\" != compose ] || { shift; exec %s \"$@\"; }\nexec %s \"$@\"\n", findCompose()[compose], docker))
	s.Setenv("PATH", m.Dir+"/bin:"+os.Getenv("PATH"))

	s.run(fmt.Sprintf(`mkdir -p %[1]s/tree/data && cp %[2]s/bin/rollcall %[1]s/tree/
		docker build --quiet --tag rollcall:local --target prebuilt --file %[2]s/Dockerfile %[1]s/tree
		image() { tar -C image -c . | docker import -c 'CMD ["/bin/web"]' -c 'EXPOSE 80' -c "ENV PATH=/bin PORT=80 $2" - web:$1; }
		image good; image slow START_SECONDS=5; image slower START_SECONDS=25; image broken BROKEN=1; image hung START_SECONDS=9999`, m.Dir, root))
	s.Cleanup(func() {
		if s.Failed() {
			out, _ := s.command("docker ps -a; docker logs --tail 40 $(docker ps -aqf name=agent)").CombinedOutput()
			s.Logf("%s", out)
		}
	})

	// The example publishes its node only on loopback, and its containers reach no other machine.
	e.slack = s.startSlack(m.Dir + "/slack.sock")
	relay := "defaults\n timeout connect 1s\n timeout client 1m\n timeout server 1m\n" +
		"listen node\n bind " + m.Addr + ":7700\n server node 127.0.0.1:7700\n" +
		"listen slack\n bind " + m.Addr + ":7799\n server slack unix@" + e.slack.socket + "\n"
	m.start("relay", "haproxy -db -n 100 -f "+writeFile(s.T, m.Dir, "relay.cfg", relay))
	s.nameNodes(m)

	e.sh("docker compose up -d --scale web=2")
	e.awaitReplicas()
	return e
}

// withContainerBalancers starts balancers that query the agent's DNS at the address that containers use.
func (e *example) withContainerBalancers() *example {
	m := e.engine.machine
	e.balancers = []balancer{
		m.startHAProxyAt(exampleDNS),
		m.startTraefik(8081, "rollcall.example", "127.0.0.1"),
		m.startNginx(8082, 80, "127.0.0.1:8600", exampleDNS),
	}
	return e
}

// withHostBalancers starts the files of deploy/integrations with only the changes that docker.md names.
// HAProxy needs the published TCP port of the agent's DNS, and nginx the UDP port.
func (e *example) withHostBalancers() *example {
	m := e.engine.machine
	traefik := m.readTraefikAtAgent(
		"127.0.0.1:8500", exampleConsul,
		"exposedByDefault: false", "exposedByDefault: true", // in place of a label on web
	)
	e.balancers = []balancer{
		m.startHAProxy(),
		m.startTraefikWith(8081, traefik, m.readRouters("consulcatalog")),
		m.startNginx(8082, 80),
	}
	return e
}

// script returns commands as they run in the directory of the example.
func (e *example) script(commands string) string {
	env := "WEB_IMAGE=web:good DOCKER_GID=$(stat -c %g /run/docker.sock) ROLLCALL_NOTIFY=slack=http://" + e.engine.Addr + ":7799/"
	return fmt.Sprintf("cd %s/deploy/docker; export %s; %s", root, env, commands)
}

func (e *example) sh(commands string) {
	e.Helper()
	e.step("%s", commands)
	e.run(e.script(commands))
}

// inspectReplicas formats each container of web.
func (e *example) inspectReplicas(format string) []string {
	e.Helper()
	return strings.Fields(e.run("docker inspect --format '" + format + "' $(docker ps -aqf name=web)"))
}

// awaitReplicas waits until the agent holds its lease, and the two replicas are healthy and listed.
func (e *example) awaitReplicas() {
	e.Helper()
	poller.Retry(e, 2*timeout, func() error {
		if got := e.run("docker ps -a --format '{{.Names}} {{.Status}}'"); strings.Count(got, "(healthy)") != 4 || strings.Count(got, "\n") != 4 {
			return fmt.Errorf("want four healthy containers, got\n%s", got)
		}
		return nil
	})
	e.awaitListed(e.inspectReplicas("{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}:80")...)
}

func (e *example) expectRelease(image string) {
	e.Helper()
	if got := strings.Join(e.inspectReplicas("{{.Config.Image}}"), " "); got != image+" "+image {
		e.Errorf("the replicas are %s, want two of %s", got, image)
	}
	e.awaitReplicas()
}

func (e *example) deploy() {
	traffic := e.startTraffic(e.balancers)
	e.sh("WEB_IMAGE=web:slow " + e.files + "/deploy")
	e.expectRelease("web:slow")
	e.expectNoIncident()
	traffic.expectNoFailure()

	e.sh("docker compose rm -sf web; docker compose up -d --scale web=2") // with the names of the drained ones
	e.expectRelease("web:good")
}

// deployAfterKill deploys with a stopped replica and then with none, in a project with another name than the example's.
func (e *example) deployAfterKill() {
	e.sh("docker compose down")
	project := "cd " + e.engine.Dir + "/shop; "
	e.sh("cp -r . " + e.engine.Dir + "/shop; " + project + "echo COMPOSE_PROJECT_NAME=shop >.env; docker compose up -d --scale web=2")
	e.awaitReplicas()

	e.sh("docker kill " + e.inspectReplicas("{{.Id}}")[0])
	e.expectIncident("exit code 137")
	e.sh(project + "WEB_IMAGE=web:slow " + e.files + "/deploy")
	e.expectRelease("web:slow")

	e.sh(project + "docker compose rm -sf web; " + e.files + "/deploy")
	if got := e.inspectReplicas("{{.Config.Image}}"); len(got) != 1 {
		e.Errorf("the replicas are %s, want one", got)
	}
}

// noCheck removes the example's health check.
const noCheck = "healthcheck: {test: [NONE]}"

// restartWith starts replicas of web:good with more settings for web, and with more YAML after them.
// It returns the beginning of a script that uses these.
func (e *example) restartWith(replicas int, settings, more string) (prefix string) {
	override := writeFile(e.T, e.engine.Dir, "override.yaml", "services:\n  web: {"+settings+"}\n"+more)
	prefix = "export COMPOSE_FILE=compose.yaml:" + override + "; "
	e.sh(fmt.Sprintf("docker compose rm -sf web; %s docker compose up -d --scale web=%d", prefix, replicas))
	e.run("rollcall wait " + strings.ReplaceAll(strings.Join(e.inspectReplicas("{{.Name}}@docker"), " "), "/", ""))
	return prefix
}

func (e *example) expectImages(image string, replicas int) {
	e.Helper()
	if got := e.inspectReplicas("{{.Config.Image}}"); !slices.Equal(got, slices.Repeat([]string{image}, replicas)) {
		e.Errorf("the replicas are %s, want %d of %s", got, replicas, image)
	}
}

// deploySlowly deploys a release that needs 25 s to listen, under traffic.
func (e *example) deploySlowly(replicas int, settings string) {
	prefix := e.restartWith(replicas, settings, "")
	traffic := e.startTraffic(e.balancers)
	e.sh(prefix + "WEB_IMAGE=web:slower " + e.files + "/deploy")

	e.expectImages("web:slower", replicas)
	e.expectNoIncident()
	traffic.expectNoFailure()
}

// deployWithoutCheck relies on retries while the new replicas are listed too early.
func (e *example) deployWithoutCheck() { e.deploySlowly(3, noCheck) }

func (e *example) deployWithCheckLabel() {
	e.deploySlowly(3, "healthcheck: {test: [NONE], start_period: 2m}, labels: [rollcall.check.tcp=true]")
}

// deployPublished registers ports on which Docker's proxy listens before the container does.
func (e *example) deployPublished() {
	agent := "  agent: {command: agent --addr rollcall --node docker --data-dir /data --docker-project docker --docker-published " +
		"--docker-keep-listed --ttl 1m --consul-addr :8500 --advertise 10.86.0.1 --insecure}\n"
	prefix := e.restartWith(2, noCheck+", ports: ['80']", agent)
	e.sh(prefix + "WEB_IMAGE=web:slower " + e.files + "/deploy")

	e.expectImages("web:slower", 2)
	addresses, err := e.listed()
	check(e, err)
	for _, address := range addresses {
		if !strings.HasPrefix(address, "10.86.0.1:") {
			e.Fatalf("%s is no published port", address)
		}
		e.run("docker exec $(docker ps -lq) wget http://" + address)
	}
}

// deployWithoutOpenPort deploys services to which the script cannot connect. It must not wait for their ports.
func (e *example) deployWithoutOpenPort() {
	e.engine.isolateNetworks()
	for _, service := range []struct{ settings, more string }{
		{settings: "environment: [START_SECONDS=9999], stop_grace_period: 0s"}, // a worker with the port of its image
		{settings: "expose: ['81']"}, // no port is registered
		{settings: "networks: [inner]", more: "networks: {inner: {internal: true}}\n"},
	} {
		prefix := e.restartWith(2, noCheck+", "+service.settings, service.more)
		e.sh(prefix + "WEB_IMAGE=web:hung " + e.files + "/deploy")
		e.expectImages("web:hung", 2)
	}
}

func (e *example) hungReleaseWithoutCheck() {
	prefix := e.restartWith(2, noCheck, "")
	out, err := e.command(e.script(prefix + "WEB_IMAGE=web:hung " + e.files + "/deploy")).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "has not listened on") {
		e.Errorf("the deploy ended with %v:\n%s", err, out)
	}

	e.expectImages("web:good", 2)
	e.awaitListed(e.inspectReplicas("{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}:80")...)
}

func (e *example) crash() {
	traffic := e.startTraffic(e.balancers)
	e.sh("docker exec " + e.inspectReplicas("{{.Id}}")[0] + " wget http://127.0.0.1/panic || true")
	e.expectIncident("exit code 2")
	e.awaitReplicas()
	traffic.expectRecovery()
}

// rollBack deploys an image that cannot start. prints is what the script says, and fails what the failures say.
func (e *example) rollBack(image, prints, fails string) {
	traffic := e.startTraffic(e.balancers)
	out, err := e.command(e.script("WEB_IMAGE=" + image + " " + e.files + "/deploy")).CombinedOutput()
	if err == nil || !strings.Contains(string(out), prints) {
		e.Errorf("the deploy ended with %v:\n%s", err, out)
	}

	const warning = "service web is degraded: 2 healthy instances, but a new one could not start"
	e.expectIncident("^" + warning + " .*" + fails)
	e.expectStatus("web +degraded .*(before it was healthy: exit code 1|could not start: it failed its check)")
	if more := e.slack.expectMessage(warning + "\n.*" + fails + "(?s:.*)\nhttp://localhost:7700/"); len(more) > 0 {
		e.Errorf("want one message, got %d more", len(more))
	}

	e.expectRelease("web:good")
	traffic.expectNoFailure()
}

// brokenRelease also crashes an old replica, which must not pass for one more failed start.
func (e *example) brokenRelease() {
	e.rollBack("web:broken", "has died: exit code 1", "before it was healthy: exit code 1")

	e.sh("docker exec " + e.inspectReplicas("{{.Id}}")[0] + " wget http://127.0.0.1/panic || true")
	e.slack.expectMessage("^rollcall warning: web is (degraded|recovering from a failure)\n(?s:.*) UTC: exit code 2\n")
}

func (e *example) hungRelease() { e.rollBack("web:hung", "within 2m", "is unhealthy") }

// withoutNode takes the node away for three TTLs, with two commands of Docker.
func (e *example) withoutNode(away, back string) {
	traffic := e.startTraffic(e.balancers)
	e.sh("docker " + away + " $(docker ps -aqf name=rollcall)")
	time.Sleep(3 * exampleTTL)

	e.sh("docker " + back + " $(docker ps -aqf name=rollcall)")
	e.awaitReplicas()
	e.expectNoIncident()
	traffic.expectNoFailure()
}

// epochs describes the leases of web. It changes if an instance was off the list, however briefly.
func (e *example) epochs() (text string) {
	e.Helper()
	var page wire.AlivePage
	check(e, e.get(wire.PathAlive+"?service=web", &page))
	for _, l := range page.Alive {
		text += fmt.Sprintf("%s:%d ", l.ID, l.Epoch)
	}
	return text
}

// recreateAgent replaces the agent slowly, and then together with the node, as a new image does.
func (e *example) recreateAgent() {
	traffic, before := e.startTraffic(e.balancers), e.epochs()
	for _, commands := range []string{
		"docker compose rm -sf agent; sleep 3; docker compose up -d agent",
		"docker compose up -d --force-recreate rollcall agent",
	} {
		e.sh(commands)
		if e.awaitReplicas(); e.epochs() != before {
			e.Errorf("the leases are %s, and were %s", e.epochs(), before)
		}
	}

	e.expectNoIncident()
	traffic.expectNoFailure()
}

func (e *example) restartDocker(stop func()) {
	e.step("stopping Docker")
	stop()
	e.step("starting Docker")
	e.engine.boot()

	e.awaitReplicas()
	traffic := e.startTraffic(e.balancers)
	e.expectNoIncident()
	traffic.expectNoFailure()
}

// downAndUp starts the node alone in between. It shows what a cluster on other machines would have seen.
func (e *example) downAndUp() {
	for _, command := range []string{"stop", "down"} {
		e.sh("docker compose " + command + "; docker compose up -d rollcall")
		var page wire.AlivePage
		poller.Retry(e, timeout, func() error { return e.get(wire.PathAlive+"?consistency=linearizable", &page) })
		if len(page.Alive) > 0 {
			e.Errorf("after %s, these leases are left to expire: %+v", command, page.Alive)
		}

		e.sh("docker compose up -d --scale web=2")
		e.awaitReplicas()
	}
	e.expectNoIncident()
}
