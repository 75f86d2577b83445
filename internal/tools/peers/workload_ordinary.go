package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/procfs"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	ordinaryClass = "held"
	ordinaryTTL   = 10 * time.Second // rollcall's default
)

// leaseKeeper is a system whose official client renews leases.
type leaseKeeper interface {
	system

	// openKeeper makes the client with that number, which runs until ctx ends. keep grants a lease with
	// ordinaryTTL and renews it. The client does not replace a lease that expired.
	openKeeper(ctx context.Context, number int) (keep func(id string) error, _ error)
}

func ordinaryWorkload() *workload {
	w := keptLeasesWorkload(0, 100)
	w.name = "ordinary"
	w.title = "An ordinary installation"
	w.about = "Each lease has a TTL of 10 s, and its own official Go client and connection. The clients start evenly over one renewal interval. " +
		"5 s later the nodes are measured for 20 s, or for `WINDOW` after at most half of it, and then every lease must still be alive. " +
		"Bytes are `write_bytes` of `/proc/PID/io`."

	w.ratios = append(w.ratios, ratio{
		work: "disk writes per node with 100 leases", ours: "rollcall, 100 leases", theirs: "etcd, 100 leases",
		peer: "etcd*", column: 1, unit: "/day", lowerWins: true,
	})
	return w
}

func thousandWorkload() *workload {
	w := keptLeasesWorkload(1000)
	w.name = "thousand"
	w.title = "A thousand clients"
	w.about = "An ordinary installation with 1,000 leases."
	return w
}

// keptLeasesWorkload returns a workload without texts, which measures the cost of each number of leases.
func keptLeasesWorkload(counts ...int) *workload {
	w := &workload{
		columns: []column{
			{"CPU of three nodes, of one core: median (min; max)", formatPercent},
			{"written per node and day", func(bytes float64) string { return formatFigure(bytes/1e9) + " GB" }},
		},
	}
	for _, n := range counts {
		leases := formatCount(float64(n)) + " leases"
		ours, theirs := "rollcall, "+leases, "etcd, "+leases
		measure := on(func(ctx context.Context, b *bench, s leaseKeeper) (sample, error) {
			return measureOrdinary(ctx, b, s, min(n, b.size.keptLeases))
		})
		w.entries = append(w.entries, &entry{rollcallPeer.afresh(), ours, goSDK, meansMajority, measure}, &entry{etcdPeer.afresh(), theirs, etcdClient, meansEtcdBeat, measure})
		w.ratios = append(w.ratios, ratio{work: "CPU of three nodes with " + leases, ours: ours, theirs: theirs, peer: "etcd*", lowerWins: true})
	}
	return w
}

func measureOrdinary(ctx context.Context, b *bench, s leaseKeeper, n int) (sample, error) {
	err := driver.RunAll(ctx, n, func(arriving context.Context, i int) error {
		if err := backoff.Wait(arriving, b.size.arrivals*time.Duration(i)/time.Duration(n)); err != nil {
			return err
		}
		keep, err := s.openKeeper(ctx, i)
		if err != nil {
			return err
		}
		return keep(leaseID(ordinaryClass, i))
	})
	if err != nil {
		return nil, err
	}
	cost, err := measureKept(ctx, b, s, n)
	if err != nil {
		return nil, err
	}
	return cost[:2], nil
}

func oneClientWorkload() *workload {
	const ours, theirs = "rollcall, Register", "etcd, KeepAlive to the leader"
	return &workload{
		name:  "client",
		title: "Many leases in one client",
		about: "One official Go client keeps 10,000 leases with a TTL of 10 s. 5 s after the last grant, the client and the nodes " +
			"are measured for 20 s, and then every lease must still be alive.",
		columns: []column{
			{"CPU of the client, of one core: median (min; max)", formatPercent},
			{"CPU of three nodes", formatPercent},
		},
		entries: []*entry{
			{rollcallPeer, ours, goSDK, meansMajority, on(measureOneClient)},
			{etcdPeer, theirs, etcdClient, meansEtcdBeat, on(measureOneClient)},
		},
		ratios: []ratio{{work: "CPU of one client with 10,000 leases", ours: ours, theirs: theirs, peer: "etcd*", lowerWins: true}},
	}
}

func measureOneClient(ctx context.Context, b *bench, s leaseKeeper) (sample, error) {
	leader, err := s.findLeader(ctx) // a follower of etcd does not keep up with so many leases on one stream
	if err != nil {
		return nil, err
	}
	keep, err := s.openKeeper(ctx, leader)
	if err != nil {
		return nil, err
	}
	err = driver.RunAll(ctx, b.size.writers, func(_ context.Context, writer int) (err error) {
		for i := writer; i < b.size.clientLeases && err == nil; i += b.size.writers {
			err = keep(leaseID(ordinaryClass, i))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	cost, err := measureKept(ctx, b, s, b.size.clientLeases)
	if err != nil {
		return nil, err
	}
	return sample{cost[2], cost[0]}, nil
}

// measureKept returns what it costs to keep n leases: the percent of a core that the nodes take, the bytes
// that each writes per day, and the percent that this process takes. It fails if a lease expired.
func measureKept(ctx context.Context, b *bench, s leaseKeeper, n int) (sample, error) {
	backoff.Sleep(ctx, min(b.size.settle, b.size.window/2))
	began, ownBefore := time.Now(), driver.OwnCPUTime()
	cpuBefore, bytesBefore, errBefore := readCost(s)
	backoff.Sleep(ctx, b.size.window)
	cpu, bytes, err := readCost(s)
	took, own := time.Since(began), driver.OwnCPUTime()-ownBefore
	if err := errors.Join(ctx.Err(), errBefore, err); err != nil {
		return nil, err
	}
	alive, err := s.openLister(ctx, 0, ordinaryClass, linearizable, n)
	if err != nil {
		return nil, err
	}
	defer alive.Close()
	if err := alive.SendRequest(ctx); err != nil {
		return nil, fmt.Errorf("check that no lease expired: %w", err)
	}
	return sample{100 * float64(cpu-cpuBefore) / float64(took), float64(bytes-bytesBefore) / clusterSize * 24 / took.Hours(), 100 * float64(own) / float64(took)}, nil
}

// readCost returns the CPU time of all nodes since they started, and the bytes that they sent to the disk.
func readCost(s server) (cpu time.Duration, written uint64, err error) {
	for _, p := range s.nodes() {
		counters, err := readProc(p, procfs.Proc.IO)
		if err != nil {
			return 0, 0, err
		}
		written += counters.WriteBytes
	}
	cpu, err = cpuTime(s.nodes())
	return cpu, written, err
}

func (r *rollcall) openKeeper(ctx context.Context, _ int) (func(string) error, error) {
	c, err := r.connect(sdkDefaults)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.Close() })

	return func(id string) error {
		reg := clientsdk.Registration{ID: id, SingleEpoch: true}
		if err := json.Unmarshal([]byte(leaseValue(ordinaryClass)), &reg); err != nil {
			return fmt.Errorf("read the data of a lease: %w", err)
		}
		_, err := c.Register(ctx, reg)
		return err
	}, nil
}

// openKeeper gives the client one node, because it would connect to each that it knows.
func (e *etcd) openKeeper(ctx context.Context, number int) (func(string) error, error) {
	c, err := e.dial(ctx, number%len(e.hosts))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.Close() })

	return func(id string) error {
		l, err := (&etcdWriter{c}).grant(ctx, id, ordinaryTTL)
		if err == nil {
			_, err = c.KeepAlive(ctx, clientv3.LeaseID(l.number)) // it drops the responses that nobody reads
		}
		return err
	}, nil
}
