//go:build deploy && linux

package alerts_test

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// hush is in every secret of these tests.
const hush = "hush4f9c"

// inbox keeps the notifications of an Alertmanager, each as its path and the ids of its firing alerts.
type inbox struct {
	*httptest.Server
	mu  sync.Mutex
	got []string
}

func newInbox(t *testing.T) *inbox {
	b := new(inbox)
	b.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, hush) {
			http.Error(w, "channel_is_archived: "+r.RequestURI+" "+r.Header.Get("Authorization"), http.StatusGone)
			return
		}
		var n struct {
			Alerts []struct {
				Status string
				Labels map[string]string
			}
		}
		_ = json.NewDecoder(r.Body).Decode(&n) // the comparison shows a failure
		words := []string{r.URL.Path}
		for _, a := range n.Alerts {
			if a.Status == "firing" {
				words = append(words, a.Labels["id"])
			}
		}
		slices.Sort(words)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.got = append(b.got, strings.Join(words, " "))
	}))
	t.Cleanup(b.Close)
	return b
}

func (b *inbox) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(b.got, "\n") + "\n"
}

func awaitText(t *testing.T, want string, text func() string) {
	t.Helper()
	eventually(t, func(context.Context) error {
		if got := text(); !strings.Contains(got, want) {
			return fmt.Errorf("%q is missing in:\n%s", want, got)
		}
		return nil
	})
}

// startNotifying starts an Alertmanager, and returns it with a cluster that has not started.
func startNotifying(t *testing.T, dir string, size int, config string) (c *clustertest.Cluster, alertmanager string) {
	c = clustertest.New(t, localcluster.Config{Binary: rollcall, Dir: dir, Size: size, Args: []string{"--config", filepath.Join(dir, "rollcall.yaml"), "--log-level", "debug"}})
	alertmanager = clustertest.Addr(t)
	write(t, filepath.Join(dir, "alertmanager.yml"), config)
	startServer(t, dir, alertmanager, findProgram(t, "prometheus-alertmanager", "alertmanager"),
		"--config.file=alertmanager.yml", "--storage.path=alertmanager", "--cluster.listen-address=")
	return c, alertmanager
}

// startInstance holds a lease of the service web. Its program ends with the pipe that it reads.
func startInstance(t *testing.T, c *clustertest.Cluster, id string) *localcluster.Process {
	addr := "--addr=" + strings.Join(c.Endpoints(), ",")
	cmd := localcluster.Command(rollcall, "run", addr, "--id", id, "--service", "web", "--ttl", "2s", "--", "cat")
	input, err := cmd.StdinPipe()
	check(t, err)
	t.Cleanup(func() { input.Close() })
	p := clustertest.StartProcess(t, id, cmd)
	awaitAlive(t, c, id, true)
	return p
}

func awaitAlive(t *testing.T, c *clustertest.Cluster, id string, want bool) {
	t.Helper()
	awaitText(t, fmt.Sprint(want), func() string {
		out, _ := localcluster.Command(rollcall, "alive", "--addr", c.Nodes[0].HTTP, "web").Output() // it fails if nobody is
		return fmt.Sprint(strings.Contains(string(out), id))
	})
}

// mailServer is aiosmtpd with STARTTLS on its first port and TLS on its second. Both want a password.
const mailServer = `
import ssl, sys, threading
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("gone@"):
            return "550 no such mailbox"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        if not session.authenticated:
            return "530 who are you"
        print(envelope.rcpt_tos, envelope.content.decode(), flush=True)
        return "250 OK"

def check(server, session, envelope, mechanism, data):
    return AuthResult(success=data.password.decode() == sys.argv[4], handled=False)

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[3])
Controller(Handler(), "127.0.0.1", int(sys.argv[1]), authenticator=check, tls_context=tls, require_starttls=True).start()
Controller(Handler(), "127.0.0.1", int(sys.argv[2]), authenticator=check, ssl_context=tls, auth_require_tls=False).start()
print("listening", flush=True)
threading.Event().wait()
`

