//go:build e2e && linux

// Some cells of the matrix of TestConditions in internal/node, with real processes and default settings.

package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// recoverWithin is how soon after the loss of a leader another one must serve, in any conditions.
const recoverWithin = 15 * time.Second

func TestConditionsAcrossRegions(t *testing.T) {
	testenv.Timing(t)
	t.Parallel()
	inLab(t, 3, func(hosts []*lab.Host) {
		c := newCluster(t, 3, 3)
		for i, h := range hosts {
			if _, err := h.DelayPackets(lab.Delay{Base: 80 * time.Millisecond}, hosts...); err != nil {
				t.Fatal(err)
			}
			p := c[i]
			p.child.Launch, p.http, p.raft, p.goss = h.Launch, h.Addr+":7700", h.Addr+":7701", h.Addr+":7702"
			p.args = []string{"--bootstrap-expect", "3", "--join", hosts[0].Addr + ":7702"}
			p.insecure = true
		}
		r := startTrial(t, c)
		r.checkRecovery((*process).kill)
		r.finish()
	})
}

func TestConditionsOnSlowDisks(t *testing.T) {
	testenv.Timing(t)
	t.Parallel()
	needs(t, "strace")
	c := newCluster(t, 3, 3)
	for _, p := range c {
		tamperFromStart(p, "delay_enter=100000")
	}
	r := startTrial(t, c)
	r.checkRecovery((*process).kill)
	r.checkRecovery(func(*process) {
		for _, p := range c {
			p.kill()
		}
		for _, p := range c {
			p.start()
		}
	})
	r.finish()
}

func TestConditionsUnderACPUQuota(t *testing.T) {
	testenv.Timing(t)
	t.Parallel()
	c := newCluster(t, 3, 3)
	r := startTrial(t, c)
	term := c.leader(t).view().Term
	stops := make(map[*process]func())
	for _, p := range c {
		stops[p] = stutter(t, p, 200*time.Millisecond)
	}
	pass(t.Context(), wire.DefaultTTL)
	if now := c.leader(t).view().Term; now != term {
		t.Errorf("pauses caused an election: the term went from %d to %d", term, now)
	}

	var silenced *process
	r.checkRecovery(func(p *process) {
		if silenced != nil { // by the previous attempt
			stops[silenced] = stutter(t, silenced, 200*time.Millisecond)
		}
		stops[p]()
		silence(p)
		silenced = p
	})
	r.finish()
}

func TestConditionsLetHoldersKeepTheirLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 3)
	r := startTrial(t, c)
	var holders []*localcluster.Process
	for i := range 6 { // each picks a node at random, so some use the leader
		holders = append(holders, holdLock(t, c, fmt.Sprint("job-", i)))
	}
	for _, lose := range []func(*process){silence, (*process).kill} {
		c.awaitReady(t, 30*time.Second)
		outlasted := time.Now().Add(wire.DefaultTTL)
		lost, took := r.loseLeader(lose)
		if took > recoverWithin { // longer than the locks' TTL, so this is no tighter than their survival
			t.Errorf("the recovery took %v, want at most %v", took, recoverWithin)
		}
		pass(t.Context(), time.Until(outlasted))
		for _, h := range holders {
			if err := h.ExitError(); err != nil {
				t.Fatal(err)
			}
		}
		lost.start()
	}
	r.finish()
}

// trial is a cluster whose clients renew leases with the default TTL, and keep registering others.
type trial struct {
	t           *testing.T
	cluster     cluster
	fleet       *fleet
	stopWriting func()
	acked       []string // ids of the acknowledged registrations; the writer's until stopWriting
}

func startTrial(t *testing.T, c cluster) *trial {
	t.Helper()
	for _, p := range c {
		p.start()
	}
	c.awaitReady(t, time.Minute)
	checkOneCluster(t, c, len(c))
	endpoints := c.endpoints()
	r := &trial{t: t, cluster: c, fleet: launch(t, endpoints, 30, wire.DefaultTTL, wire.DefaultTTL/3)}
	r.stopWriting = inBackground(t, func(ctx context.Context) {
		for i := 0; ctx.Err() == nil && len(r.acked) < 1_000; i++ { // as many as one page lists
			id := fmt.Sprint("kept-", i)
			if _, a := registerOnce(endpoints[i%len(c)], id, nil, wire.Registration{TTLMS: 600_000}, 2*time.Second); a.ok() {
				r.acked = append(r.acked, id)
			}
			pass(ctx, 50*time.Millisecond)
		}
	})
	r.fleet.checkAlive(t)
	return r
}

