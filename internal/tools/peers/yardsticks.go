package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

// yardstickWorkload measures what the machine does if a server has nothing to do.
func yardstickWorkload() *workload {
	return &workload{
		name:    "machine",
		title:   "The machine",
		about:   "The same closed loop over 512 connections against servers that do nothing, in Go, and a write of 4 KiB with fdatasync, one after another.",
		columns: rateColumns(),
		entries: []*entry{
			{machinePeer, "an empty net/http server", "reads the body, responds with 137 bytes", on(measureEmptyHTTP)},
			{machinePeer, "a TCP echo of 128 bytes", "", on(measureEcho)},
			{machinePeer, "the disk: 4 KiB and fdatasync", "on this machine's disk", on(measureDisk)},
		},
	}
}

func measureEmptyHTTP(ctx context.Context, b *bench, y *yardsticks) (sample, error) {
	heartbeat := []byte(`{"epoch":4711,"seq":1}`)
	return b.measureClients(ctx, y, b.size.connections, 0, func(ctx context.Context, n int) (driver.Client, error) {
		c, err := dialHTTP(ctx, y.httpAddr)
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

func measureEcho(ctx context.Context, b *bench, y *yardsticks) (sample, error) {
	return b.measureClients(ctx, y, b.size.connections, 0, func(ctx context.Context, _ int) (driver.Client, error) {
		conn, err := dial(ctx, y.echoAddr)
		if err != nil {
			return nil, err
		}
		sent, received := make([]byte, 128), make([]byte, 128)
		return client{func(context.Context) error {
			if _, err := conn.Write(sent); err != nil {
				return err
			}
			_, err := io.ReadFull(conn, received)
			return err
		}, func() { conn.Close() }}, nil
	})
}

func measureDisk(ctx context.Context, b *bench, y *yardsticks) (sample, error) {
	f, err := os.Create(filepath.Join(y.dir, "yardstick"))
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

// yardstickArgument makes this program serve the yardsticks, on the two addresses that
// follow it.
const yardstickArgument = "yardsticks"

// emptyAnswer has the length of rollcall's answer to a heartbeat.
var emptyAnswer = make([]byte, 137)

// yardsticks is a process with an empty HTTP server and a TCP echo.
type yardsticks struct {
	group
	httpAddr string
	echoAddr string
	dir      string // on the disk to which all servers write
}

func startYardsticks(ctx context.Context, b *bench) (server, error) {
	y := &yardsticks{httpAddr: b.place.port(0), echoAddr: b.place.port(1), dir: b.place.dir}
	self, err := os.Executable()
	if err != nil {
		return y, err
	}
	if err := y.start(y.dir, "yardsticks", self, yardstickArgument, y.httpAddr+","+y.echoAddr); err != nil {
		return y, err
	}
	return y, waitReady(ctx, y, func(ctx context.Context) error {
		nc, err := dial(ctx, y.echoAddr) // the echo listens last
		if err != nil {
			return err
		}
		return nc.Close()
	})
}

// serveYardsticks serves until the process is killed. The HTTP server listens before the
// echo does, so a client that reaches the echo can reach both.
func serveYardsticks(addresses string) {
	httpAddr, echoAddr, _ := strings.Cut(addresses, ",")
	web, echo := mustListen(httpAddr), mustListen(echoAddr)
	go func() { log.Fatal(http.Serve(web, http.HandlerFunc(serveEmpty))) }()
	for {
		nc, err := echo.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go serveEcho(nc)
	}
}

func mustListen(address string) net.Listener {
	l, err := net.Listen("tcp", address)
	if err != nil {
		log.Fatal(err)
	}
	return l
}

func serveEmpty(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // an error means that the client has hung up
	_, _ = w.Write(emptyAnswer)
}

func serveEcho(nc net.Conn) {
	defer nc.Close()
	buffer := make([]byte, 4<<10)
	for {
		n, err := nc.Read(buffer)
		if err != nil {
			return
		}
		if _, err := nc.Write(buffer[:n]); err != nil {
			return
		}
	}
}
