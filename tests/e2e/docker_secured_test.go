//go:build e2e_docker

package e2e_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestSecuredContainers uses the line that `make up-secured` prints, and nothing else.
// The line still works after compose.dns.yaml is added.
func TestSecuredContainers(t *testing.T) {
	testenv.NeedPrograms(t, "dig")
	c := newCompose(t)
	upSecured := func() string {
		out := c.make("up-secured", "--old-file=image", "--no-print-directory")
		return out[strings.LastIndex(out, "\n")+1:]
	}
	line := upSecured()
	command := func(args string) string { return c.run("sh", "-c", line+`; "$0" `+args, rollcall) }
	command("register web-1 --service web --address 10.0.0.1 --ttl 10m")
	for _, endpoint := range published {
		if a := get(endpoint, wire.PathAlive, nil); a.problem.Reason != wire.ReasonPlainText {
			t.Errorf("plain text at %s: %s", endpoint, a)
		}
		https := strings.Replace(endpoint, "http:", "https:", 1)
		if out := command("alive --consistency linearizable --addr " + https); !strings.Contains(out, "web-1") {
			t.Errorf("%s does not list web-1: %s", https, out)
		}
	}
	if upSecured() != line {
		t.Error("a second run prints another line")
	}

	c.addDNSToSecuredNodes()
	awaitDNS(t, "10.0.0.1")
	command("alive web --consistency linearizable") // the nodes still have their secret

	c.make("down")
	if left := c.run("docker", "volume", "ls", "--quiet", "--filter", "name="+c.project); left != "" {
		t.Errorf("make down leaves volumes: %s", left)
	}
}

// TestImageNeedsASecret tries the image without settings, and then starts it as containers.md says.
func TestImageNeedsASecret(t *testing.T) {
	c := newCompose(t)
	image := c.project + ":test"
	check := exec.Command("docker", "run", "--rm", image, "server", "--check-config")
	if out, err := check.CombinedOutput(); err == nil || !strings.Contains(string(out), "--insecure") {
		t.Errorf("without settings: got %v and %q, want a refusal that names --insecure", err, out)
	}

	steps := readConsole(t, c.root+"/docs/operating/containers.md", "The image")[0]
	ownNames := strings.NewReplacer("rollcall:local", image, "rollcall-", c.project+"-", "-p 7700", "-p 127.0.0.1:7700")
	for i := range steps {
		steps[i].command = ownNames.Replace(steps[i].command)
	}
	t.Cleanup(func() {
		c.run("docker", "rm", "--force", c.project+"-1")
		c.run("docker", "volume", "rm", c.project+"-data", c.project+"-secret")
	})
	paste(t, "", steps)

	token := c.run("sh", "-c", steps[len(steps)-1].command)
	eventually(t, patience, "the node admits its admin", func() bool {
		list := exec.Command(rollcall, "token", "list", "--addr", "127.0.0.1:7700")
		list.Env = []string{"ROLLCALL_TOKEN=" + token}
		return list.Run() == nil
	})
}

// addDNSToSecuredNodes runs the command at the top of compose.dns.yaml, with the Compose of make.
func (c *compose) addDNSToSecuredNodes() {
	c.t.Helper()
	secured := c.make("-s", "--no-print-directory", "print-SECURED")
	c.run("sh", "-c", secured+" -f deploy/compose.dns.yaml up -d n1 n2 n3")
}
