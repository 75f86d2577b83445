package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/procfs"
	"github.com/rollcall/rollcall/internal/backoff"
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

// peer is a system under test in one configuration.
type peer struct {
	name  string // as in --peers
	start func(context.Context, *bench) (server, error)
}

var (
	machinePeer   = &peer{"machine", startYardsticks}
	rollcallPeer  = &peer{"rollcall", startRollcall}
	etcdPeer      = &peer{"etcd", startEtcd}
	redisAlways   = &peer{"redis", startRedis("always")}
	redisEverysec = &peer{"redis", startRedis("everysec")}
)

// peerNames are the names that --peers takes. The machine itself is always measured.
var peerNames = []string{"rollcall", "etcd", "redis", "nats", "centrifugo"}

// workload is something that every peer is made to do. It becomes one table.
type workload struct {
	name      string // as in --works
	title     string
	about     string   // what exactly is measured
	columns   []column // of a sample; the first is the figure that matters most
	entries   []*entry
	ratios    []ratio
	maxRounds int // it is measured in the first rounds only, because it takes long; 0: in all
}

// skips says that a round, counted from 0, leaves the workload out.
func (w *workload) skips(round int) bool { return w.maxRounds > 0 && round >= w.maxRounds }

// entry is one way in which one peer does a workload. It becomes one row.
type entry struct {
	peer    *peer
	label   string
	means   string // what a response means: what is durable and replicated by then
	measure measurement
}

// measurement measures an entry against a running server.
type measurement func(context.Context, *bench, server) (sample, error)

// sample holds the figures of one measurement, in the order of the columns.
type sample []float64

// column is one figure of a sample.
type column struct {
	title  string
	format func(float64) string
}

// workloads returns all workloads in the order in which they are done.
func workloads() []*workload {
	return []*workload{
		yardstickWorkload(), renewWorkload(), lightWorkload(), grantWorkload(), listWorkload(),
		messageWorkload(), presenceWorkload(), idleWorkload(),
		watchWorkload(), silenceWorkload(), memoryWorkload(), failoverWorkload(), lockWorkload(),
	}
}

func workloadNames() []string {
	var names []string
	for _, w := range workloads() {
		names = append(names, w.name)
	}
	return names
}

// defaultWorkloads returns the names of the workloads of make bench-peers.
func defaultWorkloads() []string {
	return slices.DeleteFunc(workloadNames(), func(name string) bool { return name == locksName })
}

// on turns a function that measures one kind of server into the function of an entry.
func on[S server](measure func(context.Context, *bench, S) (sample, error)) measurement {
	return func(ctx context.Context, b *bench, s server) (sample, error) {
		typed, ok := s.(S)
		if !ok {
			return nil, fmt.Errorf("%T cannot do this", s)
		}
		return measure(ctx, b, typed)
	}
}

// rateColumns are the columns of rateSample.
func rateColumns() []column {
	return []column{
		{"per second: median (min; max)", formatCount},
		{"p50", formatMillis},
		{"p99", formatMillis},
		{"server CPU per operation", formatMicros},
	}
}

// rateSample returns the rate, the latency and the cost of requests, or the error of
// their measurement.
func rateSample(m driver.Measurement, err error) (sample, error) {
	if err != nil {
		return nil, err
	}
	done := float64(m.Requests)
	return sample{done / m.Took.Seconds(), percentile(m.Latency, 50), percentile(m.Latency, 99), float64(m.ProcessorTime.Microseconds()) / max(done, 1)}, nil
}

// percentile returns a percentile of latencies in milliseconds.
func percentile(h *driver.Histogram, p float64) float64 {
	return float64(h.ValueAtPercentile(p)) / 1000
}

func inMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// What an acknowledged heartbeat means.
const (
	meansMajority      = "on the disks of a majority"
	meansEtcdBeat      = "in the leader's memory; neither on a disk nor at a follower"
	meansRedisAlways   = "on one disk; a replica would follow later"
	meansRedisEverysec = "in memory, on one disk within a second; a replica would follow later"
)