// startMailServer returns the two addresses, and a function that reads all mail. The processes that
// the test starts trust its certificate.
func startMailServer(t *testing.T) (startTLS, implicitTLS string, mail func() string) {
	dir, donor := t.TempDir(), httptest.NewTLSServer(nil)
	donor.Close()
	key, err := x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)
	check(t, err)
	certificate := filepath.Join(dir, "tls.pem")
	write(t, certificate, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw}))+
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	t.Setenv("SSL_CERT_FILE", certificate)

	startTLS, implicitTLS = clustertest.Addr(t), clustertest.Addr(t)
	port := func(addr string) string { return strings.TrimPrefix(addr, "127.0.0.1:") }
	p := clustertest.StartProcess(t, "aiosmtpd", exec.Command("/usr/bin/python3", "-c", mailServer, port(startTLS), port(implicitTLS), certificate, hush))
	mail = func() string { return read(t, p.LogFile) }
	awaitText(t, "listening", func() string { check(t, p.ExitError()); return mail() }) // it needs python3-aiosmtpd
	return startTLS, implicitTLS, mail
}

// TestTheClusterNotifiesDespiteAFailover kills an instance and the leader together. Its message must
// arrive, a refusal must be shown, and no secret may leave the configuration.
func TestTheClusterNotifiesDespiteAFailover(t *testing.T) {
	dir, box := t.TempDir(), newInbox(t)
	c, alertmanager := startNotifying(t, dir, 3, fmt.Sprintf(groupingConfig, box.URL+"/hook"))
	startTLS, implicitTLS, mail := startMailServer(t)
	config, headers := filepath.Join(dir, "rollcall.yaml"), filepath.Join(t.TempDir(), "headers")
	write(t, headers, "Authorization: Bearer "+hush)
	settings := fmt.Sprintf(`notify:
  - alertmanager: http://me:%[1]s@%[2]s
  - {email: "smtp://me:%[1]s@%[3]s", from: rollcall@example.com, to: [ann@example.com, bob@example.com], service: web}
  - {slack: "%[4]s/services/%[1]s", header-file: %[5]s}
`, hush, alertmanager, startTLS, box.URL, headers)
	write(t, config, settings)
	c.Start()
	eventually(t, c.WaitReady)

	instance := startInstance(t, c, "web-1")
	leader, err := c.Leader(t.Context())
	check(t, err)
	instance.Kill()
	c.Nodes[leader].Kill()
	awaitText(t, "/hook web-1\n", box.String)
	awaitText(t, "Subject: rollcall warning: web is down", mail)
	if text := mail(); strings.Count(text, "Subject:") != 1 || !strings.Contains(text, "['ann@example.com', 'bob@example.com']") {
		t.Errorf("want one message to both:\n%s", text)
	}

	// After a reload, only the new receiver hears of the open incident.
	check(t, c.Nodes[leader].Start())
	eventually(t, c.WaitReady)
	write(t, config, settings+fmt.Sprintf("  - email=smtps://me:%s@%s,name=late,from=rollcall@example.com,to=cy@example.com,service=web\n", hush, implicitTLS))
	for _, n := range c.Nodes {
		n.Signal(syscall.SIGHUP)
	}
	awaitText(t, "['cy@example.com']", mail)
	text := mail()
	_, latest, _ := strings.Cut(text, "['cy@example.com']")
	if !strings.Contains(latest, ": web is down") || strings.Count(text, "expired at") != 2 { // the outage may have followed
		t.Errorf("want the failure once for the old receiver, and once for the new one:\n%s", text)
	}

	bundle := filepath.Join(t.TempDir(), "bundle.tar.gz")
	awaitText(t, "410 Gone: channel_is_archived", func() string {
		_ = os.Remove(bundle)
		out, _ := localcluster.Command(rollcall, "doctor", "--addr", c.Nodes[0].HTTP, "--bundle", bundle).CombinedOutput() // it fails for that reason
		return string(out)
	})
	wrong, _ := localcluster.Command(rollcall, "server", "--test-notify", "--notify", "email=smtp://me:x"+hush+"@"+startTLS+",from=a@b,to=c@d").CombinedOutput()
	if !strings.Contains(string(wrong), "535") {
		t.Errorf("a wrong password gave %s", wrong)
	}
	texts := readBundle(t, bundle)
	texts["--test-notify"] = string(wrong)
	texts["--check-config"] = clustertest.Output(t, localcluster.Command(rollcall, "server", "--config", config, "--data-dir", t.TempDir(), "--check-config"))
	c.Close()
	check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error { // data directories and logs
		if err == nil && entry.Type().IsRegular() && path != config {
			texts[path] = read(t, path)
		}
		return err
	}))
	for name, text := range texts {
		if strings.Contains(text, hush) {
			t.Errorf("%s has a secret", name)
		}
	}
}

