//go:build e2e

package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// secretFile is a file of secrets, and what `rollcall secret show` says of it.
type secretFile struct{ path, text, caPEM, adminToken string }

func newSecret(t *testing.T) secretFile {
	t.Helper()
	return writeSecrets(t, printedBy(t, "secret", "new"))
}

// writeSecrets writes a file with these secrets, of which the first signs.
func writeSecrets(t *testing.T, secrets ...string) secretFile {
	t.Helper()
	s := secretFile{path: filepath.Join(t.TempDir(), "cluster.secret"), text: strings.Join(secrets, "\n")}
	writePrivateFile(t, s.path, s.text)
	s.caPEM = printedBy(t, "secret", "show", "ca", "--secret-file", s.path)
	s.adminToken = printedBy(t, "secret", "show", "admin-token", "--secret-file", s.path)
	return s
}

// writePrivateFile replaces a file in one step.
func writePrivateFile(t *testing.T, path, line string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(line+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// printedBy returns the standard output of a command that needs no cluster.
func printedBy(t *testing.T, args ...string) string {
	t.Helper()
	out, err := run(".", rollcall, args...)
	if err != nil {
		t.Fatalf("rollcall %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// startSecured starts n nodes that require TLS and tokens.
func startSecured(t *testing.T, n int, s secretFile, args ...string) cluster {
	t.Helper()
	c := newCluster(t, n, n)
	c.useSecret(t, s)
	for _, p := range c {
		p.args, p.env = append(p.args, args...), []string{"ROLLCALL_SECRET_FILE=" + s.path}
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	return c
}

// useSecret lets the test's requests and commands come by https with the first admin token.
func (c cluster) useSecret(t *testing.T, s secretFile) {
	t.Helper()
	for _, p := range c {
		p.token = s.adminToken
		trustNode(t, p.http, s.caPEM, s.adminToken)
	}
}

func (c cluster) createToken(t *testing.T, args ...string) (created wire.CreatedToken) {
	t.Helper()
	c.awaitRules(t)
	out := c.must(t, append([]string{"token", "create", "-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(out), &created); err != nil {
		t.Fatalf("token create: %v: %s", err, out)
	}
	return created
}

// restartEach restarts one node after the other as this build. After each restart, every
// node must commit a write and see all others by gossip.
func (c cluster) restartEach(t *testing.T, s secretFile, mode string) {
	t.Helper()
	for _, p := range c {
		p.stop()
		p.binary, p.env = rollcall, []string{"ROLLCALL_SECRET_FILE=" + s.path, "ROLLCALL_SECRET_MODE=" + mode}
		p.start()
		c.awaitReady(t, 30*time.Second)
		for _, other := range c {
			if _, a := register(other.endpoint(), "probe", wire.Registration{}); !a.ok() {
				t.Fatalf("%s is in mode %s, and a write at %s gets %s", p.id, mode, other.id, a)
			}
			eventually(t, 30*time.Second, fmt.Sprintf("%s gossips with all after %s began mode %s", other.id, p.id, mode), func() bool {
				alive := 0
				for _, node := range other.view().Nodes {
					if node.Gossip == "alive" {
						alive++
					}
				}
				return alive == len(c)
			})
		}
	}
}

// download returns the body of the answer to a GET.
func download(t *testing.T, url string) string {
	t.Helper()
	res, err := web.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != 200 {
		t.Fatalf("GET %s: %s, %v: %s", url, res.Status, err, body)
	}
	return string(body)
}

// checkFails runs a client command with one more variable. It must fail, and say what
// matches the pattern.
func (c cluster) checkFails(t *testing.T, variable, pattern string, args ...string) {
	t.Helper()
	if out, code := outputOf(c.clientCommand(args...), variable); code == 0 || !regexp.MustCompile(pattern).MatchString(out) {
		t.Errorf("rollcall %s: exit code %d, want a failure with %q:\n%s", strings.Join(args, " "), code, pattern, out)
	}
}

// carried is a lease that the SDK keeps, on a session or without.
type carried struct {
	lease   *clientsdk.Lease
	epoch   uint64
	session bool
}

func carry(t *testing.T, config clientsdk.Config, id string) *carried {
	t.Helper()
	client, err := clientsdk.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })

	lease, err := client.Register(t.Context(), clientsdk.Registration{ID: id, Service: "carried", TTL: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	return &carried{lease: lease, epoch: lease.Epoch(), session: config.Session}
}

// check wants the lease of the beginning.
func (l *carried) check(t *testing.T) {
	t.Helper()
	if epoch, valid := l.lease.Fence(); !valid || epoch != l.epoch {
		t.Errorf("%s (session %v): epoch %d, valid %v, was %d: %v", l.lease.ID(), l.session, epoch, valid, l.epoch, l.lease.Err())
	}
}

// carryBothWays holds one lease by HTTP and one by a session. check waits until both have
// been renewed once more, with their first epochs.
func carryBothWays(t *testing.T, config clientsdk.Config) (check func()) {
	t.Helper()
	byHTTP := carry(t, config, "web-http")
	config.Session = true
	bySession := carry(t, config, "web-session")
	return func() {
		t.Helper()
		since := wire.Time(time.Now().UnixMilli())
		for _, held := range []*carried{byHTTP, bySession} {
			eventually(t, patience, held.lease.ID()+" is renewed", func() bool {
				var lease wire.Lease
				return get(config.Endpoints[0], wire.PathLeases+"/"+held.lease.ID(), &lease).ok() && lease.RenewedAt > since
			})
			held.check(t)
		}
	}
}

// TestReleasedClusterBecomesSecured takes a cluster that the last release has bootstrapped
// through permit, prefer and require, while clients keep their leases.
func TestReleasedClusterBecomesSecured(t *testing.T) {
	old := lastRelease(t)
	t.Parallel()
	s := newSecret(t)
	c := newCluster(t, 3, 3)
	for _, p := range c {
		p.binary = old.binary
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	plain := c.endpoints()
	oldClient := func(args ...string) (string, int) {
		cmd := cluster{}.clientCommand(args...)
		cmd.Path = old.binary
		return outputOf(cmd, "ROLLCALL_ADDR="+strings.Join(plain, ","))
	}
	f := launch(t, plain, 50, 10*time.Second, time.Second)

	c.restartEach(t, s, "permit")
	c.useSecret(t, s)
	token := c.createToken(t, "--role", "service", "--id", "web-*", "--service", "carried").Token
	checkSDK := carryBothWays(t, clientsdk.Config{Endpoints: c.endpoints(), Token: token})

	c.restartEach(t, s, "prefer")
	if out, code := oldClient("send", "box", "from an old client"); code != 0 {
		t.Errorf("a released client before require: exit code %d: %s", code, out)
	}
	f.checkAlive(t)
	if out, _ := c.command("doctor"); !regexp.MustCompile(`plain text|without a token`).MatchString(out) {
		t.Errorf("doctor does not name the clients that require would refuse:\n%s", out)
	}
	f.restartAt(c.endpoints())

	c.restartEach(t, s, "require")
	f.checkAlive(t)
	checkSDK()
	if out := c.must(t, "recv", "box"); !strings.Contains(out, "from an old client") {
		t.Errorf("the message is lost: %s", out)
	}
	if out, code := oldClient("alive"); code == 0 || !strings.Contains(out, "https") {
		t.Errorf("a released client in plain text is not told to use https: exit code %d: %s", code, out)
	}
	for _, p := range c {
		if a := send(t.Context(), "GET", p.endpoint()+wire.PathAlive, bearer(""), nil, nil); a.status != 401 {
			t.Errorf("%s, without a token: %s", p.id, a)
		}
	}
}

// TestSecretIsRotatedUnderClients adds a secret, lets it sign, and removes the old one. The
// clients of the SDK are never restarted: their token file gets the new pin.
func TestSecretIsRotatedUnderClients(t *testing.T) {
	t.Parallel()
	old, next := newSecret(t), newSecret(t)
	c := startSecured(t, 3, old)
	f := launch(t, c.endpoints(), 50, 10*time.Second, time.Second)
	token := c.createToken(t, "--role", "service", "--id", "web-*", "--service", "carried").Token
	tokenFile := filepath.Join(t.TempDir(), "token")
	writePrivateFile(t, tokenFile, token)
	checkSDK := carryBothWays(t, clientsdk.Config{Endpoints: c.endpoints(), TokenFile: tokenFile})

	c.restartEach(t, writeSecrets(t, old.text, next.text), "require")
	both := writeSecrets(t, next.text, old.text)
	c.restartEach(t, both, "require")
	c.must(t, "alive") // with the old pin, as the fleet has the old CA
	f.checkAlive(t)

	repin := cluster{}.clientCommand("token", "repin", "--secret-file", both.path)
	repin.Stdin = strings.NewReader(token)
	repinned, err := repin.Output()
	if err != nil {
		t.Fatalf("token repin: %v", err)
	}
	writePrivateFile(t, tokenFile, strings.TrimSpace(string(repinned)))
	c.useSecret(t, next)
	c.restartEach(t, next, "require")
	f.checkAlive(t)
	checkSDK()

	c.checkFails(t, "ROLLCALL_TOKEN="+token, "repin", "alive")
	for _, p := range c {
		if a := send(t.Context(), "GET", p.endpoint()+wire.PathAlive, bearer(old.adminToken), nil, nil); a.status != 401 {
			t.Errorf("%s, with the admin token of the old secret: %s", p.id, a)
		}
	}
}
