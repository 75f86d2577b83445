//go:build deploy && linux

package conformance_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// command prepares a rollcall command with the driver's environment, but without its proxy.
func (t *trial) command(args ...string) *exec.Cmd {
	cmd := localcluster.Command(rollcall, args...)
	cmd.Env = slices.Concat(cmd.Env, []string{"ROLLCALL_ADDR=" + t.cluster.Addrs()[0]}, t.env)
	return cmd
}

func (t *trial) writeFile(content string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	must(t.T, os.WriteFile(path, []byte(content+"\n"), 0o600))
	return path
}

// contend shows that the driver and rollcall lock mean the same lock, and that a wait of zero
// neither waits for a held lock nor misses a free one.
func (t *trial) contend() {
	t.Helper()
	cmd := t.command("lock", t.name, "--ttl", "10m", "--wait", timeout.String(), "--", "sh", "-c", "echo held; cat")
	input, err := cmd.StdinPipe()
	must(t.T, err)
	output, err := cmd.StdoutPipe()
	must(t.T, err)
	clustertest.StartProcess(t, "rollcall lock", cmd)
	if !bufio.NewScanner(output).Scan() {
		t.Fatal("rollcall lock did not get the lock")
	}
	t.start()
	if t.awaitEvent(0, "locked", "acquired").name != "locked" {
		t.Fatal("unsafe: the driver holds the lock beside rollcall lock")
	}
	input.Close()
	t.awaitEvent(0, "acquired")
	t.expectExit("done")
}

func (t *trial) contendSecurely(env ...string) {
	t.Helper()
	t.env = slices.Concat(env, []string{"ROLLCALL_ADDR=" + t.cluster.secured.Addrs()[0], "ROLLCALL_NS=shop"})
	t.contend()
}

func pinnedToken(t *trial) { t.contendSecurely("ROLLCALL_TOKEN=" + t.cluster.secured.AdminToken) }

func tokenFile(t *trial) {
	t.contendSecurely("ROLLCALL_TOKEN_FILE=" + t.writeFile(t.cluster.secured.AdminToken))
}

// caFile removes the pin from the token, so that only the file can verify the node.
func caFile(t *trial) {
	bare := strings.Join(strings.Split(t.cluster.secured.AdminToken, "_")[:3], "_")
	t.contendSecurely(fmt.Sprintf("ROLLCALL_TOKEN=%s_%08x", bare, crc32.ChecksumIEEE([]byte(bare))), "ROLLCALL_CACERT="+t.writeFile(t.cluster.secured.CA))
}

// addressList has spaces, no schemes, and a node that is down.
func addressList(t *trial) {
	t.env = []string{"ROLLCALL_ADDR=" + clustertest.Addr(t) + ", " + t.cluster.Addrs()[0]}
	t.contend()
}

// freeName has characters whose lengths differ between UTF-8, UTF-16 and code points, and is cut in its key.
func freeName(t *trial) {
	t.name = "orders/42 é 🔒%2F?" + t.name + strings.Repeat("注x", 40)
	t.contend()
}

// releasedNamespace shows that ROLLCALL_NS moves every client that reads the environment, and so not that of connect.
func releasedNamespace(t *trial) {
	t.env = []string{"ROLLCALL_NS=shop"}
	t.start()
	t.expectExit("done")
	page, err := admin.New(t.cluster.admin).Messages(t.Context(), t.name, admin.MessagesQuery{}, clientsdk.Linearizable)
	must(t.T, err)
	if inDefault := len(page.Messages) > 0; inDefault == t.client.alwaysReadsNamespace {
		t.Errorf("the message is in the default namespace: %t, want the opposite", inDefault)
	}
}

// slowResponses delays every response to an operation beyond the default timeout of a try.
func slowResponses(op string, limit time.Duration, outcome string) func(*trial) {
	return func(t *trial) {
		t.env = []string{fmt.Sprint("DRIVER_TIMEOUT_MS=", limit.Milliseconds())}
		t.onResponse = func(e exchange) bool {
			if e.op != op {
				return true
			}
			select {
			case <-time.After(transport.DefaultRequestTimeout + time.Second):
				return true
			case <-e.abandoned:
				return false
			}
		}
		t.start()
		t.expectExit(outcome)
		if outcome == "done" && t.countResponses(op) == 0 {
			t.Errorf("the fault was not injected: no %s succeeded", op)
		}
	}
}

// orderlyRestarts runs a service often enough for a crash loop. A real failure follows, whose
// incident shows that the cluster has evaluated the restarts.
func orderlyRestarts(t *trial) {
	t.env = []string{"ROLLCALL_NS=orderly-" + t.client.name}
	for range 4 {
		run := newTrial(t.T, t.client, t.role, t.cluster, t.ready)
		run.env = t.env
		run.start()
		run.expectExit("done")
	}
	if history := clustertest.Output(t, t.command("history", t.name)); strings.Count(history, "left") != 4 {
		t.Errorf("the service did not leave four times:\n%s", history)
	}
	_ = t.command("run", "--id", "canary", "--service", "canary", "--", "false").Run() // it fails on purpose
	var list wire.Incidents
	t.await("the canary has an incident", func() bool {
		must(t.T, json.Unmarshal([]byte(clustertest.Output(t, t.command("incidents", "--all", "-o", "json"))), &list))
		return slices.ContainsFunc(list.Incidents, func(i wire.Incident) bool { return i.Service == "canary" })
	})
	if len(list.Incidents) != 1 {
		t.Errorf("the incidents are %+v, want only the canary's", list.Incidents)
	}
}
