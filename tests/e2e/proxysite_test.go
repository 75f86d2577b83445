//go:build e2e && clients

package e2e_test

import (
	"cmp"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/proxytest"
)

var proxyPrograms = proxytest.Programs()

// runningProxy is the public address of a cluster.
type runningProxy struct {
	url, caFile, caPEM, token string
	log                       func() string
	binary                    string // of the client commands; rollcall unless set
}

// startProxy runs a proxy at localhost:port until the test ends. caPEM is empty for an open cluster.
func startProxy(t *testing.T, p proxytest.Program, c cluster, port int, caPEM, token string) runningProxy {
	t.Helper()
	proxy := p.Start(t, proxytest.Site{
		Root:      repository,
		Port:      port,
		Nodes:     []string{c[0].http, c[1].http, c[2].http},
		ClusterCA: caPEM,
		Token:     token,
	})

	own, err := os.ReadFile(proxy.CAFile)
	if err != nil {
		t.Fatal(err)
	}
	r := runningProxy{url: proxytest.URL(port), caFile: proxy.CAFile, caPEM: string(own), token: token, log: proxy.Log}
	public := strings.TrimPrefix(r.url, "https://")
	trust := trustCA(t, r.caPEM)
	trust.ServerName = "localhost" // Caddy chooses its certificate by SNI
	trustedNodes.Store(public, trustedNode{&http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}, token})
	t.Cleanup(func() { trustedNodes.Delete(public) })
	eventually(t, patience, p.Name+" reaches the cluster", func() bool { return get(r.url, "/v1/alive", nil).ok() })
	return r
}

// command prepares a client command that knows only the proxy.
func (r runningProxy) command(ns string, args ...string) *exec.Cmd {
	cmd := exec.Command(cmp.Or(r.binary, rollcall), args...)
	cmd.Env = append(os.Environ(), "ROLLCALL_ADDR="+r.url, "ROLLCALL_CACERT="+r.caFile, "ROLLCALL_TOKEN="+r.token, "ROLLCALL_NS="+ns)
	return cmd
}
