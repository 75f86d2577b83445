package main

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// renewerOpener opens a connection of type C to a node of a system of type S. The
// connection renews the leases in turn.
type renewerOpener[S system, C any] = func(s S, ctx context.Context, node int, leases []lease) (C, error)

// shareLeases grants n leases, and returns a function that opens one of several connections
// that share them. The connections go to all nodes in turn, or to the leader.
func shareLeases[S system, C any](
	ctx context.Context, b *bench, s S, leaderOnly bool, n, connections int, open renewerOpener[S, C],
) (func(context.Context, int) (C, error), error) {
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	leases, err := b.grantLeases(ctx, s, "beat"+strconv.Itoa(n), n)
	return func(ctx context.Context, i int) (C, error) {
		return open(s, ctx, chooseNode(s, leader, i, leaderOnly), leasesOf(leases, i, connections))
	}, err
}

// chooseNode returns the node of connection n. The first connection goes to a follower, as
// two of three do.
func chooseNode(s server, leader, n int, leaderOnly bool) int {
	if leaderOnly {
		return leader
	}
	return (leader + 1 + n) % len(s.nodes())
}

// measureRenewals measures connections with one heartbeat in flight on each.
func measureRenewals[S system](leaderOnly bool, open renewerOpener[S, driver.Client]) measurement {
	return on(func(ctx context.Context, b *bench, s S) (sample, error) {
		openNth, err := shareLeases(ctx, b, s, leaderOnly, b.size.leases, b.size.connections, open)
		if err != nil {
			return nil, err
		}
		return b.measureClients(ctx, s, b.size.connections, openNth)
	})
}

// measureAlone measures the heartbeats of a few clients, and then their grants, each for
// half of the duration.
func measureAlone[S system](clients int, open renewerOpener[S, driver.Client]) measurement {
	return on(func(ctx context.Context, b *bench, s S) (sample, error) {
		half := *b
		half.duration /= 2
		openNth, err := shareLeases(ctx, b, s, false, 8*clients, clients, open)
		if err != nil {
			return nil, err
		}
		beats, err := half.measureClients(ctx, s, clients, openNth)
		if err != nil {
			return nil, err
		}
		grants, err := half.measureGrants(ctx, s, clients, false)
		if err != nil {
			return nil, err
		}
		return sample{beats[1], beats[2], grants[1], beats[1] / grants[1]}, nil
	})
}

// measureEtcdPipelines measures streams to the leader, with b.size.depth heartbeats in
// flight on each.
func measureEtcdPipelines(ctx context.Context, b *bench, e *etcd) (sample, error) {
	openNth, err := shareLeases(ctx, b, e, true, b.size.pipelines*b.size.depth, b.size.pipelines, (*etcd).openKeepAlive)
	if err != nil {
		return nil, err
	}
	return rateSample(driver.MeasurePipelines(ctx, driver.Load{
		Connections: b.size.pipelines, Duration: b.duration, Depth: b.size.depth, CPUTime: cpuTimeOf(e),
	}, openNth))
}

func measureRedisPipelines(ctx context.Context, b *bench, r *redisServer) (sample, error) {
	return measureBursts(ctx, b, r, b.size.pipelines, b.size.depth, redisRenewer(waitAOF, b.size.depth))
}

func measureSDKBursts(ctx context.Context, b *bench, r *rollcall) (sample, error) {
	return measureBursts(ctx, b, r, b.size.pipelines, b.size.depth, sdkRenewer(sdkSession, b.size.depth))
}

func measureGateways(ctx context.Context, b *bench, r *rollcall) (sample, error) {
	return measureBursts(ctx, b, r, b.size.batched/b.size.batch, b.size.batch, openGateway)
}

// measureBursts measures connections that send depth heartbeats and then wait once for all of them.
func measureBursts[S system](ctx context.Context, b *bench, s S, connections, depth int, open renewerOpener[S, driver.Client]) (sample, error) {
	openNth, err := shareLeases(ctx, b, s, true, connections*depth, connections, open)
	if err != nil {
		return nil, err
	}
	m, err := driver.MeasureClients(ctx, driver.Load{Connections: connections, Duration: b.duration, CPUTime: cpuTimeOf(s)}, openNth)
	m.Requests *= int64(depth)
	return rateSample(m, err)
}

// oneInFlight opens pipelines as clients that wait for each response.
func oneInFlight[S system](open renewerOpener[S, driver.Pipeline]) renewerOpener[S, driver.Client] {
	return func(s S, ctx context.Context, node int, leases []lease) (driver.Client, error) {
		p, err := open(s, ctx, node, leases)
		if err != nil {
			return nil, err
		}
		return client{func(context.Context) error {
			if err := errors.Join(p.Send(), p.Flush()); err != nil {
				return err
			}
			return p.Receive()
		}, p.Close}, nil
	}
}

// inTurn returns a function that returns one item after the other, over and over.
func inTurn[T any](items []T) func() T {
	i := -1
	return func() T {
		i = (i + 1) % len(items)
		return items[i]
	}
}

// renewInBatches renews a thousand leases at a time, and returns when each renewal was sent.
func renewInBatches(leases []lease, renew func([]lease) error) (sent []time.Time, err error) {
	for batch := range slices.Chunk(leases, 1000) {
		sent = append(sent, slices.Repeat([]time.Time{time.Now()}, len(batch))...)
		if err := renew(batch); err != nil {
			return nil, err
		}
	}
	return sent, nil
}

// renewPipelined sends n renewals, with up to a hundred in flight, and returns when
// each was sent.
func renewPipelined(ctx context.Context, c driver.Pipeline, n int) ([]time.Time, error) {
	sent := make([]time.Time, 0, n)
	err := driver.SendPipelined(ctx, c, 100, func() bool {
		if len(sent) == n {
			return false
		}
		sent = append(sent, time.Now())
		return true
	}, driver.NewHistogram())
	return sent, err
}

// leasesOf returns the leases that connection n of several renews. No two connections
// share a lease, unless there are fewer leases than connections.
func leasesOf(leases []lease, n, connections int) []lease {
	first, end := n*len(leases)/connections, (n+1)*len(leases)/connections
	if first == end {
		return leases[n%len(leases):][:1]
	}
	return leases[first:end]
}
