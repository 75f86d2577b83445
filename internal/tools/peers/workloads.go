package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/prometheus/procfs"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// peer is a system under test in one configuration.
type peer struct {
	name  string // as in --peers
	start func(context.Context, *bench) (server, error)
}

// afresh returns a copy of the peer. An entry with it gets servers of its own.
func (p peer) afresh() *peer { return &p }

var (
	machinePeer  = &peer{"machine", startYardsticks}
	rollcallPeer = &peer{"rollcall", startRollcall}
	etcdPeer     = &peer{"etcd", startEtcd}
	redisPeer    = &peer{"redis", startRedis}
)

// peerNames are the names that --peers takes. The machine itself is always measured.
var peerNames = []string{"rollcall", "etcd", "redis", "nats", "centrifugo", "consul"}

// workload is something that every peer is made to do. It becomes one table.
type workload struct {
	name    string // as in --works
	title   string
	about   string   // what exactly is measured
	columns []column // of a sample; the first is the figure that matters most
	entries []*entry
	ratios  []ratio
	once    []string // labels of entries that take long, and are measured in one round only

	onRequest bool // it runs only if --works names it
}

// entry is one way in which one peer does a workload. It becomes one row.
type entry struct {
	peer    *peer
	label   string
	library library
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
		yardstickWorkload(), singleWorkload(), renewWorkload(), bulkWorkload(), ordinaryWorkload(), thousandWorkload(), oneClientWorkload(),
		grantWorkload(), listWorkload(), lookupWorkload(), messageWorkload(), presenceWorkload(), crowdWorkload(),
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

func defaultWorkloads() (names []string) {
	for _, w := range workloads() {
		if !w.onRequest {
			names = append(names, w.name)
		}
	}
	return names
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
	return sample{done / m.Took.Seconds(), percentile(m.Latency, 50), percentile(m.Latency, 99), float64(m.CPUTime.Microseconds()) / max(done, 1)}, nil
}

// percentile returns a percentile of latencies in milliseconds.
func percentile(h *driver.Histogram, p float64) float64 {
	return float64(h.ValueAtPercentile(p)) / 1000
}

func inMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// What a response means.
const (
	meansMajority = "on the disks of a majority"
	meansEtcdBeat = "only in the leader's memory"
	meansReplica  = "on the primary's disk, and received by a replica"
	meansLocal    = "the queried node's local state"
)

// singleWorkload measures how long a heartbeat takes on a cluster that has nothing else to do.
func singleWorkload() *workload {
	const ours, theirs = "rollcall, HTTP, 1 client", "Redis, WAITAOF, 1 client"
	return &workload{
		name:  "single",
		title: "One heartbeat",
		about: "1 or 8 clients send heartbeats in a closed loop, and then grants. A single client of rollcall talks to a follower.",
		columns: []column{
			{"heartbeat, p50: median (min; max)", formatMillis},
			{"p99", formatMillis},
			{"grant, p50", formatMillis},
			{"heartbeat / grant", formatFigure},
		},
		entries: []*entry{
			{rollcallPeer, ours, handWritten, meansMajority, measureAlone(1, (*rollcall).openHeartbeats)},
			{rollcallPeer, "rollcall, HTTP, 8 clients", handWritten, meansMajority, measureAlone(8, (*rollcall).openHeartbeats)},
			{redisPeer, theirs, handWritten, meansMajority, measureAlone(1, redisRenewer(waitAOF, 1))},
			{redisPeer, "Redis, WAITAOF, 8 clients", handWritten, meansMajority, measureAlone(8, redisRenewer(waitAOF, 1))},
		},
		ratios: []ratio{{work: "one heartbeat from one client, p50", ours: ours, theirs: theirs, peer: "Redis", lowerWins: true}},
	}
}

func renewWorkload() *workload {
	const ours, synced, received = "rollcall, HTTP", "Redis, PEXPIRE and WAITAOF", "Redis, PEXPIRE and WAIT 1"
	const overHTTP, overSession, once = "rollcall, Heartbeat", "rollcall, Heartbeat with a session", "etcd, KeepAliveOnce to the leader"
	return &workload{
		name:    "renew",
		title:   "Heartbeats",
		about:   "2,048 leases, renewed in a closed loop over 512 connections with one heartbeat in flight on each.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, ours, handWritten, meansMajority, measureRenewals(false, (*rollcall).openHeartbeats)},
			{rollcallPeer.afresh(), overHTTP, goSDK, meansMajority, measureRenewals(false, sdkRenewer(sdkDefaults, 1))},
			{rollcallPeer.afresh(), overSession, goSDK, meansMajority, measureRenewals(false, sdkRenewer(sdkSession, 1))},
			{etcdPeer, once, etcdClient, meansEtcdBeat, measureRenewals(true, (*etcd).openKeepAliveOnce)},
			{etcdPeer, "etcd, streams to the leader", handWritten, meansEtcdBeat, measureRenewals(true, oneInFlight((*etcd).openKeepAlive))},
			{redisPeer, synced, handWritten, meansMajority, measureRenewals(true, redisRenewer(waitAOF, 1))},
			{redisPeer, received, handWritten, meansReplica, measureRenewals(true, redisRenewer(waitReplica, 1))},
		},
		ratios: []ratio{
			{work: "heartbeats of 512 clients", ours: overHTTP, theirs: once, peer: "etcd*", unit: "/s"},
			{work: "heartbeats of 512 clients, with sessions", ours: overSession, theirs: once, peer: "etcd*", unit: "/s"},
			{work: "heartbeats on 512 connections", ours: ours, theirs: synced, peer: "Redis", unit: "/s"},
			{work: "heartbeats on 512 connections", ours: ours, theirs: received, peer: "Redis*", unit: "/s"},
		},
	}
}

