package loadgen

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// fakeNodes are nodes that serve one registry. After the leader is killed, they refuse
// writes for a while.
type fakeNodes struct {
	registry *fakeRegistry
	hosts    []*fakeHost
	servers  []*http.Server // nil: the node does not run
	serving  sync.WaitGroup
	failing  error // returned by every start
	neverUp  bool

	mu     sync.Mutex // guards what follows
	leader int
	since  time.Time // when the present leader began to lead, or will
}

const fakeElection = 100 * time.Millisecond

func newFakeNodes(t *testing.T, registry *fakeRegistry) *fakeNodes {
	t.Helper()
	f := &fakeNodes{registry: registry, servers: make([]*http.Server, 3)}
	for range f.servers {
		f.hosts = append(f.hosts, newFakeHost(t))
	}
	return f
}

func (f *fakeNodes) names() []string { return []string{"n1", "n2", "n3"} }

func (f *fakeNodes) start(i int) error {
	if f.failing != nil {
		return f.failing
	}
	l, err := f.hosts[i].Listen(f.hosts[i].addr)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: f}
	f.servers[i] = server
	f.serving.Go(func() { _ = server.Serve(l) })
	return nil
}

func (f *fakeNodes) kill(i int) {
	if f.servers[i] != nil {
		_ = f.servers[i].Close()
		f.servers[i] = nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if i == f.leader {
		f.leader, f.since = (i+1)%3, time.Now().Add(fakeElection)
	}
}

// fakeProcess is one of the fake nodes.
type fakeProcess struct {
	nodes *fakeNodes
	i     int
}

func (p fakeProcess) Start() error   { return p.nodes.start(p.i) }
func (p fakeProcess) Suspend() error { return errors.ErrUnsupported }
func (p fakeProcess) Kill()          { p.nodes.kill(p.i) }

// runOnFakes runs the scenario on fake nodes, and kills them afterwards.
func runOnFakes(ctx context.Context, t *testing.T, cfg FailoverConfig, f *fakeNodes) (*FailoverResult, error) {
	t.Helper()
	var processes []process
	cluster, err := localcluster.New(localcluster.Config{Dir: t.TempDir(), Size: 3, Get: getFromFake, Place: func(i int, n *localcluster.Node) {
		n.HTTP, processes = f.hosts[i].addr, append(processes, fakeProcess{f, i})
	}})
	if err == nil {
		err = os.WriteFile(cluster.Nodes[0].LogFile, []byte("what the nodes say"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.serving.Wait()
	for _, p := range processes {
		defer p.Kill()
	}
	return runFailover(ctx, cfg, cluster, processes)
}

// getFromFake sends the cluster's probes over the in-memory network.
func getFromFake(ctx context.Context, n *localcluster.Node, path string, out any) error {
	c := newConn(ctx, newTarget("http://"+n.HTTP), 0)
	defer c.close()
	if out != nil {
		return c.callJSON("GET", c.pathOf(path), nil, out)
	}
	_, err := c.call("GET", c.pathOf(path), "", nil)
	return err
}

func (f *fakeNodes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	leader, elected := f.leader, time.Now().After(f.since)
	f.mu.Unlock()
	switch {
	case r.URL.Path == "/readyz" && (!elected || f.neverUp):
		w.WriteHeader(503)
	case r.URL.Path == "/readyz":
		w.WriteHeader(200)
		_, _ = w.Write([]byte("ok"))
	case !elected:
		respond(w, 503, wire.NewProblem(wire.CodeNoLeader, ""))
	case r.URL.Path == wire.PathCluster:
		respond(w, 200, wire.Cluster{Leader: f.names()[leader]})
	default:
		f.registry.ServeHTTP(w, r)
	}
}

func failoverConfig() FailoverConfig {
	return withDefaults(FailoverConfig{
		Binary: "unused", Rounds: 2, Leases: 20, TTL: 2 * time.Second, Steady: 50 * time.Millisecond, WaitTimeout: 5 * time.Second,
	}, FailoverDefaults())
}

func TestFailoverMeasuresEachRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		phases := map[string]bool{}
		cfg := failoverConfig()
		cfg.Watch = func(p Progress) { phases[p.Phase] = true }
		got, err := runOnFakes(t.Context(), t, cfg, newFakeNodes(t, newFakeRegistry()))
		if err != nil || got.Failed() != nil {
			t.Fatal(err, got.Failed())
		}
		if len(got.Rounds) != 2 || got.Rounds[0].Killed != "n1" || got.Rounds[1].Killed != "n2" {
			t.Fatalf("rounds %+v", got.Rounds)
		}
		for _, r := range got.Rounds {
			if least := inMS(fakeElection) * .9; r.FirstCommit < least || r.Gap < least || r.Ready <= 0 || r.FirstCommit > r.Gap+50 {
				t.Errorf("round %+v", r)
			}
		}
		if got.FirstCommit.Median > got.FirstCommit.Worst || got.Gap.Worst != max(got.Rounds[0].Gap, got.Rounds[1].Gap) {
			t.Errorf("medians %+v, %+v", got.FirstCommit, got.Gap)
		}
		if got.Grants == 0 || got.Renewals == 0 || got.ErrorCodes["no_leader"] == 0 || got.RenewalsLost+got.GrantsLost+got.LeasesEnded != 0 {
			t.Errorf("result %+v", got)
		}
		if !phases[PhaseStart] || !phases[PhaseGrant] || !phases[PhaseRound] {
			t.Errorf("phases %v", phases)
		}
	})
}

func TestFailoverReportsLosses(t *testing.T) {
	for name, test := range map[string]struct {
		page func(n int, p *wire.AlivePage)
		want func(*FailoverResult) bool
	}{
		"a renewal": {func(_ int, p *wire.AlivePage) { p.Alive[0].Seq = 1 }, func(r *FailoverResult) bool { return r.RenewalsLost == 2 && r.LeasesEnded == 0 }},
		"a lease":   {func(_ int, p *wire.AlivePage) { p.Alive = p.Alive[1:] }, func(r *FailoverResult) bool { return r.RenewalsLost == 0 && r.LeasesEnded == 1 }},
		"an epoch":  {func(_ int, p *wire.AlivePage) { p.Alive[7].Epoch++ }, func(r *FailoverResult) bool { return r.LeasesEnded == 1 }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				registry := newFakeRegistry()
				registry.page = test.page
				got, err := runOnFakes(t.Context(), t, failoverConfig(), newFakeNodes(t, registry))
				if err != nil || !test.want(got) || got.Failed() == nil {
					t.Errorf("result %+v, %v", got, err)
				}
			})
		})
	}
}