// checkRecovery checks that the cluster recovers from the loss of its leader in time.
func (r *trial) checkRecovery(lose func(*process)) {
	r.t.Helper()
	var lost *process
	testenv.BestOfThree(r.t, func() error {
		if lost != nil && !lost.running() { // another loss would leave no quorum
			lost.start()
			r.cluster.awaitReady(r.t, time.Minute)
		}
		var took time.Duration
		lost, took = r.loseLeader(lose)
		return within(recoverWithin, took, "the recovery")
	})
}

// loseLeader does something to the leader, and waits until the leader of a later term has
// committed a write and renewed every lease. It returns the old leader and the time until that write.
func (r *trial) loseLeader(lose func(*process)) (*process, time.Duration) {
	r.t.Helper()
	old := r.cluster.leader(r.t)
	term := old.view().Term
	lose(old)
	others, try := r.cluster.others(old), 0
	took := eventually(r.t, time.Minute, "a new leader serves", func() bool {
		try++
		p := others[try%len(others)]
		_, a := registerOnce(p.endpoint(), "first", nil, wire.Registration{TTLMS: 600_000}, 2*time.Second)
		return a.ok() && p.view().Term > term
	})
	r.t.Logf("a leader serves %v after the loss of %s", took, old.id)
	r.fleet.checkAlive(r.t)
	return old, took
}

// finish checks that every running node has all acknowledged registrations.
func (r *trial) finish() {
	r.t.Helper()
	r.stopWriting()
	if len(r.acked) == 0 {
		r.t.Error("no registration was acknowledged")
	}
	for _, p := range r.cluster {
		if !p.running() {
			continue
		}
		var page wire.AlivePage
		if a := insist("GET", p.endpoint(), wire.PathAlive+"?prefix=kept-&limit=1000&consistency=linearizable", nil, &page); !a.ok() {
			r.t.Fatalf("list the leases on %s: %s", p.id, a)
		}
		for _, id := range r.acked {
			if !slices.ContainsFunc(page.Alive, func(l wire.Lease) bool { return l.ID == id }) {
				r.t.Errorf("%s was acknowledged, but is missing on %s", id, p.id)
			}
		}
	}
}

// inBackground runs a function until stop is called or the test ends.
func inBackground(t *testing.T, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

func silence(p *process) { p.signal(syscall.SIGSTOP) }

// stutter pauses a node for a while and lets it run for as long, in turns, until stop.
func stutter(t *testing.T, p *process, pause time.Duration) (stop func()) {
	return inBackground(t, func(ctx context.Context) {
		for pass(ctx, rand.N(2*pause)); ctx.Err() == nil; pass(ctx, pause) {
			p.child.Signal(syscall.SIGSTOP)
			pass(ctx, pause)
			p.child.Signal(syscall.SIGCONT)
		}
	})
}

// holdLock returns a `rollcall lock` whose command runs. It exits only if it loses the lock.
func holdLock(t *testing.T, c cluster, name string) *localcluster.Process {
	t.Helper()
	dir := t.TempDir()
	holder, started := &localcluster.Process{Name: "the holder of " + name, LogFile: filepath.Join(dir, "log")}, filepath.Join(dir, "started")
	if err := holder.Start(c.clientCommand("lock", name, "--", "sh", "-c", `touch "$0"; exec sleep 600`, started)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { holder.Stop(5 * time.Second) })
	eventually(t, 20*time.Second, holder.Name+" runs its command", func() bool {
		_, err := os.Stat(started)
		return err == nil
	})
	return holder
}

// inLab calls run on a network of its own. A lab takes a whole process, so a child process
// repeats the test.
func inLab(t *testing.T, hosts int, run func([]*lab.Host)) {
	t.Helper()
	needs(t, "ip", "iptables")
	if os.Getenv(binaryVariable) == "" {
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.timeout=5m", "-test.run=^"+t.Name()+"$")
		if out, code := outputOf(cmd, append(os.Environ(), binaryVariable+"="+rollcall)...); code != 0 {
			t.Errorf("in the lab:\n%s", out)
		} else {
			t.Logf("in the lab:\n%s", out)
		}
		return
	}
	code, err := lab.RunIsolated(func(_ context.Context, dir string) int {
		l, err := lab.Open(hosts, dir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(l.Close)
		run(l.Hosts)
		return 0
	})
	if code != 0 || err != nil {
		t.Errorf("the lab ended with exit code %d: %v", code, err)
	}
}