func renewWorkload() *workload {
	return &workload{
		name:    "renew",
		title:   "Heartbeats",
		about:   "10,000 leases, renewed in a closed loop over 512 connections with one in flight on each, or over 64 with 100 in flight; batches: 20,000 leases over 16 connections.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, "rollcall, HTTP, one in flight", meansMajority, on(renewByBench("single"))},
			{rollcallPeer, "rollcall, session, one in flight", meansMajority, on(renewByBench("session"))},
			{rollcallPeer, "rollcall, session, 64 x 100 in flight", meansMajority, on(renewByBench("pipeline"))},
			{rollcallPeer, "rollcall, batches of 1,000, JSON", meansMajority, on(renewByBench("json"))},
			{rollcallPeer, "rollcall, batches of 1,000, binary", meansMajority, on(renewByBench("binary"))},
			{etcdPeer, "etcd, KeepAliveOnce, all nodes", meansEtcdBeat, measureRenewals(false, (*etcd).openUnary)},
			{etcdPeer, "etcd, KeepAliveOnce, the leader only", meansEtcdBeat, measureRenewals(true, (*etcd).openUnary)},
			{etcdPeer, "etcd, HTTP (JSON gateway), all nodes", meansEtcdBeat, measureRenewals(false, (*etcd).openGateway)},
			{etcdPeer, "etcd, HTTP (JSON gateway), the leader only", meansEtcdBeat, measureRenewals(true, (*etcd).openGateway)},
			{etcdPeer, "etcd, streams, one in flight, all nodes", meansEtcdBeat, measureRenewals(false, oneInFlight((*etcd).openKeepAlive))},
			{etcdPeer, "etcd, streams, one in flight, the leader only", meansEtcdBeat, measureRenewals(true, oneInFlight((*etcd).openKeepAlive))},
			{etcdPeer, "etcd, streams, 64 x 100 in flight, all nodes", meansEtcdBeat, measurePipelines(false, (*etcd).openKeepAlive)},
			{etcdPeer, "etcd, streams, 64 x 100 in flight, the leader only", meansEtcdBeat, measurePipelines(true, (*etcd).openKeepAlive)},
			{redisAlways, "Redis, PEXPIRE, one in flight, appendfsync always", meansRedisAlways, measureRenewals(false, oneInFlight((*redisServer).openRenewals))},
			{redisAlways, "Redis, PEXPIRE, 64 x 100 in flight, appendfsync always", meansRedisAlways, measurePipelines(false, (*redisServer).openRenewals)},
			{redisEverysec, "Redis, PEXPIRE, one in flight, appendfsync everysec", meansRedisEverysec, measureRenewals(false, oneInFlight((*redisServer).openRenewals))},
			{redisEverysec, "Redis, PEXPIRE, 64 x 100 in flight, appendfsync everysec", meansRedisEverysec, measurePipelines(false, (*redisServer).openRenewals)},
		},
	}
}

// renewByBench renews with `rollcall bench`, the driver that rollcall's users have.
func renewByBench(mode string) func(context.Context, *bench, *rollcall) (sample, error) {
	return func(ctx context.Context, b *bench, r *rollcall) (sample, error) {
		result, err := r.runBench(ctx, append(b.benchFlags(mode), "--duration", b.duration.String())...)
		return result.renewals(), err
	}
}

// benchFlags returns the flags of `rollcall bench` for one way of renewing.
func (b *bench) benchFlags(mode string) []string {
	z, n := &b.size, strconv.Itoa
	single := []string{"--leases", n(z.leases)}
	batches := []string{"--leases", n(z.batched), "--workers", "16", "--mode", "batch", "--batch", n(z.batch)}
	switch mode {
	case "single":
		return append(single, "--workers", n(z.connections))
	case "session":
		return append(single, "--workers", n(z.connections), "--mode", "session")
	case "pipeline":
		return append(single, "--workers", n(z.pipelines), "--mode", "session", "--pipeline", n(z.depth))
	default:
		return append(batches, "--codec", mode)
	}
}

