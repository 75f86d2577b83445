//go:build e2e && linux

package locks_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	root       = "../../"
	nodes      = 3
	contenders = 20
	timeout    = time.Minute // of everything that the test waits for
)

// kinds are dealt to the contenders in turn.
var kinds = []kind{graceful, stubborn, sdk, python, javascript, graceful, stubborn, sdk, asyncio, graceful}

// openLab returns the lab of all tests: a process can open only one.
var openLab = sync.OnceValues(func() (*lab.Lab, error) { return lab.Open(nodes+contenders, os.Getenv(labVariable)) })

// contest is a cluster, the contenders for one lock, and the file that they write.
type contest struct {
	t          *testing.T
	hosts      []*lab.Host // first those of the nodes
	cluster    *clustertest.Cluster
	client     *clientsdk.Client
	fence      *fence
	contenders map[string]*contender

	stop    context.CancelFunc // ends the contenders
	running sync.WaitGroup
}

// contender runs one program again and again.
type contender struct {
	*lab.Host
	process atomic.Pointer[process] // the latest
}

// process is one start of a contender.
type process struct {
	killed atomic.Bool // by the test
	done   chan struct{}
	code   int // valid when done is closed
}

func needLab(t *testing.T) {
	t.Helper()
	testenv.NeedRoot(t)
	testenv.NeedPrograms(t, "ip", "iptables", "python3", "node")
	if _, err := os.Stat(root + "clientsdk/js/node_modules/ws"); err != nil {
		testenv.Missing(t, "the package ws: make clientsdk/js/node_modules")
	}
}

func testBinary(t *testing.T) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return self
}

// startContest starts the cluster and the contenders. binary is the path of rollcall, and self
// that of the test binary.
func startContest(t *testing.T, binary, self string) *contest {
	t.Helper()
	l, err := openLab()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp(os.Getenv(labVariable), "") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	c := &contest{t: t, hosts: l.Hosts, fence: startFence(t, dir), contenders: make(map[string]*contender)}
	for i, h := range c.hosts {
		if i >= nodes {
			h.Name = fmt.Sprint(kinds[i%len(kinds)], "-", i)
		}
		h.LogFile = filepath.Join(dir, h.Name+".log")
	}
	c.cluster = clustertest.New(t, localcluster.Config{
		Binary: binary, Dir: dir, Size: nodes, Insecure: true,
		Place: func(i int, n *localcluster.Node) {
			h := c.hosts[i]
			n.Process, n.HTTP, n.Raft, n.Gossip = h.Process, h.Addr+":7700", h.Addr+":7701", h.Addr+":7702"
		},
	})
	ctx, stop := context.WithCancel(t.Context())
	c.stop = stop
	t.Cleanup(c.close)
	c.cluster.Start()
	c.awaitCluster()
	c.client, err = clientsdk.New(clientsdk.Config{Endpoints: c.cluster.Endpoints(), Logger: slog.New(slog.DiscardHandler)})
	c.must(err)
	t.Cleanup(func() { c.client.Close() })
	for i, h := range c.hosts[nodes:] {
		args := kinds[(nodes+i)%len(kinds)].arguments(binary, self, h.Name, c.fence.socket)
		// Each node is the first choice of a third of the contenders.
		endpoints := slices.Concat(c.cluster.Endpoints()[i%nodes:], c.cluster.Endpoints()[:i%nodes])
		one := &contender{Host: h}
		c.contenders[h.Name] = one
		c.running.Go(func() {
			for ctx.Err() == nil {
				if err := one.runOnce(ctx, args, endpoints); err != nil {
					t.Errorf("%s: %s: %v; its log ends:\n%s", c.fence.clock(now()), h.Name, err, h.LogTail())
					return
				}
			}
		})
	}
	return c
}

// runOnce runs the program until it exits, and sends it SIGTERM when ctx ends.
func (c *contender) runOnce(ctx context.Context, args, endpoints []string) error {
	cmd := localcluster.Command(args[0], args[1:]...)
	cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+strings.Join(endpoints, ","), "PYTHONPATH="+root+"clientsdk/python/src")
	p := &process{done: make(chan struct{})}
	defer close(p.done)
	c.process.Store(p)
	if err := c.Start(cmd); err != nil {
		return err
	}
	select {
	case <-c.Done():
	case <-ctx.Done():
		c.Signal(syscall.SIGTERM)
		select {
		case <-c.Done():
			return nil
		case <-time.After(timeout):
			return errors.New("it does not exit after SIGTERM")
		}
	}
	// Any holder may lose the lock while a node fails, but no waiter may give up.
	if p.code = cmd.ProcessState.ExitCode(); p.code != 0 && p.code != exitLost && !p.killed.Load() {
		return fmt.Errorf("unexpected %v", cmd.ProcessState)
	}
	return nil
}

// finish ends the contenders, and checks that they leave no process and no lease behind.
func (c *contest) finish() {
	c.stop()
	c.running.Wait()
	c.await("no process is left", func(context.Context) error {
		for _, one := range c.contenders {
			if pids := one.PIDs(); len(pids) > 0 {
				command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pids[0]))
				return fmt.Errorf("%s has the processes %v; the first is %q", one.Name, pids, command)
			}
		}
		return nil
	})
	c.await("no lease is left", func(ctx context.Context) error {
		locks, err := admin.New(c.client).Locks(ctx)
		if err == nil && len(locks) > 0 {
			err = fmt.Errorf("the cluster has %+v", locks)
		}
		return err
	})
}

// close kills what a failed test has left running.
func (c *contest) close() {
	c.stop()
	c.running.Wait()
	for _, h := range c.hosts {
		h.Kill()
		for _, pid := range h.PIDs() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

func (c *contest) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%s: %v", c.fence.clock(now()), err)
	}
}

// await repeats a probe until it succeeds. It fails the test after the timeout, or when a node exits.
func (c *contest) await(what string, probe func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	if err := localcluster.Poll(ctx, c.cluster.Processes(), probe); err != nil {
		c.showLock()
		c.must(fmt.Errorf("waiting until %s: %w", what, err))
	}
}

// showLock logs the lock as the cluster sees it.
func (c *contest) showLock() {
	ctx, cancel := context.WithTimeout(context.Background(), ttl)
	defer cancel()
	out, _ := exec.CommandContext(ctx, os.Getenv(binaryVariable), "locks", lockName, "--addr", strings.Join(c.cluster.Endpoints(), ",")).CombinedOutput()
	c.t.Logf("rollcall locks %s:\n%s", lockName, out)
}

// awaitFence waits for a condition on the fields of the fence and its turns.
func (c *contest) awaitFence(what string, condition func() bool) {
	c.t.Helper()
	c.await(what, func(context.Context) (err error) {
		c.fence.locked(func() {
			if !condition() {
				err = fmt.Errorf("the highest epoch is %d", c.fence.highest)
			}
		})
		return err
	})
}

func (c *contest) awaitCluster() {
	c.t.Helper()
	c.await("all nodes are ready", c.cluster.WaitReady)
}

// awaitHandover waits until two more turns have begun. The first may have been granted already.
func (c *contest) awaitHandover() {
	c.t.Helper()
	since := now()
	c.awaitFence("the lock is handed over", func() bool {
		turns := c.fence.turns
		return len(turns) >= 2 && turns[len(turns)-2].first > since
	})
}
