//go:build deploy && linux

package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/localcluster"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// securedCluster is three nodes with TLS. The last one is a follower.
type securedCluster struct {
	*clustertest.Cluster
	admin    *clientsdk.Client // does not use the follower
	follower *localcluster.Node
	mapping  *localcluster.Process // the other nodes reach the follower's Raft port through it
}

func startSecuredCluster(t *testing.T) *securedCluster {
	t.Helper()
	c := &securedCluster{Cluster: clustertest.New(t, localcluster.Config{Binary: rollcall, Size: nodes}).Secure()}
	c.follower = c.Nodes[nodes-1]

	advertised := c.follower.Raft
	c.follower.Raft = strings.Replace(advertised, "127.0.0.1", "127.0.0.2", 1)
	c.follower.Args = append(c.follower.Args, "--advertise", "127.0.0.1")
	c.mapping = startHAProxy(t, advertised, "server raft "+c.follower.Raft)
	c.Start()

	c.admin = c.newClient(t, c.Addrs()[:nodes-1]...)
	for _, n := range c.Nodes {
		client := c.newClient(t, n.HTTP)
		clustertest.Await(t, timeout, func(ctx context.Context) error {
			_, _, err := client.Do(ctx, http.MethodGet, "/readyz", nil, nil, nil)
			return err
		}, c.Processes()...)
	}
	clustertest.Await(t, timeout, func(ctx context.Context) error { return c.admin.TransferTo(ctx, c.Nodes[0].ID) })
	return c
}

func (c *securedCluster) newClient(t *testing.T, endpoints ...string) *clientsdk.Client {
	t.Helper()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: endpoints, Token: c.AdminToken})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// startHAProxy passes the TCP connections of an address on, as further lines of its configuration say.
func startHAProxy(t *testing.T, addr string, lines ...string) *localcluster.Process {
	t.Helper()
	testenv.NeedPrograms(t, "haproxy")
	head := []string{"listen tcp", "mode tcp", "timeout connect 2s", "timeout client 5m", "timeout server 5m", "bind " + addr}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	must(t, os.WriteFile(file, []byte(strings.Join(slices.Concat(head, lines), "\n")+"\n"), 0o600))
	return clustertest.StartProcess(t, "haproxy", exec.Command("haproxy", "-db", "-f", file))
}

// leases returns the live leases by epoch.
func (c *securedCluster) leases(ctx context.Context) (map[uint64]wire.Lease, error) {
	leases := make(map[uint64]wire.Lease)
	for l, err := range c.admin.AliveAll(ctx, clientsdk.Query{}, clientsdk.Linearizable) {
		if err != nil {
			return nil, err
		}
		leases[l.Epoch] = l
	}
	return leases, nil
}

func (c *securedCluster) awaitLeases(t *testing.T, count int) (leases map[uint64]wire.Lease) {
	t.Helper()
	clustertest.Await(t, timeout, func(ctx context.Context) (err error) {
		if leases, err = c.leases(ctx); err == nil && len(leases) != count {
			return fmt.Errorf("%d leases are alive, want %d", len(leases), count)
		}
		return err
	})
	return leases
}

// expectRenewals waits until each lease was renewed after a time, and fails if one ends first.
func (c *securedCluster) expectRenewals(t *testing.T, leases map[uint64]wire.Lease, after time.Time) {
	t.Helper()
	clustertest.Await(t, timeout, func(ctx context.Context) error {
		alive, err := c.leases(ctx)
		if err != nil {
			return err
		}

		for epoch, l := range leases {
			if current, ok := alive[epoch]; !ok {
				t.Fatalf("the lease %s has ended", l.ID)
			} else if !current.RenewedAt.Time().After(after) {
				err = errors.New(l.ID + " is not renewed")
			}
		}
		return err
	})
}

// startHolders starts a holder of each client and an agent, and returns their leases.
func (c *securedCluster) startHolders(t *testing.T, clients []client, addr string) map[uint64]wire.Lease {
	t.Helper()
	env := []string{"ROLLCALL_ADDR=" + addr, "ROLLCALL_TOKEN=" + c.AdminToken, "DRIVER_FROM_ENV=1"}
	for i, client := range clients {
		cmd := localcluster.Command(client.command[0], slices.Concat(client.command[1:], []string{"lease", fmt.Sprint(client.name, i)})...)
		cmd.Env = append(cmd.Env, env...)
		input, err := cmd.StdinPipe()
		must(t, err)
		t.Cleanup(func() { input.Close() })
		clustertest.StartProcess(t, client.name, cmd)
	}

	agent, err := c.NewAgent("machine", "--ttl", ttl.String())
	must(t, err)
	agent.Endpoints = []string{addr}
	cmd := agent.Command()
	cmd.Env = append(cmd.Env, env...)
	must(t, agent.Process.Start(cmd))

	return c.awaitLeases(t, len(clients)+1)
}

// TestHoldersBehindOneAddress connects all clients to one follower through a TCP load balancer. The
// follower fails, and the balancer removes it but leaves its connections open.
func TestHoldersBehindOneAddress(t *testing.T) {
	clients := findClients(t)
	for name, fail := range map[string]func(*testing.T, *securedCluster){
		"cut-off": func(_ *testing.T, c *securedCluster) { c.mapping.Kill() },
		"slow-disk": func(t *testing.T, c *securedCluster) {
			testenv.NeedPrograms(t, "strace")
			clustertest.StartProcess(t, "strace", exec.Command("strace", "-f", "-o", os.DevNull, "-p", strconv.Itoa(c.follower.PID()),
				"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter=4s"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "slow-disk" && !testenv.Full() {
				t.Skip("needs FULL=1")
			}
			c, addr := startSecuredCluster(t), clustertest.Addr(t)
			balancer := startHAProxy(t, addr,
				"option httpchk",
				"http-check send meth GET uri /readyz ver HTTP/1.1 hdr host localhost",
				"default-server check check-ssl verify none inter 1s fall 2",
				"server n1 "+c.Nodes[0].HTTP+" backup",
				"server n2 "+c.Nodes[1].HTTP+" backup",
				"server n3 "+c.follower.HTTP)
			leases := c.startHolders(t, clients, addr)

			fail(t, c)
			testenv.Poller{Interval: interval}.Eventually(t, timeout, "the balancer removes the follower", func() bool {
				return strings.Contains(balancer.LogTail(), "tcp/n3 is DOWN")
			})
			c.expectRenewals(t, leases, time.Now().Add(testenv.Length(0, 3*ttl)))
		})
	}
}