// lightWorkload measures what a few heartbeats per second cost.
func lightWorkload() *workload {
	return &workload{
		name:  "light",
		title: "A light load",
		about: "10,000 leases, each renewed every 10 s: 1,000 heartbeats per second at a fixed rate, over 64 connections to all nodes.",
		columns: []column{
			{"CPU per node, of one core: median (min; max)", formatPercent},
			{"heartbeats per second", formatCount},
			{"server CPU per operation", formatMicros},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall, HTTP", meansMajority, on(renewLightlyByBench("single"))},
			{rollcallPeer, "rollcall, session", meansMajority, on(renewLightlyByBench("session"))},
			{etcdPeer, "etcd, KeepAliveOnce", meansEtcdBeat, measureLightly((*etcd).openUnary)},
			{etcdPeer, "etcd, streams", meansEtcdBeat, measureLightly(oneInFlight((*etcd).openKeepAlive))},
			{redisAlways, "Redis, PEXPIRE, appendfsync always", meansRedisAlways, measureLightly(oneInFlight((*redisServer).openRenewals))},
			{redisEverysec, "Redis, PEXPIRE, appendfsync everysec", meansRedisEverysec, measureLightly(oneInFlight((*redisServer).openRenewals))},
		},
	}
}

// lightRate returns the heartbeats per second of a light load, in which each lease is
// renewed every 10 s.
func (b *bench) lightRate() int { return max(1, b.size.leases/10) }

func renewLightlyByBench(mode string) func(context.Context, *bench, *rollcall) (sample, error) {
	return func(ctx context.Context, b *bench, r *rollcall) (sample, error) {
		result, err := r.runBench(ctx, "--leases", strconv.Itoa(b.size.leases), "--workers", strconv.Itoa(b.size.pipelines),
			"--mode", mode, "--rate", strconv.Itoa(b.lightRate()), "--duration", b.duration.String())
		if err != nil {
			return nil, err
		}
		return lightSample(result.renewals(), len(r.processes)), nil
	}
}

// lightSample turns the sample of a rate into that of a light load on some nodes.
func lightSample(rates sample, nodes int) sample {
	rate, cost := rates[0], rates[3]
	return sample{rate * cost / 1e6 / float64(nodes) * 100, rate, cost}
}

func grantWorkload() *workload {
	const twoEntries = "both on the disks of a majority"
	return &workload{
		name:    "grant",
		title:   "Grants",
		about:   "A new lease with an id of 40 bytes, a service, an address, a port, two tags and one meta pair, over 64 connections.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, "rollcall, PUT over HTTP, all nodes", meansMajority, on(measureGrants(false))},
			{rollcallPeer, "rollcall, session, 64 x 16 in flight", meansMajority, on(grantByBench)},
			{etcdPeer, "etcd, LeaseGrant and Put, all nodes", twoEntries, on(measureGrants(false))},
			{etcdPeer, "etcd, LeaseGrant and Put, the leader only", twoEntries, on(measureGrants(true))},
			{redisAlways, "Redis, SET with PX, appendfsync always", meansRedisAlways, on(measureGrants(false))},
			{redisEverysec, "Redis, SET with PX, appendfsync everysec", meansRedisEverysec, on(measureGrants(false))},
		},
	}
}

// grantByBench grants over sessions with `rollcall bench grant`.
func grantByBench(ctx context.Context, b *bench, r *rollcall) (sample, error) {
	result, err := r.runBench(ctx, "grant", "--leases", strconv.Itoa(b.size.sessionGrants), "--workers", strconv.Itoa(b.size.writers),
		"--mode", "session", "--pipeline", "16")
	return result.grants(), err
}

