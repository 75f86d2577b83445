// Package driver is the part of a load driver that does not depend on the system
// under test: schedules of requests, counts, latencies, and a lean reader for
// responses of HTTP/1.1. It imports no other package of rollcall, and neither cobra
// nor the SDK, because two programs are built on it:
//
//   - `rollcall bench` (package loadgen) drives a cluster that somebody else runs.
//     It knows rollcall's contract, counts failures by their code, continues after
//     them, and checks what it is told: order, gaps, lost leases.
//   - `make bench-peers` (the module internal/tools/peers) starts rollcall and its peers
//     itself and compares them. It implements Client and Pipeline for each of them,
//     and MeasureClients and MeasurePipelines drive these. A failure makes a
//     measurement void, since a figure with failures in it cannot be compared.
//
// Their scenarios with watches, silent leases and killed leaders stay apart for the
// same reason: those of `rollcall bench` check promises that only rollcall makes.
package driver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// Client is one connection to a system under test, with one request in flight.
type Client interface {
	SendRequest(ctx context.Context) error // sends the next request and waits for its response
	Close()
}

// Pipeline is one connection on which several requests may be in flight. Responses
// come in the order of the requests. One goroutine sends while another receives.
type Pipeline interface {
	Send() error    // sends one request, or buffers it until Flush
	Flush() error   // sends the buffered requests
	Receive() error // reads one response
	Close()
}

// Load says how hard a measurement drives a system.
type Load struct {
	Connections int
	Duration    time.Duration // of the measurement; a warm-up of a fifth of it comes before
	Depth       int           // requests in flight on each connection; pipelines only

	// CPUTime returns the CPU time that the servers have used since
	// they started. If it is nil, the measurement has none.
	CPUTime func() (time.Duration, error)
}

// warmUpPart is the part of a measurement's duration that the warm-up takes. In
// it, connections grow their buffers and servers grow their stacks.
const warmUpPart = 5

// Measurement is the result of a load.
type Measurement struct {
	Requests int64
	Took     time.Duration
	CPUTime  time.Duration // of the servers during the measurement
	Latency  *Histogram
}

// MeasureClients opens the clients of a load and lets each send one request after
// the other. The first error ends the measurement.
func MeasureClients(ctx context.Context, load Load, open func(ctx context.Context, number int) (Client, error)) (Measurement, error) {
	return measure(ctx, load, open, func(ctx context.Context, c Client, until time.Time, latency *Histogram) error {
		for from := time.Now(); from.Before(until) && ctx.Err() == nil; from = time.Now() {
			if err := c.SendRequest(ctx); err != nil {
				return err
			}
			Record(latency, time.Since(from))
		}
		return nil
	})
}

// MeasurePipelines opens the pipelines of a load and keeps load.Depth requests in
// flight on each. The first error ends the measurement.
func MeasurePipelines(ctx context.Context, load Load, open func(ctx context.Context, number int) (Pipeline, error)) (Measurement, error) {
	return measure(ctx, load, open, func(ctx context.Context, c Pipeline, until time.Time, latency *Histogram) error {
		return SendPipelined(ctx, c, load.Depth, func() bool { return time.Now().Before(until) }, latency)
	})
}

// measure opens the connections of a load, drives all of them at the same time, and
// adds up their latencies. C is the type of a connection.
func measure[C interface{ Close() }](
	ctx context.Context, load Load, open func(context.Context, int) (C, error),
	drive func(ctx context.Context, c C, until time.Time, latency *Histogram) error,
) (Measurement, error) {
	connections, err := OpenAll(ctx, load.Connections, open)
	defer CloseAll(connections)
	if err != nil {
		return Measurement{}, err
	}
	driveAll := func(during time.Duration) (*Histogram, error) {
		latencies := make([]*Histogram, len(connections))
		for i := range latencies {
			latencies[i] = NewHistogram()
		}
		until := time.Now().Add(during)
		err := RunAll(ctx, len(connections), func(ctx context.Context, i int) error {
			return drive(ctx, connections[i], until, latencies[i])
		})
		sum := NewHistogram()
		for _, latency := range latencies {
			sum.Merge(latency)
		}
		return sum, err
	}
	if _, err := driveAll(load.Duration / warmUpPart); err != nil {
		return Measurement{}, fmt.Errorf("warm up: %w", err)
	}
	if load.CPUTime == nil {
		load.CPUTime = func() (time.Duration, error) { return 0, nil }
	}
	before, err := load.CPUTime()
	if err != nil {
		return Measurement{}, err
	}
	began := time.Now()
	latency, err := driveAll(load.Duration)
	took := time.Since(began)
	after, err2 := load.CPUTime()
	return Measurement{
		Requests: latency.TotalCount(), Took: took, CPUTime: after - before, Latency: latency,
	}, errors.Join(err, err2)
}

// OpenAll opens n connections, one after the other. After an error it returns those
// that are open, and the caller closes them.
func OpenAll[C any](ctx context.Context, n int, open func(ctx context.Context, number int) (C, error)) ([]C, error) {
	var connections []C
	for i := range n {
		c, err := open(ctx, i)
		if err != nil {
			return connections, fmt.Errorf("connect: %w", err)
		}
		connections = append(connections, c)
	}
	return connections, nil
}

// CloseAll closes connections.
func CloseAll[C interface{ Close() }](connections []C) {
	for _, c := range connections {
		c.Close()
	}
}

// RunAll runs n parts at the same time and returns when all have finished. The
// first error cancels the context of the others.
func RunAll(ctx context.Context, n int, run func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var parts sync.WaitGroup
	for i := range n {
		parts.Go(func() {
			if err := run(ctx, i); err != nil {
				cancel(err)
			}
		})
	}
	parts.Wait()
	return context.Cause(ctx)
}

// SendPipelined sends requests for as long as more returns true, with at most depth
// of them in flight, and returns when the last response was read. The latency of a
// request counts from its sending until its response was read.
func SendPipelined(ctx context.Context, c Pipeline, depth int, more func() bool, latency *Histogram) error {
	slots := make(chan struct{}, depth) // holds one value for each request in flight
	sent := make(chan time.Time, depth)
	return RunAll(ctx, 2, func(ctx context.Context, part int) error {
		if part == 0 {
			defer close(sent)
			return sendRequests(ctx, c, more, slots, sent)
		}
		return receiveResponses(c, slots, sent, latency)
	})
}

func sendRequests(ctx context.Context, c Pipeline, more func() bool, slots chan<- struct{}, sent chan<- time.Time) error {
	for more() {
		if err := waitForSlot(ctx, c, slots); err != nil {
			return err
		}
		now := time.Now()
		if err := c.Send(); err != nil {
			return err
		}
		sent <- now // never blocks: the channel has room for as many times as there are slots
	}
	return c.Flush()
}

// waitForSlot takes a slot. If none is free, it flushes first, so that the requests
// whose responses will free one are on their way.
func waitForSlot(ctx context.Context, c Pipeline, slots chan<- struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	default:
	}
	if err := c.Flush(); err != nil {
		return err
	}
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func receiveResponses(c Pipeline, slots <-chan struct{}, sent <-chan time.Time, latency *Histogram) error {
	for at := range sent {
		if err := c.Receive(); err != nil {
			return err
		}
		Record(latency, time.Since(at))
		<-slots
	}
	return nil
}
