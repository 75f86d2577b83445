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
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	ordinaryClass = "held"
	ordinaryTTL   = 10 * time.Second // rollcall's default
)

// leaseKeeper is a system whose official client renews leases.
type leaseKeeper interface {
	system

	// keepLease makes a client with a connection of its own, which grants a lease with ordinaryTTL
	// and renews it until ctx ends. The client does not replace a lease that expired.
	keepLease(ctx context.Context, number int) error
}

func ordinaryWorkload() *workload {
	w := &workload{
		name:  "ordinary",
		title: "An ordinary installation",
		about: "Each lease has a TTL of 10 s, and its own official Go client and connection. The clients start evenly over one renewal interval. " +
			"5 s later the nodes are measured for 20 s, and then every lease must still be alive. Bytes are `write_bytes` of `/proc/PID/io`.",
		columns: []column{
			{"CPU of three nodes, of one core: median (min; max)", formatPercent},
			{"written per node and day", func(bytes float64) string { return formatFigure(bytes/1e9) + " GB" }},
		},
	}
	for _, n := range []int{0, 100, 1000} {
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
		return s.keepLease(ctx, i)
	})
	if err != nil {
		return nil, err
	}
	backoff.Sleep(ctx, b.size.settle)
	began := time.Now()
	cpuBefore, bytesBefore, errBefore := readCost(s)
	backoff.Sleep(ctx, b.size.window)
	cpu, bytes, err := readCost(s)
	took := time.Since(began)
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
	return sample{100 * float64(cpu-cpuBefore) / float64(took), float64(bytes-bytesBefore) / clusterSize * 24 / took.Hours()}, nil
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

func (r *rollcall) keepLease(ctx context.Context, number int) error {
	c, err := r.connect(sdkDefaults)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { c.Close() })
	reg := clientsdk.Registration{ID: leaseID(ordinaryClass, number), SingleEpoch: true}
	if err := json.Unmarshal([]byte(leaseValue(ordinaryClass)), &reg); err != nil {
		return fmt.Errorf("read the data of a lease: %w", err)
	}
	_, err = c.Register(ctx, reg)
	return err
}

// keepLease gives the client one node, because it would connect to each that it knows.
func (e *etcd) keepLease(ctx context.Context, number int) error {
	c, err := e.dial(ctx, number%len(e.hosts))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { c.Close() })
	l, err := (&etcdWriter{c}).grant(ctx, leaseID(ordinaryClass, number), ordinaryTTL)
	if err == nil {
		_, err = c.KeepAlive(ctx, clientv3.LeaseID(l.number)) // it drops the responses that nobody reads
	}
	return err
}
