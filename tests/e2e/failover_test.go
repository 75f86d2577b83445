//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// firstCommit waits until any of the endpoints acknowledges a write.
func firstCommit(t *testing.T, endpoints []string) {
	t.Helper()
	timeFirstCommit(t, endpoints, 15*time.Second)
}

// timeFirstCommit returns how long after now any of the endpoints acknowledges a write.
func timeFirstCommit(t *testing.T, endpoints []string, timeout time.Duration) time.Duration {
	t.Helper()
	n := 0
	return eventually(t, timeout, "a commit", func() bool {
		n++
		a := ask("PUT", endpoints[n%len(endpoints)], wire.PathLeases+"/first", wire.Registration{TTLMS: 600_000}, nil, 400*time.Millisecond)
		return a.ok()
	})
}

// silent registers leases that nobody renews.
func silent(t *testing.T, endpoint string, n int, ttl time.Duration) map[string]span {
	t.Helper()
	granted := make(map[string]span)
	for i := range n {
		id, sent := fmt.Sprintf("silent-%d", i), time.Now()
		if _, a := register(endpoint, id, wire.Registration{Service: "silent", TTLMS: ttl.Milliseconds()}); !a.ok() {
			t.Fatalf("register: %s", a)
		}
		granted[id] = span{sent, time.Now()}
	}
	return granted
}

func TestRunOnOneNodeIsAliveOnAnother(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	run := exec.Command(rollcall, "run", "--service", "web", "--id", "web-1", "--addr", strings.Join(c.endpoints(), ","), "--", "sleep", "600")
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = run.Process.Signal(syscall.SIGTERM)
		_ = run.Wait()
		eventually(t, patience, "nobody is alive after its end", func() bool {
			_, code := c.command("alive", "web") // of whom one was killed
			return code == 3
		})
		var lease wire.Lease
		if a := insist("GET", c.leader(t).endpoint(), wire.PathLeases+"/web-1", nil, &lease); !a.ok() || lease.State == "expired" {
			t.Errorf("web-1 was not released: %s, state %s", a, lease.State)
		}
	}()
	eventually(t, patience, "web-1 is alive on n2", func() bool {
		out, code := c[1:2].command("alive", "web")
		return code == 0 && strings.Contains(out, "web-1")
	})
	c.leader(t).kill()
	throughout(t, 12*time.Second, "web-1 outlives the leader", func() bool {
		for _, p := range c {
			if p.running() {
				var lease wire.Lease
				return get(p.endpoint(), wire.PathLeases+"/web-1", &lease).ok() && lease.State == "alive"
			}
		}
		return false
	})
}

func TestKilledHolderTakesItsCommandAlong(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	run := exec.Command(rollcall, "run", "--service", "web", "--addr", c[0].endpoint(), "--",
		"sh", "-c", `echo $$; exec sleep 60`)
	out, err := run.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	var child int
	if _, err := fmt.Fscan(out, &child); err != nil {
		t.Fatal(err)
	}
	if err := run.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = run.Wait()
	eventually(t, patience, "the command ends with its holder", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", child))
		return err != nil || strings.Contains(string(stat), ") Z ") // nobody may be there to collect it
	})
}

func TestLeaderKilledUnderLeases(t *testing.T) {
	testenv.Timing(t)
	const ttl = 5 * time.Second
	c := startCluster(t, 3)
	f := launch(t, c.endpoints(), 1_000, ttl, 1500*time.Millisecond)
	f.checkAlive(t)
	for range 2 {
		testenv.BestOfThree(t, func() error { return checkFailover(t, c, ttl) })
		f.checkAlive(t)
	}
}

