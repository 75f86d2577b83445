package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// inProcess is rollcall dev or rollcall server, running in the process of the test.
type inProcess struct {
	t   *testing.T
	log string // path
}

func startInProcess(t *testing.T, args ...string) *inProcess {
	t.Helper()
	return startCommand(t, newDevCmd("dev"), append(args, "--monitor-addr", anyLoopbackPort)...)
}

func startCommand(t *testing.T, cmd *cobra.Command, args ...string) *inProcess {
	t.Helper()
	p := &inProcess{t: t, log: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(p.log)
	if err != nil {
		t.Fatal(err)
	}
	cmd.SetArgs(append(args, "--http-addr", anyLoopbackPort))
	cmd.SetOut(log)
	cmd.SetErr(log)
	done := make(chan error)
	go func(ctx context.Context) { done <- cmd.ExecuteContext(ctx) }(t.Context())
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Errorf("the command ended with %v", err)
		}
		log.Close()
	})
	return p
}

func (p *inProcess) awaitLog(pattern string) (match []string) {
	p.t.Helper()
	testenv.Retry(p.t, time.Minute, func() error {
		text, _ := os.ReadFile(p.log)
		if match = regexp.MustCompile(pattern).FindStringSubmatch(string(text)); match == nil {
			return fmt.Errorf("no %q in\n%s", pattern, text)
		}
		return nil
	})
	return match
}

func (p *inProcess) checkMetric(want string) {
	p.t.Helper()
	response, err := http.Get("http://" + p.awaitLog(`serving probes.* address=(\S+)`)[1] + "/metrics")
	if err != nil {
		p.t.Fatal(err)
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); !strings.Contains(string(text), "\n"+want+"\n") {
		p.t.Errorf("the metrics lack %s", want)
	}
}

func hangUp(t *testing.T) {
	t.Helper()
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
}

func TestReloadIsLoggedAtEveryLevel(t *testing.T) {
	file := clitest.WriteFile(t, "log-level: info\n")
	p := startInProcess(t, "--config", file, "--owner-rate", "3")
	p.awaitLog("READY")
	reload := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		hangUp(t)
	}
	reload("tls-cert: /dev/null\ntls-key: " + secret.Prefix + strings.Repeat("x", 43))
	if line := p.awaitLog("the configuration was not reloaded.*")[0]; !strings.Contains(line, "(hidden)") || strings.Contains(line, "xxxxxxxxxx") {
		t.Errorf("want the secret hidden in %s", line)
	}
	p.checkMetric("rollcall_config_reload_success 0")
	reload("owner-rate: 4\nedge: true\n")
	p.awaitLog(`need a restart.* settings=edge\n.*overrides.* settings=owner-rate\n.*was reloaded.* changed="log-level: info -> error"`)
	p.checkMetric("rollcall_config_reload_success 1")
}

func TestRemovalOutlastsARestart(t *testing.T) {
	dir := t.TempDir()
	if err := markRemoved(dir); err != nil {
		t.Fatal(err)
	}
	if _, errOut := rollcall.Run(t, exit.Failed, "server", "--data-dir", dir); !strings.Contains(errOut, "empty data directory") {
		t.Errorf("no remedy in %s", errOut)
	}
	p := startInProcess(t, "--data-dir", dir, "--when-removed", "wait", "--log-level", "info")
	p.awaitLog("waits to be stopped.*was removed")
	hangUp(t)
	p.awaitLog("no configuration file")
	p.checkMetric("rollcall_removed 1")
}

// Every user of the machine can read the status of a unit.
func TestStatusOfAFailedStartHasNoSecret(t *testing.T) {
	name := "@rollcall-test-" + rand.Text()
	socket, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", name)
	rollcall.Run(t, exit.Usage, "server", "--data-dir", t.TempDir(), "--tls-cert", os.DevNull, "--tls-key", secret.Prefix+strings.Repeat("x", 43))
	_ = socket.SetReadDeadline(time.Now().Add(time.Minute))
	message := ""
	for buffer := make([]byte, 4096); !strings.Contains(message, "STATUS=failed"); {
		n, _, err := socket.ReadFrom(buffer)
		if err != nil {
			t.Fatal(err)
		}
		message = string(buffer[:n])
	}
	if !strings.Contains(message, "(hidden)") || strings.Contains(message, "xxxxxxxxxx") {
		t.Errorf("want the secret hidden in %s", message)
	}
}

func TestReloadReplacesAllowedOrigins(t *testing.T) {
	file := clitest.WriteFile(t, "")
	p := startInProcess(t, "--config", file)
	node := p.awaitLog(`READY.*?(http://[\d.:]+)`)[1]
	for _, step := range []struct {
		origins, logged string
		status          int
	}{
		{"[]", "changed=nothing", 403},
		{"[tauri://localhost]", `-> \[tauri://localhost]`, 200},
		{"['https://*']", "was not reloaded.*wildcard", 200},
		{"[]", `-> \[]`, 403},
	} {
		if err := os.WriteFile(file, []byte("allowed-origins: "+step.origins), 0o600); err != nil {
			t.Fatal(err)
		}
		hangUp(t)
		p.awaitLog(step.logged)
		request, _ := http.NewRequest(http.MethodGet, node+"/v1/node/settings", nil)
		request.Header.Set("Origin", "tauri://localhost")
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != step.status || !strings.Contains(string(body), "tauri://localhost") {
			t.Errorf("%+v: %s %s", step, response.Status, body)
		}
	}
	p.awaitLog("WARN.*origin=tauri://localhost.*add its origin to allowed-origins") // although rollcall dev logs only errors
}
