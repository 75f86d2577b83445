package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// yardstickWorkload measures what the machine does if a server has nothing to do.
func yardstickWorkload() *workload {
	return &workload{
		name:    "machine",
		title:   "The machine",
		about:   "The same closed loop over 512 connections against a Go server that does nothing, and a write of 4 KiB with fdatasync, one after another.",
		columns: rateColumns(),
		entries: []*entry{
			{machinePeer, "an empty net/http server", handWritten, "reads the body, responds with 137 bytes", on(measureEmptyHTTP)},
			{machinePeer, "the disk: 4 KiB and fdatasync", handWritten, "on this machine's disk", measureDisk},
		},
	}
}

func measureEmptyHTTP(ctx context.Context, b *bench, g *group) (sample, error) {
	heartbeat := []byte(`{"epoch":4711,"seq":1}`)
	return b.measureClients(ctx, g, b.size.connections, func(ctx context.Context, n int) (driver.Client, error) {
		c, err := dialHTTP(ctx, g.hosts[0])
		if err != nil {
			return nil, err
		}
		request := c.composeRequest("POST", fmt.Sprintf("/v1/leases/%s/heartbeat", leaseID("yard", n)), heartbeat)
		return client{func(context.Context) error {
			_, err := c.exchange(request)
			return err
		}, c.Close}, nil
	})
}

func measureDisk(ctx context.Context, b *bench, _ server) (sample, error) {
	f, err := os.Create(filepath.Join(b.place.dir, "yardstick"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	page := make([]byte, 4<<10)
	load := driver.Load{Connections: 1, Duration: min(b.duration, time.Second)}
	figures, err := rateSample(driver.MeasureClients(ctx, load, func(context.Context, int) (driver.Client, error) {
		return client{func(context.Context) error {
			if _, err := f.Write(page); err != nil {
				return err
			}
			return os.NewSyscallError("fdatasync", syscall.Fdatasync(int(f.Fd())))
		}, func() {}}, nil
	}))
	if err != nil {
		return nil, err
	}
	figures[3] = unknown // there is no server
	return figures, nil
}

// yardstickArgument makes this program serve the yardsticks, on the address that follows it.
const yardstickArgument = "yardsticks"

// emptyAnswer has the length of rollcall's answer to a heartbeat.
var emptyAnswer = make([]byte, 137)

// startYardsticks starts a process with an empty HTTP server.
func startYardsticks(ctx context.Context, b *bench) (server, error) {
	g := &group{hosts: []string{b.place.port(0)}}
	if err := g.start(b.place.dir, "yardsticks", thisProgram, yardstickArgument, g.hosts[0]); err != nil {
		return g, err
	}
	return g, waitListening(ctx, g, g.hosts[0])
}

// serveYardsticks serves until the process is killed.
func serveYardsticks(address string) {
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(serveEmpty)))
}

func serveEmpty(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // an error means that the client has hung up
	_, _ = w.Write(emptyAnswer)
}
