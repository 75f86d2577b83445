// Command sdkclients holds leases, sends numbered messages and handles them until SIGTERM, and then
// writes a report. The Makefile builds it with the Go client of the last release.
//
// Usage: sdkclients REPORT_FILE ENDPOINT...
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

const mailbox = "exchange"

func main() {
	reportFile, endpoints := os.Args[1], os.Args[2:]
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	r := &report{Sent: make(map[int]uint64), Handled: make(map[int]int)}

	var working sync.WaitGroup
	for i := range 6 {
		client := connect(clientsdk.Config{Endpoints: endpoints, Session: i%2 == 0})
		lease := register(client, fmt.Sprint("carried-", i))
		epoch := lease.Epoch()
		working.Go(func() {
			<-ctx.Done()
			r.checkLease(lease, epoch)
		})
	}
	reader := connect(clientsdk.Config{Endpoints: endpoints, Session: true})
	readerLease := register(reader, mailbox)
	log.Print("registered all leases")

	working.Go(func() { r.send(ctx, connect(clientsdk.Config{Endpoints: endpoints})) })
	working.Go(func() { r.read(ctx, reader, readerLease) })
	working.Wait()
	check(r.write(reportFile))
}

func connect(config clientsdk.Config) *clientsdk.Client {
	client, err := clientsdk.New(config)
	check(err)
	return client
}

// register returns a lease that the client renews until the process exits.
func register(client *clientsdk.Client, id string) *clientsdk.Lease {
	lease, err := client.Register(context.Background(), clientsdk.Registration{ID: id, Service: "carried", TTL: 10 * time.Second})
	check(err)
	return lease
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// report has the fields of the test's sdkReport.
type report struct {
	mu      sync.Mutex
	Sent    map[int]uint64
	Handled map[int]int
	Errors  []string
}

func (r *report) errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Errors = append(r.Errors, fmt.Sprintf(format, args...))
}

func (r *report) write(path string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}

func (r *report) checkLease(lease *clientsdk.Lease, want uint64) {
	epoch, valid := lease.Fence()
	if !valid || epoch != want {
		r.errorf("%s: got the epoch %d (valid: %t, error: %v), want the valid epoch %d", lease.ID(), epoch, valid, lease.Err(), want)
	}
}

// send tries each message until it is acknowledged.
func (r *report) send(ctx context.Context, client *clientsdk.Client) {
	for n := 0; ctx.Err() == nil; n++ {
		trying, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		sent, err := client.Send(trying, mailbox, clientsdk.Message{From: "upgrade", Body: n})
		cancel()
		if err != nil {
			r.errorf("message %d: %v", n, err)
			continue
		}

		r.mu.Lock()
		r.Sent[n] = sent.Offset
		r.mu.Unlock()
		time.Sleep(20 * time.Millisecond)
	}
}

func (r *report) read(ctx context.Context, client *clientsdk.Client, lease *clientsdk.Lease) {
	config := clientsdk.InboxConfig{OnGap: func(g wire.Gap) { r.errorf("gap %+v", g) }}
	err := client.Inbox(ctx, lease, config, r.handle)
	if ctx.Err() == nil {
		r.errorf("the inbox ended: %v", err)
	}
}

func (r *report) handle(_ context.Context, m clientsdk.Received) error {
	var n int
	if err := m.Decode(&n); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.Handled[n]++
	return nil
}