func TestADeletedMailboxIsAnIncidentUntilItIsRemoved(t *testing.T) {
	server, _, mail := startMailServer(t)
	dir := t.TempDir()
	config, receiver := filepath.Join(dir, "rollcall.yaml"), "notify: email=smtp://me:"+hush+"@"+server+",group-wait=1s,from=rollcall@example.com,to=ann@example.com"
	write(t, config, receiver+",to=gone@example.com")
	c := clustertest.New(t, localcluster.Config{Binary: rollcall, Dir: dir, Size: 1, Args: []string{"--config", config}})
	c.Start()
	eventually(t, c.WaitReady)
	startInstance(t, c, "web-1").Kill()
	awaitText(t, "Subject: rollcall warning: web is down", mail)
	awaitText(t, "Subject: rollcall warning: receiver email keeps failing", mail)
	awaitText(t, "refused gone@example.com: 550", func() string {
		return clustertest.Output(t, localcluster.Command(rollcall, "incidents", "--addr", c.Nodes[0].HTTP, "-o", "json"))
	})

	write(t, config, receiver)
	c.Nodes[0].Signal(syscall.SIGHUP)
	awaitText(t, "Subject: rollcall: receiver email has stopped failing", mail)
}

func readBundle(t *testing.T, path string) map[string]string {
	unzipped, err := gzip.NewReader(strings.NewReader(read(t, path)))
	check(t, err)
	files, archive := map[string]string{}, tar.NewReader(unzipped)
	for header, err := archive.Next(); err != io.EOF; header, err = archive.Next() {
		check(t, err)
		content, err := io.ReadAll(archive)
		check(t, err)
		files[header.Name] = string(content)
	}
	return files
}

// severityRoutes wakes somebody only for critical alerts.
const severityRoutes = `
route:
  receiver: chat
  group_by: [alertname, namespace, service]
  group_wait: 1s
  group_interval: 1s
  routes: [{receiver: pager, matchers: [severity=critical]}]
receivers:
  - {name: chat, webhook_configs: [{url: "%[1]s/chat"}]}
  - {name: pager, webhook_configs: [{url: "%[1]s/pager"}]}
`

func TestAlertmanagerPagesOnlyForAnOutage(t *testing.T) {
	t.Parallel()
	dir, box := t.TempDir(), newInbox(t)
	c, alertmanager := startNotifying(t, dir, 1, fmt.Sprintf(severityRoutes, box.URL))
	write(t, filepath.Join(dir, "rollcall.yaml"), "notify: alertmanager=http://"+alertmanager)
	c.Start()
	eventually(t, c.WaitReady)
	first, second := startInstance(t, c, "web-1"), startInstance(t, c, "web-2")
	clustertest.Output(t, localcluster.Command(rollcall, "expect", "service", "web", "--grace", "2s", "--addr", c.Nodes[0].HTTP))

	first.Kill()
	awaitText(t, "/chat web-1\n", box.String)
	if got := box.String(); strings.Contains(got, "/pager") {
		t.Errorf("got a page for one of two instances, want none:\n%s", got)
	}

	second.Kill()
	awaitText(t, "/pager", box.String)
}

// twoRoutes has the recommended route and the default one, both ten times as fast.
const twoRoutes = `
route:
  receiver: default
  group_by: [alertname, namespace, service]
  group_wait: 3s
  routes:
    - {receiver: recommended, group_interval: 3s, continue: true}
    - {receiver: default, group_interval: 30s}
receivers:
  - {name: recommended, webhook_configs: [{url: "%[1]s/recommended"}]}
  - {name: default, webhook_configs: [{url: "%[1]s/default"}]}
`

// TestTheRecommendedRouteReportsASecondShortAlert also shows that the default route does not.
func TestTheRecommendedRouteReportsASecondShortAlert(t *testing.T) {
	t.Parallel()
	dir, box := t.TempDir(), newInbox(t)
	c, alertmanager := startNotifying(t, dir, 1, fmt.Sprintf(twoRoutes, box.URL))
	write(t, filepath.Join(dir, "rollcall.yaml"), "notify: alertmanager=http://"+alertmanager+",min-firing=4s")
	c.Start()
	eventually(t, c.WaitReady)
	first, second := startInstance(t, c, "web-1"), startInstance(t, c, "web-2")
	first.Kill()
	awaitText(t, "/default web-1\n", box.String)

	second.Kill()
	awaitAlive(t, c, "web-2", false)
	startInstance(t, c, "web-2")
	awaitText(t, "/recommended web-1 web-2\n", box.String)
	eventually(t, func(context.Context) error { // the second has web-2 as resolved
		if got := box.String(); strings.Count(got, "/default web-1\n") != 2 {
			return fmt.Errorf("the default route has sent:\n%s", got)
		}
		return nil
	})
}
