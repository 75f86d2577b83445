package grpcresolver

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// awaitSuccess repeats try until it returns nil.
func awaitSuccess(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatalf("waited a minute: %v", err)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func buildRollcall(t *testing.T) string {
	binary := filepath.Join(t.TempDir(), "rollcall")
	if out, err := exec.Command("go", "build", "-C", "..", "-o", binary, "./cmd/rollcall").CombinedOutput(); err != nil {
		t.Fatalf("build rollcall: %v\n%s", err, out)
	}
	return binary
}

// freeAddresses returns loopback addresses below the ports that outgoing connections get.
func freeAddresses(n int) (addresses []string) {
	for len(addresses) < n {
		address := fmt.Sprintf("127.0.0.1:%d", 12000+rand.N(8000))
		if l, err := net.Listen("tcp", address); err == nil {
			defer l.Close() // not before the end, so that no port comes twice
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// testCluster is three rollcall processes.
type testCluster struct {
	t      *testing.T
	binary string
	config clientsdk.Config // with the admin token if the cluster is secured
	args   [3][]string
	kill   [3]func()
}

func startCluster(t *testing.T, binary string, secured bool) *testCluster {
	c := &testCluster{t: t, binary: binary}
	dir, addresses := t.TempDir(), freeAddresses(9)
	c.config.Endpoints = addresses[:3]
	shared := []string{"server", "--bootstrap-expect", "3", "--join", strings.Join(addresses[6:], ",")}
	if secured {
		secret := filepath.Join(dir, "secret")
		c.runCommand("secret", "new", "--out", secret)
		c.config.Token = c.runCommand("secret", "show", "admin-token", "--secret-file", secret)
		shared = append(shared, "--secret-file", secret)
	}
	for i := range c.args {
		id := fmt.Sprint("n", i)
		c.args[i] = slices.Concat(shared, []string{
			"--node-id", id, "--data-dir", filepath.Join(dir, id),
			"--http-addr", addresses[i], "--raft-addr", addresses[3+i], "--gossip-addr", addresses[6+i],
		})
		c.startNode(i)
	}
	return c
}

func (c *testCluster) newCommand(args ...string) *exec.Cmd {
	cmd := exec.Command(c.binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ROLLCALL_") })
	return cmd
}

func (c *testCluster) runCommand(args ...string) string {
	out, err := c.newCommand(args...).Output()
	must(c.t, err)
	return strings.TrimSpace(string(out))
}

func (c *testCluster) startNode(i int) {
	var log bytes.Buffer
	cmd := c.newCommand(c.args[i]...)
	cmd.Stderr = &log
	must(c.t, cmd.Start())
	kill := sync.OnceFunc(func() {
		cmd.Process.Kill()
		_ = cmd.Wait() // it reports the kill
	})
	c.kill[i] = kill
	c.t.Cleanup(func() {
		if kill(); c.t.Failed() {
			c.t.Logf("log of n%d:\n%s", i, &log)
		}
	})
}

// awaitLeader returns the index of the leader.
func (c *testCluster) awaitLeader(client *clientsdk.Client) (leader int) {
	awaitSuccess(c.t, func() error {
		var origin clientsdk.Origin
		if _, err := client.Services(c.t.Context(), clientsdk.Linearizable, clientsdk.From(&origin)); err != nil {
			return err
		}
		_, err := fmt.Sscanf(origin.Leader, "n%d", &leader)
		return err
	})
	return leader
}