func TestFailoverReportsLostGrants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		registry.show = func(l *wire.Lease) { l.Epoch-- }
		got, err := runOnFakes(t.Context(), t, failoverConfig(), newFakeNodes(t, registry))
		if err != nil || got.GrantsLost != 2*failoverGranters || got.Failed() == nil {
			t.Errorf("result %+v, %v", got, err)
		}
	})
}

func TestFailoverFailsIfNodesDoNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := failoverConfig()
		cfg.WaitTimeout = 100 * time.Millisecond
		nodes := newFakeNodes(t, newFakeRegistry())
		nodes.neverUp = true
		if _, err := runOnFakes(t.Context(), t, cfg, nodes); err == nil || !strings.Contains(err.Error(), "0 of 3 nodes are ready") || !strings.Contains(err.Error(), "what the nodes say") {
			t.Errorf("got %v", err)
		}
		nodes = newFakeNodes(t, newFakeRegistry())
		nodes.failing = errors.New("cannot")
		if _, err := runOnFakes(t.Context(), t, cfg, nodes); !errors.Is(err, nodes.failing) {
			t.Errorf("got %v", err)
		}
	})
}

func TestFailoverCanBeInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, phase := range []string{PhaseStart, PhaseGrant, PhaseRound} {
			ctx, cancel := context.WithCancel(t.Context())
			cfg := failoverConfig()
			cfg.Rounds = 1_000
			cfg.Watch = func(p Progress) {
				if p.Phase == phase && (phase != PhaseRound || p.Done > 0) {
					cancel()
				}
			}
			got, err := runOnFakes(ctx, t, cfg, newFakeNodes(t, newFakeRegistry()))
			if err != nil || !got.Interrupted || got.Failed() != nil || (phase == PhaseRound) != (len(got.Rounds) > 0) {
				t.Errorf("%s: result %+v, %v", phase, got, err)
			}
			cancel()
		}
	})
}

