package server

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestExposureNeedsASecretOrInsecure(t *testing.T) {
	withSecret := "secret-file: " + clitest.WriteFile(t, secret.New()) + "\ndns-namespaces: default\n"
	waysOut := []string{"insecure: true", withSecret, withSecret + "insecure: true", withSecret + "secret-mode: permit", withSecret + "secret-mode: prefer"}

	for _, exposing := range []string{
		`http-addr: ":7700"`, `http-addr: "[::]:7700"`, "http-addr: 0.0.0.0:7700", "http-addr: n1.example:7700",
		"raft-addr: 192.0.2.1:7701", `gossip-addr: ":7702"`, `consul-addr: ":8500"`, `dns-addr: ":8600"`, `monitor-addr: ":7703"`,
		"allowed-hosts: rollcall.example.com",
	} {
		setting, _, _ := strings.Cut(exposing, ":")
		for _, noWayOut := range []string{"", `secret-file: ""`, "allow-no-secret: true", "edge: true", "insecure: false"} {
			_, got := checkFile(t, exit.Usage, exposing+"\n"+noWayOut)
			for _, want := range []string{"but " + setting, "rollcall secret new", "--secret-file", "ROLLCALL_INSECURE=true"} {
				if !strings.Contains(got, want) {
					t.Errorf("%s, %s: got %q, want %q in it", exposing, noWayOut, got, want)
				}
			}
		}

		for _, wayOut := range waysOut {
			checkFile(t, 0, exposing+"\n"+wayOut)
		}
	}

	for _, local := range []string{"http-addr: localhost:7700", `raft-addr: "[::1]:7701"`, "gossip-addr: 127.0.0.2:7702", `allowed-hosts: ""`} {
		checkFile(t, 0, local)
	}
}

func TestRefusedNodeOpensNothing(t *testing.T) {
	for _, command := range []string{"server", "dev"} {
		dir := filepath.Join(t.TempDir(), "data")
		_, got := rollcall.Run(t, exit.Usage, command, "--data-dir", dir, "--http-addr", "192.0.2.1:7700", "--monitor-addr", anyLoopbackPort, "--log-level", "info")
		if !strings.Contains(got, "--insecure") || strings.Contains(got, "serving probes") {
			t.Errorf("%s: got %q, want the refusal and no monitor port", command, got)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s: got a data directory, want none", command)
		}
	}
}

// startServer runs rollcall server on loopback, and returns it with the address of its HTTP port.
func startServer(t *testing.T, dir string, args ...string) (*inProcess, string) {
	t.Helper()
	args = append(args, "--node-id", "n1", "--data-dir", dir, "--raft-addr", anyLoopbackPort, "--gossip-addr", anyLoopbackPort, "--raft-multiplier", "0.5")
	p := startCommand(t, newServerCmd("dev"), args...)
	return p, p.awaitLog(`msg=ready .*http=(\S+)`)[1]
}

// checkStatus sends a request with at most one header, given as "Name: value". A 403 must name the cure.
func checkStatus(t *testing.T, method, url, header, body string, want int) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true
	request.Header.Set("Content-Type", wire.TypeJSON)
	if name, value, _ := strings.Cut(header, ": "); name == "Host" {
		request.Host = value
	} else if name != "" {
		request.Header.Set(name, value)
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	text, _ := io.ReadAll(response.Body)
	if response.StatusCode != want || want == http.StatusForbidden && !strings.Contains(string(text), "--insecure") {
		t.Errorf("%s %s with %q: got %d %.300s, want %d", method, url, header, response.StatusCode, text, want)
	}
}

func TestOnlyAnInsecureNodeServesProxies(t *testing.T) {
	for insecure, want := range map[bool]int{false: http.StatusForbidden, true: http.StatusOK} {
		t.Run("insecure="+strconv.FormatBool(insecure), func(t *testing.T) {
			p, addr := startServer(t, t.TempDir(), "--insecure="+strconv.FormatBool(insecure), "--consul-addr", anyLoopbackPort, "--monitor-addr", anyLoopbackPort)
			consul := p.awaitLog(`listening for the Consul API.* address=(\S+)`)[1]
			monitor := p.awaitLog(`serving probes.* address=(\S+)`)[1]

			for _, target := range []string{addr + "/v1/alive", addr + "/", addr + "/readyz", consul + "/v1/catalog/services", monitor + "/metrics"} {
				checkStatus(t, "GET", "http://"+target, "", "", http.StatusOK)
				for _, header := range []string{"X-Forwarded-For: 192.0.2.7", "Via: 1.1 proxy", "Host: 192.0.2.1:8080"} {
					checkStatus(t, "GET", "http://"+target, header, "", want)
				}
			}
			checkStatus(t, "GET", "http://"+addr+"/v1/alive", "Host: n1", "", want)
		})
	}
}

func newTicketKeyBody(t *testing.T) string {
	t.Helper()
	public, _, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	body, err := json.Marshal(wire.NewTicketKey{PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))})
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestLocalServerTakesOnlyStoredTicketKeys(t *testing.T) {
	dir := t.TempDir()
	stored, fresh := newTicketKeyBody(t), newTicketKeyBody(t)
	add := func(t *testing.T, addr, key string, want int) {
		t.Helper()
		checkStatus(t, "POST", "http://"+addr+wire.PathTicketKeys, "", key, want)
	}

	t.Run("dev", func(t *testing.T) {
		p := startInProcess(t, "--node-id", "n1", "--data-dir", dir)
		add(t, p.awaitLog(`READY at http://(\S+)`)[1], stored, http.StatusCreated)
	})
	t.Run("server", func(t *testing.T) {
		_, addr := startServer(t, dir)
		add(t, addr, stored, http.StatusOK)
		add(t, addr, fresh, http.StatusForbidden)
	})
	t.Run("insecure server", func(t *testing.T) {
		_, addr := startServer(t, dir, "--insecure")
		add(t, addr, fresh, http.StatusCreated)
	})
}
