package agent

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

var cli = clitest.Of(Commands)

func TestWrongFlagsSayWhatToDo(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	for flags, want := range map[string]string{
		"--node a@b":                    "give --node",
		"--advertise 0.0.0.0":           "by which others reach",
		"--advertise 10.0.0.1:80":       "without a port",
		"--ttl 10ms":                    "at least 1s",
		"--keep-dead 1s":                "10s to 168h",
		"--ttl 25h":                     "at most",
		"--consul-addr localhost:85000": "HOST:PORT",
		"--consul-addr 8500":            "HOST:PORT",
		"--monitor-addr 7704":           "or :PORT for all addresses",
		"--consul-addr :8500":           "--consul-token-file, or --insecure",
		"--consul-datacenter a/b":       "consul-datacenter",
		"--dns-addr 8600":               "host:port",
		"--dns-addr :8600":              "add --insecure",
		"--dns-zone a..b":               "--dns-zone",
		"--dns-ttl 10ms":                "whole seconds",
		"--dns-udp-size 9KiB":           "--dns-udp-size 9216: want 512 to 8192",
		"--docker-project=":             "docker compose ls",
		"--log-format xml":              "text or json",
		"--services missing.yaml":       "missing.yaml",
		"--consul-token-file no.token":  "no.token",
		"--consul-token-file " + clitest.WriteFile(t, "\n"):                                          "is empty",
		"--services " + clitest.WriteFile(t, "service: {name: a, prot: 1}"):                          "prot",
		"--services " + clitest.WriteFile(t, "service: {name: a, check: {tcp: 5432, interval: 1s}}"): "a host and a port",
	} {
		_, complaint := cli.Run(t, exit.Usage, append([]string{"agent", "--check-config", "--node", "m1"}, strings.Fields(flags)...)...)
		if !strings.Contains(complaint, want) {
			t.Errorf("%s: got %q, want %q", flags, complaint, want)
		}
	}
}

func TestCheckConfigCountsTheServices(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", "")
	t.Setenv("HOME", t.TempDir())
	file := clitest.WriteFile(t, clitest.AsPowerShellSaves("services:\n- name: a\n- name: b\n"))
	out, _ := cli.Run(t, 0, "agent", "--check-config", "--node", "M1", "--services", file,
		"--consul-addr", ":8500", "--consul-token-file", clitest.WriteFile(t, "sesame\n"))
	if want := "node m1, 2 services from files\n"; out != want {
		t.Errorf("got %q, want %q", out, want)
	}
}

func TestReloadFlagReturnsTheAgentsResult(t *testing.T) {
	status := http.StatusOK
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Method + " " + r.URL.Path + " " + r.Header.Get("X-Consul-Token"); got != "PUT /v1/agent/reload s3cret" {
			t.Errorf("the request is %s", got)
		}
		http.Error(w, "the cluster refuses db", status)
	}))
	defer agent.Close()
	args := []string{"agent", "--reload", "--node", "m1", "--consul-addr", agent.Listener.Addr().String(), "--consul-token-file", clitest.WriteFile(t, "s3cret")}
	cli.Run(t, 0, args...)
	status = http.StatusInternalServerError
	if _, complaint := cli.Run(t, 1, args...); !strings.Contains(complaint, "the cluster refuses db") {
		t.Errorf("it says %q", complaint)
	}

	status = http.StatusForbidden
	t.Setenv("CONSUL_HTTP_TOKEN", "s3cret")
	if _, got := cli.Run(t, 1, args[:len(args)-2]...); !strings.Contains(got, "--consul-token-file") {
		t.Errorf("got %q, want the flag for the token", got)
	}
}
