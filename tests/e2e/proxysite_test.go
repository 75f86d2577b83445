//go:build e2e && clients

package e2e_test

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// proxyProgram says how to run a proxy with the blocks of docs/operating/proxies.md.
type proxyProgram struct {
	name, language string
	// withToken and secured put a further block where its first line says.
	withToken, secured func(config, block string) string
	wrapper            string // what the package's own files provide around the global settings and the configuration
	args               []string
	// edits are pairs of a text and its replacement. They turn on the access log, among other things.
	edits []string

	release string // the commit whose manual has the blocks; "" for the working tree
}

// before returns config with text in front of each anchor.
func before(config, anchor, text string) string {
	if !strings.Contains(config, anchor) {
		panic("docs/operating/proxies.md lacks " + anchor)
	}
	return strings.ReplaceAll(config, anchor, "\n"+text+"\n"+anchor)
}

var proxyPrograms = []proxyProgram{
	{
		name: "nginx", language: "nginx",
		withToken: func(config, block string) string { return before(config, "location / {", block) },
		secured: func(config, block string) string {
			return strings.ReplaceAll(before(config, "location / {", block), "proxy_pass http:", "proxy_pass https:")
		},
		wrapper: "daemon off; user root; pid nginx.pid;\n%s\nhttp { error_log stderr; access_log /dev/stderr;\n%s\n}",
		args:    []string{"-e", "stderr", "-p", ".", "-c", "config"},
	},
	{
		name: "haproxy", language: "haproxy",
		withToken: func(config, block string) string { return before(config, "use_backend", block) },
		secured:   func(config, block string) string { return before(config, "server n1", block) },
		wrapper:   "%s%s",
		args:      []string{"-f", "config"},
		edits:     []string{"mode http", "mode http\nlog stderr format raw daemon\noption httplog"},
	},
	{
		name: "caddy", language: "caddyfile",
		withToken: func(config, block string) string {
			return before(before(config, "@evicts {\n\t\tmethod", block), "lb_policy", "header_up -Authorization")
		},
		secured: func(config, block string) string {
			config = before(config, "dial_timeout", block)
			last := strings.LastIndex(config, "lb_policy")
			return config[:last] + "transport http {\n" + block + "}\n" + config[last:]
		},
		wrapper: "%s%s",
		edits:   []string{"\tlog {", "admin off\nauto_https disable_redirects\nlog {", "\ttls /", "log {\noutput stdout\n}\ntls /"},
		args:    []string{"run", "--adapter", "caddyfile", "--config", "config"},
	},
}

// readProxiesPage returns docs/operating/proxies.md of a release, or of the working tree for "".
func readProxiesPage(t *testing.T, release string) string {
	t.Helper()
	const path = "docs/operating/proxies.md"
	read := []string{"cat", path}
	if release != "" {
		read = []string{"git", "show", release + ":" + path}
	}

	page, err := run(repository, read[0], read[1:]...)
	if err != nil {
		t.Fatalf("%s: %v", strings.Join(read, " "), err)
	}
	return page
}

// documentedConfig returns the configuration for an open or a secured cluster.
func (p proxyProgram) documentedConfig(t *testing.T, secured bool) string {
	t.Helper()
	blocks := regexp.MustCompile("(?s)```"+p.language+"\n(.*?)```").FindAllStringSubmatch(readProxiesPage(t, p.release), -1)
	var global string
	if len(blocks) == 4 {
		global, blocks = blocks[0][1], blocks[1:]
	}
	if len(blocks) != 3 {
		t.Fatalf("docs/operating/proxies.md has %d blocks for %s, want the configuration, a token and a secured cluster", len(blocks), p.name)
	}
	blocks[0][1] = strings.NewReplacer(p.edits...).Replace(blocks[0][1])
	if secured {
		return fmt.Sprintf(p.wrapper, global, p.secured(blocks[0][1], blocks[2][1]))
	}
	return fmt.Sprintf(p.wrapper, global, p.withToken(blocks[0][1], blocks[1][1]))
}

// runningProxy is the public address of a cluster.
type runningProxy struct {
	url, caFile, caPEM, token string
	log                       func() string
	binary                    string // of the client commands; rollcall unless set
}

// start runs the proxy at localhost:port until the test ends. caPEM is empty for an open cluster.
func (p proxyProgram) start(t *testing.T, c cluster, port int, caPEM, token string) runningProxy {
	t.Helper()
	dir := t.TempDir()
	if out, err := run(dir, "sh", "-ec", `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=localhost \
		-addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout rollcall.key -out rollcall.crt; cat rollcall.crt rollcall.key > rollcall.pem`); err != nil {
		t.Fatalf("openssl: %v: %s", err, out)
	}
	public := "localhost:" + strconv.Itoa(port)
	config := strings.NewReplacer(
		"/etc/ssl/", dir+"/", "/etc/haproxy/", dir+"/", "SECRET", token,
		"rollcall.example.com {", public+" {\nbind 127.0.0.1", "rollcall.example.com", "localhost",
		"listen 443", fmt.Sprint("listen 127.0.0.1:", port), "bind :443", fmt.Sprint("bind 127.0.0.1:", port),
		"n1.example:7700", c[0].http, "n2.example:7700", c[1].http, "n3.example:7700", c[2].http,
	).Replace(p.documentedConfig(t, caPEM != ""))
	writePrivateFile(t, filepath.Join(dir, "config"), config)
	writePrivateFile(t, filepath.Join(dir, "rollcall-ca.pem"), caPEM)

	cmd := exec.Command(p.name, p.args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
	log := startProgram(t, cmd)

	own, err := os.ReadFile(filepath.Join(dir, "rollcall.crt"))
	if err != nil {
		t.Fatal(err)
	}
	r := runningProxy{url: "https://" + public, caFile: filepath.Join(dir, "rollcall.crt"), caPEM: string(own), token: token, log: log}
	trust := trustCA(t, r.caPEM)
	trust.ServerName = "localhost" // Caddy chooses its certificate by SNI
	trustedNodes.Store(public, trustedNode{&http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}, token})
	t.Cleanup(func() { trustedNodes.Delete(public) })
	eventually(t, patience, p.name+" reaches the cluster", func() bool { return get(r.url, "/v1/alive", nil).ok() })
	return r
}

// command prepares a client command that knows only the proxy.
func (r runningProxy) command(ns string, args ...string) *exec.Cmd {
	cmd := exec.Command(cmp.Or(r.binary, rollcall), args...)
	cmd.Env = append(os.Environ(), "ROLLCALL_ADDR="+r.url, "ROLLCALL_CACERT="+r.caFile, "ROLLCALL_TOKEN="+r.token, "ROLLCALL_NS="+ns)
	return cmd
}

// startProgram runs a program until the test ends, and returns a function that reads its output.
func startProgram(t *testing.T, cmd *exec.Cmd) (output func() string) {
	t.Helper()
	p := clustertest.NewProcess(t, filepath.Base(cmd.Path))
	p.Launch = func(cmd *exec.Cmd) error {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM // SIGKILL would orphan the workers of nginx
		return cmd.Start()
	}
	if err := p.Start(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		kill := time.AfterFunc(2*time.Second, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
		defer kill.Stop()
		p.Stop(time.Minute)
	})
	return func() string {
		text, _ := os.ReadFile(p.LogFile)
		return string(text)
	}
}