func TestFailoverConfigIsChecked(t *testing.T) {
	for want, change := range map[string]func(*FailoverConfig){
		"no binary":    func(c *FailoverConfig) { c.Binary = "" },
		"rounds -1":    func(c *FailoverConfig) { c.Rounds = -1 },
		"leases -1":    func(c *FailoverConfig) { c.Leases = -1 },
		"ttl 1ms":      func(c *FailoverConfig) { c.TTL = time.Millisecond },
		"steady -1s":   func(c *FailoverConfig) { c.Steady = -time.Second },
		"patience -1s": func(c *FailoverConfig) { c.WaitTimeout = -time.Second },
		"prefix":       func(c *FailoverConfig) { c.Prefix = "/" },
	} {
		cfg := failoverConfig()
		change(&cfg)
		if _, err := RunFailover(t.Context(), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

func TestOutageEndsWhenAllHaveWritten(t *testing.T) {
	o := newOutage(2)
	start := time.Now()
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	o.noteWrite(0, at(0), at(1)) // just before the kill
	o.noteKill(at(10), at(15))
	o.noteWrite(0, at(14), at(16)) // sent before the leader had ended
	o.noteWrite(1, at(20), at(300))
	if waitFor(t.Context(), o.back, time.Millisecond) {
		t.Error("one is away")
	}
	o.noteWrite(0, at(200), at(250))
	o.noteWrite(0, at(300), at(310))
	if !waitFor(t.Context(), o.back, time.Minute) || o.firstCommit() != 240*time.Millisecond {
		t.Errorf("first commit after %v", o.firstCommit())
	}
}

// The nodes are a script that prints its arguments and never becomes ready.
func TestFailoverLeavesNothingBehind(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs a shell")
	}
	cfg, temp := failoverConfig(), t.TempDir()
	cfg.Binary, cfg.ServerArgs, cfg.WaitTimeout = filepath.Join(t.TempDir(), "node"), []string{"--more"}, 250*time.Millisecond
	if err := os.WriteFile(cfg.Binary, []byte("#!/bin/sh\necho \"$@\"\nexec sleep 60\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", temp)
	for { // on a busy machine, the timeout may pass before the script has printed anything
		_, err := RunFailover(t.Context(), cfg)
		if err != nil && strings.Contains(err.Error(), "--log-level warn --more") {
			break
		}
		if cfg.WaitTimeout *= 2; err == nil || cfg.WaitTimeout > time.Minute {
			t.Fatalf("got %v", err)
		}
	}
	cfg.Binary = "/nowhere"
	if _, err := RunFailover(t.Context(), cfg); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a binary: %v", err)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestLeasesThatWereNotRenewedInTimeAreUnverified(t *testing.T) {
	cohort := newFullCohort(newTarget(), 4, time.Second)
	now := time.UnixMilli(100_000)
	cohort.leases = []lease{
		{id: "is there", epoch: 1, seq: 2, renewed: 1},
		{id: "ended", epoch: 2, renewed: 99_500},
		{id: "late", epoch: 3, renewed: 98_000},
		{id: "again", epoch: 4, renewed: 98_000},
	}
	there := map[string]lease{"is there": {epoch: 1, seq: 2}, "again": {epoch: 5}}
	if got := cohort.compareLeases(there, now); got != (losses{ended: 1, unverified: 2}) || len(cohort.leases) != 1 {
		t.Errorf("got %+v, %v", got, cohort.leases)
	}
}
