package grpcresolver

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/tools/localcluster"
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

// testCluster is three rollcall processes.
type testCluster struct {
	*localcluster.Cluster
	t      *testing.T
	config clientsdk.Config // with the admin token if the cluster is secured
}

func startCluster(t *testing.T, binary string, secured bool) *testCluster {
	c := &testCluster{t: t}
	cfg := localcluster.Config{Binary: binary, Dir: t.TempDir(), Size: 3}
	if secured {
		secret := filepath.Join(cfg.Dir, "secret")
		must(t, localcluster.Command(binary, "secret", "new", "--out", secret).Run())
		token, err := localcluster.Command(binary, "secret", "show", "admin-token", "--secret-file", secret).Output()
		must(t, err)
		c.config.Token, cfg.Args = strings.TrimSpace(string(token)), []string{"--secret-file", secret}
	}
	var err error
	c.Cluster, err = localcluster.New(cfg)
	must(t, err)
	t.Cleanup(func() {
		if c.Close(); t.Failed() {
			t.Log(c.Logs())
		}
	})
	for _, n := range c.Nodes {
		c.config.Endpoints = append(c.config.Endpoints, n.HTTP)
	}
	must(t, c.Start())
	return c
}

// awaitLeader returns the leader.
func (c *testCluster) awaitLeader(client *clientsdk.Client) (leader *localcluster.Node) {
	awaitSuccess(c.t, func() error {
		var origin clientsdk.Origin
		if _, err := client.Services(c.t.Context(), clientsdk.Linearizable, clientsdk.From(&origin)); err != nil {
			return err
		}
		for _, leader = range c.Nodes {
			if leader.ID == origin.Leader {
				return nil
			}
		}
		return fmt.Errorf("unknown leader %q", origin.Leader)
	})
	return leader
}
