//go:build e2e

package e2e_test

import (
	"bufio"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// unresolvable is a name that Go's resolver refuses without asking a server (RFC 7686).
const unresolvable = "n1.onion"

func TestProbesRespondWhileTheNodeWaitsForItsName(t *testing.T) {
	t.Parallel()
	for name, secured := range map[string]bool{"plain": false, "secured": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, 1)
			p := c[0]
			if secured {
				s := newSecret(t)
				c.useSecret(t, s)
				p.args = append(p.args, "--secret-file", s.path)
			}
			p.args = append(p.args, "--advertise", unresolvable)
			p.start()
			eventually(t, patience, "the node is healthy", func() bool {
				_, code := c.command("healthcheck", "--live")
				return code == 0
			})
			for _, command := range []string{"healthcheck", "doctor", "services"} {
				if out, code := c.command(command); code == 0 || !strings.Contains(out, "waits for its --advertise name") {
					t.Errorf("%s exits with %d: %s", command, code, out)
				}
			}
			p.stop()
		})
	}
}

// TestNodeTakesOverItsPortAfterASlowStart delays the start by an audit log that nobody reads.
func TestNodeTakesOverItsPortAfterASlowStart(t *testing.T) {
	t.Parallel()
	c, pipe := newCluster(t, 1, 1), filepath.Join(t.TempDir(), "audit")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	p := c[0]
	p.args = append(p.args, "--audit-log", pipe)
	p.start()
	eventually(t, patience, "the node says that it loads", func() bool {
		return strings.Contains(get(p.endpoint(), "/readyz", nil).problem.Detail, "loading its data")
	})
	c.awaitReady(t, patience)
	if out, code := c.command("doctor"); code != 1 || !regexp.MustCompile(`fail +tasks +n1 cannot write its audit log .* blocks\n +→ `).MatchString(out) {
		t.Errorf("doctor exits with %d:\n%s", code, out)
	}
	reader, err := os.OpenFile(pipe, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	eventually(t, patience, "doctor passes", func() bool {
		_, code := c.command("doctor")
		return code == 0
	})
	p.stop()
}

func TestAuditLogGoesToTheSocketOfSystemd(t *testing.T) {
	t.Parallel()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	stdout, journal := os.NewFile(uintptr(pair[0]), "stdout"), os.NewFile(uintptr(pair[1]), "journal")
	defer stdout.Close()
	defer journal.Close()
	c := newCluster(t, 1, 1)
	p := c[0]
	node := localcluster.Node{ID: p.id, Binary: rollcall, DataDir: p.dir, HTTP: p.http, Raft: p.raft, Gossip: p.goss, Args: append(p.args, "--audit-log", "/dev/stdout")}
	p.cmd = node.Command()
	p.cmd.Stdout = stdout
	if err := p.child.Start(p.cmd); err != nil {
		t.Fatal(err)
	}
	c.awaitReady(t, patience)
	register(p.endpoint(), "web-1", wire.Registration{TTLMS: 600_000})
	c.must(t, "evict", "web-1")
	_ = journal.SetReadDeadline(time.Now().Add(patience))
	if record, err := bufio.NewReader(journal).ReadString('\n'); !strings.Contains(record, `"action":"evict"`) {
		t.Errorf("the journal got %q: %v", record, err)
	}
}