func bulkWorkload() *workload {
	const ours, theirs = "rollcall, session, 64 x 100 in flight", "Redis, 64 x 100 PEXPIRE and one WAITAOF"
	return &workload{
		name:    "bulk",
		title:   "Heartbeats in bulk",
		about:   "64 connections renew 100 leases each, all in flight at once. For batches, 16 connections renew 1,000 leases each.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, ours, handWritten, meansMajority, on(renewByBench("pipeline"))},
			{rollcallPeer.afresh(), "rollcall, Heartbeat with a session, 64 x 100 at once", goSDK, meansMajority, on(measureSDKBursts)},
			{rollcallPeer, "rollcall, binary batches of 1,000", handWritten, meansMajority, on(renewByBench("binary"))},
			{rollcallPeer.afresh(), "rollcall, Gateway, batches of 1,000", goSDK, meansMajority, on(measureGateways)},
			{etcdPeer, "etcd, streams to the leader, 64 x 100 in flight", handWritten, meansEtcdBeat, on(measureEtcdPipelines)},
			{redisPeer, theirs, handWritten, meansMajority, on(measureRedisPipelines)},
		},
		ratios: []ratio{{work: "heartbeats, 100 in flight per connection", ours: ours, theirs: theirs, peer: "Redis", unit: "/s"}},
	}
}

// renewByBench renews with `rollcall bench`, which writes its frames itself.
func renewByBench(mode string) func(context.Context, *bench, *rollcall) (sample, error) {
	return func(ctx context.Context, b *bench, r *rollcall) (sample, error) {
		z, n := &b.size, strconv.Itoa
		flags := []string{"--leases", n(z.batched), "--workers", "16", "--mode", "batch", "--batch", n(z.batch), "--codec", mode}
		if mode == "pipeline" {
			flags = []string{"--leases", n(z.pipelines * z.depth), "--workers", n(z.pipelines), "--mode", "session", "--pipeline", n(z.depth)}
		}
		result, err := r.runBench(ctx, append(flags, "--full", "--duration", b.duration.String())...)
		return result.renewals(), err
	}
}

