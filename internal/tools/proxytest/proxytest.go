//go:build linux

// Package proxytest runs nginx, HAProxy and Caddy with the configurations of docs/operating/proxies.md.
package proxytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// Site has what a reader of the page fills in.
type Site struct {
	Root      string   // the checkout
	Port      int      // of the proxy, at localhost
	Nodes     []string // the host and port of the three nodes
	ClusterCA string   // in PEM format; empty for an open cluster
	Token     string   // what the proxy of an open cluster demands, if anything
}

// URL returns the public address, which the nodes need in --allowed-hosts.
func URL(port int) string { return fmt.Sprint("https://localhost:", port) }

// Proxy is a running proxy.
type Proxy struct {
	CAFile string        // verifies its certificate
	Log    func() string // returns its output so far
}

const makeCertificate = `
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=localhost \
	-addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout rollcall.key -out rollcall.crt
cat rollcall.crt rollcall.key > rollcall.pem`

// Start runs the proxy until the test ends. It does not wait until the proxy listens.
func (p Program) Start(t testing.TB, site Site) Proxy {
	t.Helper()
	dir := t.TempDir()
	openssl := exec.Command("sh", "-ec", makeCertificate)
	openssl.Dir = dir
	clustertest.Output(t, openssl)

	config := strings.NewReplacer(
		"/etc/ssl/", dir+"/",
		"/etc/haproxy/", dir+"/",
		"SECRET", site.Token,
		"rollcall.example.com {", fmt.Sprint("localhost:", site.Port, " {\nbind 127.0.0.1"),
		"rollcall.example.com", "localhost",
		"listen 443", fmt.Sprint("listen 127.0.0.1:", site.Port),
		"bind :443", fmt.Sprint("bind 127.0.0.1:", site.Port),
		"n1.example:7700", site.Nodes[0],
		"n2.example:7700", site.Nodes[1],
		"n3.example:7700", site.Nodes[2],
	).Replace(p.readConfig(t, site))
	check(t, os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "rollcall-ca.pem"), []byte(site.ClusterCA), 0o600))

	cmd := exec.Command(p.Name, p.args...)
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + dir}
	return Proxy{CAFile: filepath.Join(dir, "rollcall.crt"), Log: clustertest.StartGroup(t, cmd)}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
