//go:build linux

package burst_test

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// fleet is the leases of one client.
type fleet struct {
	size int
	ttl  time.Duration
}

// orShort returns a fleet that only shows that a benchmark works, if tests are to be short.
func (f fleet) orShort() fleet {
	if testing.Short() {
		return fleet{100, 2 * time.Second}
	}
	return f
}

// open calls grant for each lease, 32 at a time.
func (f fleet) open(b *testing.B, grant func(i int, id string) error) {
	const workers = 32
	prefix := fmt.Sprint("fleet", names.Add(1), "-")
	err := driver.RunAll(b.Context(), workers, func(_ context.Context, worker int) (err error) {
		for i := worker; i < f.size && err == nil; i += workers {
			err = grant(i, fmt.Sprint(prefix, i))
		}
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
}

// register returns leases that end for good when they are lost.
func (f fleet) register(b *testing.B, c *clientsdk.Client) []*clientsdk.Lease {
	leases := make([]*clientsdk.Lease, f.size)
	f.open(b, func(i int, id string) (err error) {
		leases[i], err = c.Register(b.Context(), clientsdk.Registration{ID: id, TTL: f.ttl, SingleEpoch: true})
		return err
	})
	return leases
}

// percentOfCore lets the renewals settle, and returns what this process takes for the next two TTLs.
func (f fleet) percentOfCore() float64 {
	time.Sleep(f.ttl)
	began, before := time.Now(), driver.OwnCPUTime()
	time.Sleep(2 * f.ttl)
	return 100 * float64(driver.OwnCPUTime()-before) / float64(time.Since(began))
}

// BenchmarkManyLeases compares the CPU time of a client that keeps 10,000 leases through Register with that of
// a Gateway. It also reports the heap and the stacks that a lease takes, with its share of the connections.
func BenchmarkManyLeases(b *testing.B) {
	binary, f := build(b), fleet{10_000, 10 * time.Second}.orShort()
	overBoth(b, func(b *testing.B, session bool) {
		config := start(b, binary, 1, false)
		gateway := measureGateway(b, dial(b, config), f)

		config.Session = session
		before := liveBytes()
		leases := f.register(b, dial(b, config))
		register := f.percentOfCore()

		b.ReportMetric(gateway, "gateway-%core")
		b.ReportMetric(register, "register-%core")
		b.ReportMetric(register/gateway, "register/gateway")
		b.ReportMetric((liveBytes()-before)/float64(f.size), "B/lease")
		wantNoneLost(b, leases)
	})
}

// measureGateway is percentOfCore for devices that each beat three times per TTL, on a goroutine of their own.
func measureGateway(b *testing.B, c *clientsdk.Client, f fleet) float64 {
	defer c.Close()
	gateway, err := clientsdk.NewGateway(c, clientsdk.GatewayConfig{TTL: f.ttl, Linger: f.ttl / 30})
	if err != nil {
		b.Fatal(err)
	}

	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	f.open(b, func(_ int, id string) error {
		_, err := gateway.Grant(ctx, id, wire.Registration{TTLMS: f.ttl.Milliseconds()})
		go func() {
			for gateway.Beat(id) == nil && backoff.Sleep(ctx, f.ttl/3) {
			}
		}()
		return err
	})

	percent := f.percentOfCore()
	if gateway.Tracked() != f.size {
		b.Errorf("the gateway has kept %d of %d leases", gateway.Tracked(), f.size)
	}
	return percent
}

func liveBytes() float64 {
	time.Sleep(time.Second) // for goroutines that are ending
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse)
}

// BenchmarkManyLeasesSurvive fails if a client loses one of its leases on a saturated machine, or when the
// leader of three nodes is killed.
func BenchmarkManyLeasesSurvive(b *testing.B) {
	binary := build(b)
	survive := func(f fleet, fault func(*testing.B, *clustertest.Cluster)) func(*testing.B) {
		return func(b *testing.B) {
			overBoth(b, func(b *testing.B, session bool) {
				cluster := clustertest.New(b, localcluster.Config{Binary: binary, Size: 3}).Start()
				leases := f.register(b, dial(b, clientsdk.Config{Endpoints: cluster.Addrs(), Session: session}))
				time.Sleep(f.ttl)

				fault(b, cluster)
				time.Sleep(5 * f.ttl)
				wantNoneLost(b, leases)
			})
		}
	}

	b.Run("busy-loops", survive(fleet{3000, 4 * time.Second}.orShort(), func(b *testing.B, _ *clustertest.Cluster) {
		for range 2 {
			clustertest.StartProcess(b, "busy", exec.Command("sh", "-c", "while :; do :; done"))
		}
	}))
	b.Run("killed-leader", survive(fleet{10_000, 10 * time.Second}.orShort(), func(b *testing.B, cluster *clustertest.Cluster) {
		leader, err := cluster.Leader(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		cluster.Nodes[leader].Kill()
	}))
}

func overBoth(b *testing.B, run func(b *testing.B, session bool)) {
	b.Run("http", func(b *testing.B) { run(b, false) })
	b.Run("session", func(b *testing.B) { run(b, true) })
}

func wantNoneLost(b *testing.B, leases []*clientsdk.Lease) {
	var lost []error
	for _, l := range leases {
		if !l.Valid() {
			lost = append(lost, private.Of(l).LastError())
		}
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(len(lost)), "lost")
	if len(lost) > 0 {
		b.Errorf("%d of %d leases are not valid; the first has %+v", len(lost), len(leases), lost[0])
	}
}