func grantWorkload() *workload {
	const ours, ofEtcd, ofRedis = "rollcall, PUT over HTTP", "etcd, LeaseGrant and Put to the leader", "Redis, SET with PX and WAITAOF"
	const bySDK = "rollcall, Grant"
	sdkGrants := on(func(ctx context.Context, b *bench, r *rollcall) (sample, error) {
		return b.measureGrants(ctx, throughSDK{r}, b.size.writers, false)
	})
	grants := func(leaderOnly bool) measurement {
		return on(func(ctx context.Context, b *bench, s system) (sample, error) {
			return b.measureGrants(ctx, s, b.size.writers, leaderOnly)
		})
	}
	return &workload{
		name:    "grant",
		title:   "Grants",
		about:   "A new lease with an id of 40 bytes, a service, an address, a port, two tags and one meta pair, over 64 connections.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, ours, handWritten, meansMajority, grants(false)},
			{rollcallPeer.afresh(), bySDK, goSDK, meansMajority, sdkGrants},
			{etcdPeer, ofEtcd, etcdClient, "both " + meansMajority, grants(true)},
			{redisPeer, ofRedis, handWritten, meansMajority, grants(true)},
		},
		ratios: []ratio{
			{work: "registrations of 64 clients", ours: bySDK, theirs: ofEtcd, peer: "etcd", unit: "/s"},
			{work: "registrations on 64 connections", ours: ours, theirs: ofRedis, peer: "Redis", unit: "/s"},
		},
	}
}

// measureGrants measures clients that each grant one new lease after another.
func (b *bench) measureGrants(ctx context.Context, s system, clients int, leaderOnly bool) (sample, error) {
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	class := "grant" + strconv.Itoa(clients)
	return b.measureClients(ctx, s, clients, func(ctx context.Context, n int) (driver.Client, error) {
		w, err := s.openWriter(ctx, chooseNode(s, leader, n, leaderOnly))
		if err != nil {
			return nil, err
		}
		next := n
		return client{func(ctx context.Context) error {
			_, err := w.grant(ctx, leaseID(class, next), longTTL)
			next += clients
			return err
		}, w.Close}, nil
	})
}

func listWorkload() *workload {
	return &workload{
		name:  "list",
		title: "Lists",
		about: "All of 1,000 leases with their data in one response, over 32 connections. " +
			"This favours rollcall, so it has no ratio: nothing changes, which lets a node reuse its last response, and the driver decodes only the responses of the others.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, "rollcall, HTTP, local", handWritten, meansLocal, on(measureLists(local))},
			{rollcallPeer, "rollcall, HTTP, linearizable", handWritten, "confirmed by a majority", on(measureLists(linearizable))},
			{etcdPeer, "etcd, Range, linearizable", etcdClient, "confirmed by a majority", on(measureLists(linearizable))},
			{redisPeer, "Redis, SCAN and MGET", goRedis, meansLocal + "; not a snapshot", on(measureLists(local))},
		},
	}
}

func measureLists(how consistency) func(context.Context, *bench, system) (sample, error) {
	return func(ctx context.Context, b *bench, s system) (sample, error) {
		if err := b.grantListed(ctx, s); err != nil {
			return nil, err
		}
		return b.measureClients(ctx, s, b.size.listers, func(ctx context.Context, n int) (driver.Client, error) {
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
		name:  "memory",
		title: "Memory",
		about: "100,000 leases with the data of a grant: by how much the resident memory of the leader grew, 5 s after the last grant, against a node that was just started.",
		columns: []column{
			{"bytes per lease: median (min; max)", formatCount},
			{"without memory-mapped files", formatCount},
			{"leases granted in", formatSeconds},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall", handWritten, "leader of three nodes", on(measureMemory)},
			{etcdPeer, "etcd, a lease and its key", etcdClient, "leader of three nodes", on(measureMemory)},
			{redisPeer, "Redis, a key", handWritten, "primary of three nodes", on(measureMemory)},
		},
		once:   []string{"etcd, a lease and its key"},
		ratios: []ratio{{work: "memory per lease", ours: "rollcall", theirs: "Redis, a key", peer: "Redis", unit: " B", lowerWins: true}},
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
