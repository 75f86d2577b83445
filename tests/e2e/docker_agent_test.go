//go:build e2e_docker

package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// example is deploy/docker/compose.yaml, with testdata/web in place of nginx.
type example struct {
	*compose
	command []string // of Compose
}

func startExample(t testing.TB) *example {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	e := &example{compose: &compose{t: t, root: root, project: fmt.Sprintf("rollcall-example-%d", os.Getpid())}}
	e.make("image")
	dir := t.TempDir()
	e.run("env", "CGO_ENABLED=0", "go", "build", "-o", filepath.Join(dir, "wget"), "./tests/e2e/testdata/web")
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY wget /bin/\nEXPOSE 80\nENTRYPOINT [\"wget\"]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	e.run("docker", "build", "--quiet", "--tag", e.project+":web", dir)

	socket := strings.TrimPrefix(cmp.Or(os.Getenv("DOCKER_HOST"), "/var/run/docker.sock"), "unix://")
	e.command = slices.Concat([]string{
		"COMPOSE_PROJECT_NAME=" + e.project, "ROLLCALL_IMAGE=" + e.project + ":test", "WEB_IMAGE=" + e.project + ":web",
		"DOCKER_SOCKET=" + socket, "DOCKER_GID=" + e.run("stat", "-c", "%g", socket),
	}, strings.Fields(e.make("-s", "--no-print-directory", "print-COMPOSE")), []string{"-f", "deploy/docker/compose.yaml"})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(e.do("logs", "agent"), "\nDNS has ", e.lookUp("web"), ", and the incidents are ", e.incidents())
		}
		e.do("down", "--volumes")
		e.run("docker", "rmi", e.project+":web", e.project+":test")
	})
	e.do("up", "-d", "--scale", "web=2")
	return e
}

func (e *example) do(args ...string) string {
	e.t.Helper()
	return e.run("env", slices.Concat(e.command, args)...)
}

// replicas returns the names of the running containers of web.
func (e *example) replicas() []string {
	return strings.Fields(e.run("docker", "ps", "--format", "{{.Names}}", "--filter", "name="+e.project+".web"))
}

// lookUp returns the addresses of a service in the agent's DNS, or else the error.
func (e *example) lookUp(service string) []string {
	resolver := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return net.Dial("udp", "127.0.0.1:8600") }}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	addresses, err := resolver.LookupHost(ctx, service+".service.consul.")
	if failure, ok := errors.AsType[*net.DNSError](err); ok && !failure.IsNotFound {
		return []string{err.Error()}
	}
	slices.Sort(addresses)
	return addresses
}

// countAlive returns how many instances the cluster sends traffic to, or -1.
func (e *example) countAlive(service string) int {
	var page wire.AlivePage
	if !get(published[0], wire.PathAlive+"?state=alive&service="+service, &page).ok() {
		return -1
	}
	return page.Count
}

// incidents returns the failures in all incidents, open or ended.
func (e *example) incidents() (failures []string) {
	var list wire.Incidents
	if a := get(published[0], wire.PathIncidents+"?state=all", &list); !a.ok() {
		return []string{a.String()}
	}
	for _, incident := range list.Incidents {
		for _, f := range incident.Failures {
			failures = append(failures, fmt.Sprintf("%s %s %d times: %s", f.ID, f.Cause, f.Count, f.Text))
		}
	}
	return failures
}

// expect waits until DNS and the cluster have exactly these containers, and the incidents one
// failure for each pair of a prefix and a text.
func (e *example) expect(step string, containers []string, failures ...[2]string) {
	e.t.Helper()
	var addresses []string
	for _, name := range containers {
		addresses = append(addresses, e.run("docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", name))
	}
	slices.Sort(addresses)
	eventually(e.t, 30*time.Second, step, func() bool {
		got := e.incidents()
		for _, want := range failures {
			if !slices.ContainsFunc(got, func(f string) bool { return strings.HasPrefix(f, want[0]) && strings.Contains(f, want[1]) }) {
				return false
			}
		}
		return len(got) == len(failures) && slices.Equal(e.lookUp("web"), addresses) && e.countAlive("web") == len(addresses)
	})
}