// checkFailover kills the leader, watches what must happen, and starts it again. It
// returns an error if the first commit or the expiry of silent leases comes too late.
func checkFailover(t *testing.T, c cluster, ttl time.Duration) error {
	t.Helper()
	leader := c.leader(t)
	others := c.others(leader)
	g, a := register(leader.endpoint(), "twice", wire.Registration{TTLMS: 600_000})
	if !a.ok() {
		t.Fatalf("register: %s", a)
	}
	if _, a := renew(leader.endpoint(), "twice", g.Epoch, 1); !a.ok() {
		t.Fatalf("heartbeat: %s", a)
	}
	fell := silent(t, leader.endpoint(), 20, ttl)
	for _, p := range others { // whom a node first hears of from the next leader, it gives a TTL from then
		eventually(t, patience, p.id+" knows of the silent", func() bool {
			var page wire.AlivePage
			return get(p.endpoint(), wire.PathAlive+"?service=silent", &page).ok() && page.Count == len(fell)
		})
	}
	killed := time.Now()
	leader.kill()
	defer func() {
		leader.start()
		c.awaitReady(t, patience)
	}()
	leaderless := timeFirstCommit(t, others.endpoints(), time.Minute)
	t.Logf("first commit %v after kill -9 of %s", leaderless, leader.id)
	if r, a := renew(others[0].endpoint(), "twice", g.Epoch, 1); !a.ok() || !r.Duplicate {
		t.Errorf("the same seq after the failover: %s, %+v", a, r)
	}
	return errors.Join(
		within(900*time.Millisecond, leaderless, "the first commit"), // without the early election it takes a second
		checkSilentEnd(t, others[0], fell, killed.Add(leaderless+ttl*3/4), ttl),
	)
}

// checkSilentEnd checks that no lease ends before its TTL. It returns an error if one ends
// over a second after both its TTL and the new leader's grace period. A stall that the
// leader reports extends that deadline by its length and half a TTL.
func checkSilentEnd(t *testing.T, p *process, granted map[string]span, grace time.Time, ttl time.Duration) (missed error) {
	t.Helper()
	for id, s := range granted {
		var lease wire.Lease
		eventually(t, 30*time.Second, id+" ends", func() bool {
			return get(p.endpoint(), wire.PathLeases+"/"+id, &lease).ok() && lease.Certificate != nil
		})
		if early := s.early(ttl, lease.Certificate); early > 0 {
			t.Errorf("%s ended %v early", id, early)
		}
		latest := s.acked.Add(ttl)
		if grace.After(latest) {
			latest = grace
		}
		if stall := lease.Certificate.JudgeStallMS; stall > 0 {
			latest = latest.Add(time.Duration(stall)*time.Millisecond + ttl/2)
		}
		if late := lease.Certificate.At.Time().Sub(latest); late > time.Second {
			missed = fmt.Errorf("%s ended %v late: %+v", id, late, lease.Certificate)
		}
	}
	return missed
}

func TestRollingRestartUnderLeases(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	f := launch(t, c.endpoints(), 300, 4*time.Second, time.Second)
	for _, p := range c {
		p.stop()
		firstCommit(t, c.others(p).endpoints())
		p.start()
		c.awaitReady(t, 20*time.Second)
	}
	f.checkAlive(t)
}

func TestFiveFreshNodesFoundOneCluster(t *testing.T) {
	t.Parallel()
	for round := range testenv.Length(1, 3) {
		c := newCluster(t, 5, 3)
		order := rand.Perm(5)
		t.Logf("round %d: in the order %v", round, order)
		for _, i := range order {
			c[i].start()
		}
		c.awaitReady(t, 30*time.Second)
		checkOneCluster(t, c, 5)
		for _, p := range c {
			p.kill()
		}
	}
}

func checkOneCluster(t *testing.T, c cluster, voters int) {
	t.Helper()
	eventually(t, 20*time.Second, fmt.Sprintf("one cluster of %d voters", voters), func() bool {
		ids := make(map[string]bool)
		for _, p := range c {
			var view wire.Cluster
			if !get(p.endpoint(), wire.PathCluster, &view).ok() {
				return false
			}
			ids[view.ClusterID] = true
			n := 0
			for _, node := range view.Nodes {
				if node.Role == "leader" || node.Role == "voter" {
					n++
				}
			}
			if n != voters {
				return false
			}
		}
		return len(ids) == 1
	})
}

func TestReplacedDiskJoinsAsANewServer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	f := launch(t, c.endpoints(), 100, 4*time.Second, time.Second)
	lost := c.others(c.leader(t))[0]
	lost.kill()
	if err := os.RemoveAll(lost.dir); err != nil {
		t.Fatal(err)
	}
	lost.start()
	c.awaitReady(t, 60*time.Second)
	f.checkAlive(t)
	checkOneCluster(t, c, 3)
}
