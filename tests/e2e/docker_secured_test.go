//go:build e2e_docker

package e2e_test

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// TestSecuredContainers uses the line that `make up-secured` prints, and nothing else.
func TestSecuredContainers(t *testing.T) {
	c := newCompose(t)
	upSecured := func() string {
		out := c.make("up-secured", "--old-file=image", "--no-print-directory")
		return out[strings.LastIndex(out, "\n")+1:]
	}
	line := upSecured()
	command := func(args string) string { return c.run("sh", "-c", line+`; "$0" `+args, rollcall) }
	command("register web-1 --ttl 10m")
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
	c.make("down")
	if left := c.run("docker", "volume", "ls", "--quiet", "--filter", "name="+c.project); left != "" {
		t.Errorf("make down leaves volumes: %s", left)
	}
}