func TestComposeExampleFollowsItsContainers(t *testing.T) {
	e := startExample(t)
	for _, count := range []int{2, 5, 1, 4} {
		e.do("up", "-d", "--no-recreate", "--scale", fmt.Sprint("web=", count), "web")
		if got := e.replicas(); len(got) != count {
			t.Fatalf("Compose runs %v, want %d", got, count)
		}
		e.expect(fmt.Sprint("scaled to ", count), e.replicas())
	}
	web := e.replicas()
	e.run("docker", "exec", web[0], "wget", "http://agent:8500/v1/health/service/web?passing")
	if own := slices.Concat(e.lookUp("agent"), e.lookUp("rollcall")); len(own) > 0 {
		t.Errorf("rollcall's own containers are in DNS: %v", own)
	}

	e.run("docker", "kill", web[0])
	killed := [2]string{web[0] + "@docker died 1 times", "exit code 137"}
	e.expect("one is killed", web[1:], killed)

	e.run("docker", "exec", web[1], "wget", "http://127.0.0.1/sick")
	sick := [2]string{web[1] + "@docker critical 1 times", "503 Service Unavailable"}
	e.expect("one is unhealthy", web[2:], killed, sick)
	e.run("docker", "exec", web[1], "wget", "http://127.0.0.1/well")
	e.expect("it has recovered", web[1:], killed, sick)

	e.do("stop", "agent")
	e.run("docker", "kill", web[2])
	e.run("docker", "stop", web[3])
	e.do("start", "agent")
	missed := [2]string{web[2] + "@docker died 1 times", "exit code 137"}
	e.expect("the agent is back", web[1:2], killed, sick, missed)
	eventually(t, 30*time.Second, "the agent's container is healthy", func() bool { return e.inspect("agent", "{{.State.Health.Status}}") == "healthy" })
}

// BenchmarkContainerChange measures from the time in Docker's event until the agent's DNS, and then
// the cluster, show the change.
func BenchmarkContainerChange(b *testing.B) {
	e := startExample(b)
	e.expect("it has started", e.replicas())
	name := e.project + "-timed"
	e.run("docker", "create", "--name", name, "--label", "rollcall.service=timed", e.project+":web")
	defer e.run("docker", "rm", "--force", name)
	delays := map[string][]time.Duration{}
	for b.Loop() {
		for _, step := range []struct {
			command, event string
			instances      int
		}{{"start", "start", 1}, {"stop", "kill", 0}, {"start", "start", 1}, {"kill", "die", 0}, {"start", "start", 1}, {"crash", "die", 0}} {
			began, cmd := time.Now(), exec.Command("docker", step.command, name)
			if step.command == "crash" {
				cmd = exec.Command("docker", "exec", "--detach", name, "wget", "http://127.0.0.1/crash")
			}
			if err := cmd.Start(); err != nil {
				b.Fatal(err)
			}
			await := func(count func() int) time.Time {
				for ; count() != step.instances; pass(b.Context(), 2*time.Millisecond) {
					if time.Since(began) > 30*time.Second {
						b.Fatalf("docker %s has no effect", step.command)
					}
				}
				return time.Now()
			}
			inDNS, inCluster := await(func() int { return len(e.lookUp("timed")) }), await(func() int { return e.countAlive("timed") })
			_ = cmd.Wait() // it has had its effect
			if step.instances == 0 {
				e.run("docker", "wait", name)
			}
			at, err := strconv.ParseInt(e.run("docker", "events", "--format", "{{.TimeNano}}", "--filter", "container="+name, "--filter", "event="+step.event,
				"--since", began.Format(time.RFC3339Nano), "--until", time.Now().Format(time.RFC3339Nano)), 10, 64)
			if err != nil {
				b.Fatal(err)
			}
			delays[step.command+"-dns"] = append(delays[step.command+"-dns"], inDNS.Sub(time.Unix(0, at)))
			delays[step.command+"-cluster"] = append(delays[step.command+"-cluster"], inCluster.Sub(time.Unix(0, at)))
		}
	}
	for what, all := range delays {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2].Seconds()*1e3, what+"-p50-ms")
		b.ReportMetric(all[len(all)-1].Seconds()*1e3, what+"-max-ms")
	}
}
