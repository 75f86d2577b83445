//go:build e2e

package e2e_test

import (
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// TestScheduledBackupRestoresIntoANewCluster loses all nodes. Their successors have the same
// names and the same backup directory.
func TestScheduledBackupRestoresIntoANewCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func() (c cluster, files func() []string) {
		c = newCluster(t, 3, 3)
		for _, p := range c {
			p.args = append(p.args, "--backup-dir", dir, "--backup-interval", "1s", "--backup-keep", "2")
			p.start()
		}
		c.awaitReady(t, patience)
		pattern := filepath.Join(dir, "rollcall-"+c[0].view().ClusterID+"-n1-*.backup")
		return c, func() []string {
			names, _ := filepath.Glob(pattern)
			return names
		}
	}
	awaitRotation := func(files func() []string) { // then both files were begun after the call
		eventually(t, patience, "n1 has a backup", func() bool { return len(files()) > 0 })
		before := files()
		eventually(t, patience, "n1 has replaced its backups", func() bool {
			now := files()
			return len(now) == 2 && now[0] > before[len(before)-1]
		})
	}

	lost, lostFiles := start()
	grant, a := register(lost[0].endpoint(), "web-1", wire.Registration{Service: "web", TTLMS: 3_600_000})
	if !a.ok() {
		t.Fatal(a)
	}
	lost.must(t, "send", "box", "before the disaster")
	awaitRotation(lostFiles)
	if out, _ := lost.command("doctor"); !strings.Contains(out, "the newest backup of n1") {
		t.Errorf("doctor says:\n%s", out)
	}
	for _, p := range lost {
		p.kill()
	}
	saved := lostFiles()

	c, files := start()
	awaitRotation(files)
	if got := lostFiles(); !slices.Equal(got, saved) {
		t.Fatalf("the lost cluster's backups were %v, and are %v", saved, got)
	}
	c.must(t, "cluster", "restore", "--yes", saved[len(saved)-1])
	if _, a := renew(c[1].endpoint(), "web-1", grant.Epoch, 1); !a.ok() {
		t.Errorf("the lease of the backup: %v", a)
	}
	if out := c.must(t, "recv", "box"); !strings.Contains(out, "before the disaster") {
		t.Errorf("the mailbox has: %s", out)
	}
	awaitRotation(files)
	c[0].stop()
}

func TestRestoreSaysThatItRevokedItsOwnToken(t *testing.T) {
	t.Parallel()
	secret, file := newSecret(t), filepath.Join(t.TempDir(), "backup")
	lost := startSecured(t, 1, secret)
	lost.awaitRules(t)
	lost[0].token = lost.createToken(t, "--role", "admin").Token
	lost.must(t, "token", "revoke", "first")
	lost.must(t, "cluster", "backup", file)

	c := startSecured(t, 1, secret)
	c.awaitRules(t)
	if out := c.must(t, "cluster", "restore", "--yes", file); !strings.Contains(out, "The token of this command is revoked now") {
		t.Errorf("restore says:\n%s", out)
	}

	c[0].token = lost[0].token
	if out := c.must(t, "cluster", "restore", "--yes", "--force", file); strings.Contains(out, "revoked now") {
		t.Errorf("with a valid token, restore says:\n%s", out)
	}
}

func TestBundleHasNoSecretsOrNames(t *testing.T) {
	t.Parallel()
	s, debugAddr := newSecret(t), clustertest.Addr(t)
	c := newCluster(t, 3, 3)
	c.useSecret(t, s)
	c[0].args = append(c[0].args, "--debug-addr", debugAddr)
	for _, p := range c {
		p.args = append(p.args, "--secret-file", s.path, "--allowed-hosts", "https://me:planted@a.example,"+s.adminToken, "--protection", "service=planted-room,threshold=0.5")
		p.start()
	}
	c.awaitReady(t, patience)
	weak := c.createToken(t, "--role", "reader", "--ns", "*", "--name", "planted-token", "--expires", "1h")
	key := "MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE="
	keyFile := filepath.Join(t.TempDir(), "ticket.pub")
	writePrivateFile(t, keyFile, "-----BEGIN PUBLIC KEY-----\n"+key+"\n-----END PUBLIC KEY-----\n")
	c.must(t, "ticket-key", "add", keyFile, "--ns", "planted-ns")
	lease := wire.Registration{Service: "planted-room", Owner: "planted-owner", Tags: []string{"planted"}, Meta: map[string]string{"k": "planted"}, TTLMS: 3_600_000}
	if _, a := register(c[0].endpoint(), "planted-id", lease); !a.ok() {
		t.Fatal(a)
	}
	c.must(t, "send", "planted-box", "planted-body")
	c.must(t, "lock", "planted-lock", "--", "true")
	l := &leakSearch{t: t, marks: map[string]string{
		"planted": "a name, meta or a message", base64.StdEncoding.EncodeToString([]byte("planted-body")): "a message", key[16:32]: "the ticket key",
	}}
	l.mark("the secret", strings.Split(s.text, "_")[1])
	l.mark("the admin token", strings.Split(s.adminToken, "_")[2])
	l.mark("the weak token", strings.Split(weak.Token, "_")[2])

	checkBundle := func(name, token string, wantCode int, want ...string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "bundle.tar.gz")
		out, code := outputOf(c.clientCommand("doctor", "--bundle", file, "--debug-addr", debugAddr), "ROLLCALL_TOKEN="+token)
		if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 || wantCode >= 0 && code != wantCode {
			t.Fatalf("%s: exit code %d, file %v, %v:\n%s", name, code, info, err, out)
		}
		dir := t.TempDir()
		if out, err := exec.Command("tar", "-xzf", file, "-C", dir).CombinedOutput(); err != nil {
			t.Fatalf("tar: %v: %s", err, out)
		}
		if out, err := exec.Command("find", dir, "-name", "heap.pprof", "-exec", "gunzip", "-S", ".pprof", "{}", "+").CombinedOutput(); err != nil {
			t.Fatalf("gunzip: %v: %s", err, out)
		}
		all := readFiles(t, dir)
		for _, text := range want {
			l.search(name, all, text)
		}
	}
	const anyCode = -1 // a busy machine can fail a check
	checkBundle("a healthy cluster", s.adminToken, anyCode, "nodes/n3/settings.json", `"secret-file"`, "rollcall_leases 1", "goroutine profile", "inuse_space", `"missing": []`)
	checkBundle("a weak token", weak.Token, anyCode, "rollcall_leases 1", "role operator or admin")
	c[1].kill()
	c[2].kill()
	eventually(t, patience, "n1 knows no leader", func() bool { return c[0].view().Leader == "" && !c[0].ready() })
	checkBundle("no quorum", s.adminToken, 4, `"secret-file"`, "rollcall_leases 1", "connection refused")
	c[0].kill()
	checkBundle("no nodes", s.adminToken, 1, "does not respond", "connection refused")
}
