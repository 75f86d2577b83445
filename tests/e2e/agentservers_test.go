//go:build e2e

package e2e_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

func TestAgentOutlivesItsOnlyAddress(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 3, newSecret(t))
	first, rest := c[0], c[1:]
	token := c.createToken(t, "--role", "service", "--id", "agent:m1", "--service", "web")
	dir := t.TempDir()
	tokenFile, services := filepath.Join(dir, "token"), filepath.Join(dir, "services.yaml")
	writePrivateFile(t, tokenFile, token.Token)
	writePrivateFile(t, services, "service: {name: web}")
	a := &localcluster.Agent{
		Process: clustertest.NewProcess(t, "agent"), Node: "m1", Binary: rollcall, DataDir: filepath.Join(dir, "data"),
		Endpoints: []string{first.http}, Consul: clustertest.Addr(t),
		Args: []string{"--token-file", tokenFile, "--services", services, "--advertise", "10.0.0.5", "--ttl", "5s"},
	}
	start := func() {
		t.Helper()
		if err := a.Start(); err != nil {
			t.Fatal(err)
		}
		clustertest.Await(t, time.Minute, a.WaitReady, a.Process)
	}
	await := func(file, text string, count int) {
		t.Helper()
		eventually(t, time.Minute, file+" has "+text, func() bool {
			content, _ := os.ReadFile(file)
			return strings.Count(string(content), text) >= count
		})
	}
	epoch := func() uint64 {
		var l wire.Lease
		insist("GET", rest[0].endpoint(), wire.PathLeases+"/web@m1", nil, &l)
		if l.Certificate != nil {
			return 0
		}
		return l.Epoch
	}
	start()
	await(filepath.Join(a.DataDir, "servers"), "127.0.0.1:", 4)
	before := epoch()
	stays := func(what string) {
		t.Helper()
		throughout(t, 7*time.Second, "web keeps its lease while "+what, func() bool { return before != 0 && epoch() == before })
	}

	t.Log("the cluster refuses a service that the token does not cover")
	for _, step := range [][2]string{{"service: {id: web, name: db}", "web@m1"}, {"services: [{name: web}, {name: db}]", "db@m1"}} {
		writePrivateFile(t, services, step[0])
		if out, code := outputOf(localcluster.Command(rollcall, "agent", "--reload", "--node", "m1", "--consul-addr", a.Consul)); code != 1 || !strings.Contains(out, step[1]) {
			t.Errorf("the reload exits with %d: %s", code, out)
		}
		if names := download(t, "http://"+a.Consul+"/v1/catalog/services"); !strings.Contains(names, `"web"`) || strings.Contains(names, `"db"`) {
			t.Errorf("the agent lists %s, want what the cluster has", names)
		}
	}
	eventually(t, time.Minute, "doctor names the service", func() bool {
		out, _ := c.command("doctor")
		return strings.Contains(out, "agent:m1, 1: db@m1") && !strings.Contains(out, "version differs")
	})

	first.signal(syscall.SIGSTOP)
	stays("its server hangs")
	first.signal(syscall.SIGCONT)
	await(a.LogFile, "uses --addr again", 1)
	first.kill()
	stays("its server is dead")

	t.Log("another cluster takes the address, and the agent restarts")
	other := newProcess(t, "x1", "--bootstrap-expect", "1")
	other.http, other.env = first.http, []string{"ROLLCALL_SECRET_FILE=" + newSecret(t).path}
	other.start()
	await(other.child.LogFile, "elected leader", 1)
	a.Signal(syscall.SIGUSR2)
	<-a.Done()
	start()
	stays("another cluster has the address")
	if log, _ := os.ReadFile(a.LogFile); !slices.ContainsFunc(rest, func(p *process) bool { return strings.Contains(string(log), "server="+p.http) }) {
		t.Errorf("the log names no stand-in:\n%s", log)
	}
}
