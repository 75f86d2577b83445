package main

import (
	"context"
	"errors"
	"time"

	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

// renewerOpener opens a connection of type C to a node of a system of type S. The
// connection renews the leases in turn.
type renewerOpener[S system, C any] = func(s S, ctx context.Context, node int, leases []lease) (C, error)

// shareLeases returns a function that opens one of several connections, which share the
// leases of the bench. They go to all nodes in turn, or to the leader.
func shareLeases[S system, C any](
	ctx context.Context, b *bench, s S, leaderOnly bool, connections int, open renewerOpener[S, C],
) (func(context.Context, int) (C, error), error) {
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	leases, err := b.grantLeases(ctx, s, "beat", b.size.leases)
	return func(ctx context.Context, n int) (C, error) {
		node := n % len(s.nodes())
		if leaderOnly {
			node = leader
		}
		return open(s, ctx, node, leasesOf(leases, n, connections))
	}, err
}

// measureRenewals measures connections with one heartbeat in flight on each.
func measureRenewals[S system](leaderOnly bool, open renewerOpener[S, driver.Client]) measurement {
	return on(func(ctx context.Context, b *bench, s S) (sample, error) {
		openNth, err := shareLeases(ctx, b, s, leaderOnly, b.size.connections, open)
		if err != nil {
			return nil, err
		}
		return b.measureClients(ctx, s, b.size.connections, 0, openNth)
	})
}

// measureLightly measures connections that send heartbeats at the rate of a light load.
func measureLightly[S system](open renewerOpener[S, driver.Client]) measurement {
	return on(func(ctx context.Context, b *bench, s S) (sample, error) {
		openNth, err := shareLeases(ctx, b, s, false, b.size.pipelines, open)
		if err != nil {
			return nil, err
		}
		rates, err := b.measureClients(ctx, s, b.size.pipelines, float64(b.lightRate()), openNth)
		if err != nil {
			return nil, err
		}
		return lightSample(rates, len(s.nodes())), nil
	})
}

// measurePipelines measures connections with b.size.depth heartbeats in flight on each.
func measurePipelines[S system](leaderOnly bool, open renewerOpener[S, driver.Pipeline]) measurement {
	return on(func(ctx context.Context, b *bench, s S) (sample, error) {
		openNth, err := shareLeases(ctx, b, s, leaderOnly, b.size.pipelines, open)
		if err != nil {
			return nil, err
		}
		return rateSample(driver.MeasurePipelines(ctx, driver.Load{
			Connections: b.size.pipelines, Duration: b.duration, Depth: b.size.depth, ProcessorTime: cpuTimeOf(s),
		}, openNth))
	})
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