func measureGrants(leaderOnly bool) func(context.Context, *bench, system) (sample, error) {
	return func(ctx context.Context, b *bench, s system) (sample, error) {
		leader, err := s.findLeader(ctx)
		if err != nil {
			return nil, err
		}
		return b.measureClients(ctx, s, b.size.writers, 0, func(ctx context.Context, n int) (driver.Client, error) {
			node, class := n%len(s.nodes()), "grant"
			if leaderOnly {
				node, class = leader, "lead"
			}
			w, err := s.openWriter(ctx, node)
			if err != nil {
				return nil, err
			}
			next := n
			return client{func(ctx context.Context) error {
				_, err := w.grant(ctx, leaseID(class, next), longTTL)
				next += b.size.writers
				return err
			}, w.Close}, nil
		})
	}
}

func listWorkload() *workload {
	return &workload{
		name:    "list",
		title:   "Lists",
		about:   "All of 1,000 leases with their data in one response, over 32 connections. The driver decodes what etcd's and Redis's clients decode, and only counts rollcall's leases.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, "rollcall, HTTP, local", "the queried node's local state", on(measureLists(local))},
			{rollcallPeer, "rollcall, HTTP, linearizable", "confirmed by a majority", on(measureLists(linearizable))},
			{etcdPeer, "etcd, Range, serializable", "the queried node's local state", on(measureLists(local))},
			{etcdPeer, "etcd, Range, linearizable", "confirmed by a majority", on(measureLists(linearizable))},
			{redisAlways, "Redis, SCAN and MGET", "not a consistent snapshot; single process", on(measureLists(local))},
		},
	}
}

func measureLists(how consistency) func(context.Context, *bench, system) (sample, error) {
	return func(ctx context.Context, b *bench, s system) (sample, error) {
		if err := b.grantListed(ctx, s); err != nil {
			return nil, err
		}
		return b.measureClients(ctx, s, b.size.listers, 0, func(ctx context.Context, n int) (driver.Client, error) {
			return s.openLister(ctx, n%len(s.nodes()), "list", how, b.size.listed)
		})
	}
}

// grantListed grants the leases that are listed, unless they are there already, and
// waits until every node knows them.
func (b *bench) grantListed(ctx context.Context, s system) error {
	if _, err := b.grantLeases(ctx, s, "list", b.size.listed); err != nil {
		return err
	}
	for node := range s.nodes() {
		l, err := s.openLister(ctx, node, "list", local, b.size.listed)
		if err != nil {
			return err
		}
		defer l.Close()
		if err := waitReady(ctx, s, l.SendRequest); err != nil {
			return err
		}
	}
	return nil
}

func memoryWorkload() *workload {
	return &workload{
		name:      "memory",
		maxRounds: 1,
		title:     "Memory",
		about:     "100,000 leases with the data of a grant: by how much the resident memory of the leader grew, 5 s after the last grant, against a node that was just started.",
		columns: []column{
			{"bytes per lease: median (min; max)", formatCount},
			{"without memory-mapped files", formatCount},
			{"leases granted in", formatSeconds},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall", "leader of three nodes", on(measureMemory)},
			{etcdPeer, "etcd, a lease and its key", "leader of three nodes", on(measureMemory)},
			{redisAlways, "Redis, a key", "single process", on(measureMemory)},
		},
	}
}

func measureMemory(ctx context.Context, b *bench, s system) (sample, error) {
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	before, err := readProc(s.nodes()[leader], procfs.Proc.NewStatus)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if _, err := b.grantLeases(ctx, s, "weigh", b.size.memoryLeases); err != nil {
		return nil, err
	}
	took := time.Since(began)
	if err := backoff.Wait(ctx, b.size.settle); err != nil {
		return nil, err
	}
	after, err := readProc(s.nodes()[leader], procfs.Proc.NewStatus)
	if err != nil {
		return nil, err
	}
	perLease := func(from, to uint64) float64 { return (float64(to) - float64(from)) / float64(b.size.memoryLeases) }
	return sample{perLease(before.VmRSS, after.VmRSS), perLease(before.RssAnon, after.RssAnon), took.Seconds()}, nil
}
