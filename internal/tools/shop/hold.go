package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const heldLeases = 10

// holder holds leases and a lock with the default TTL, and registers further leases all the time.
type holder struct {
	name   string // of the pod
	client *clientsdk.Client
	lock   *clientsdk.Lock

	stopWriting context.CancelFunc
	writer      sync.WaitGroup

	// The epochs that the cluster has acknowledged, by id. Read written only after the writer has ended.
	held, written map[string]uint64
}

// hold listens once it has its leases and its lock. A request for /finish ends the writes.
func hold() error {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		return err
	}
	defer client.Close()

	h := &holder{
		name:    os.Getenv("HOSTNAME"),
		client:  client,
		held:    map[string]uint64{},
		written: map[string]uint64{},
	}
	if err := h.acquire(context.Background()); err != nil {
		return err
	}

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	h.stopWriting = stop
	h.writer.Go(func() { h.write(ctx) })

	http.HandleFunc("/finish", h.finish)
	return http.ListenAndServe(address, nil)
}

func (h *holder) acquire(ctx context.Context) (err error) {
	for range heldLeases {
		lease, err := h.client.Register(ctx, clientsdk.Registration{})
		if err != nil {
			return err
		}
		h.held[lease.ID()] = lease.Epoch()
	}
	h.lock, err = h.client.Acquire(ctx, "held-"+h.name)
	return err
}

func (h *holder) write(ctx context.Context) {
	registration := wire.Registration{TTLMS: time.Hour.Milliseconds()}
	for i := 0; backoff.Sleep(ctx, 50*time.Millisecond); i++ {
		id := fmt.Sprint("write-", h.name, "-", i)
		grant, err := h.client.Grant(ctx, id, registration, clientsdk.GrantOptions{})
		if err == nil {
			h.written[id] = grant.Epoch
		}
	}
}

// finish responds with the epochs that were acknowledged, and with those that the cluster has now.
func (h *holder) finish(w http.ResponseWriter, r *http.Request) {
	h.stopWriting()
	h.writer.Wait()

	alive := map[string]uint64{}
	for lease, err := range h.client.AliveAll(r.Context(), clientsdk.Query{}, clientsdk.Linearizable) {
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		alive[lease.ID] = lease.Epoch
	}

	outcome := map[string]any{"Held": h.held, "Written": h.written, "Alive": alive}
	if loss := context.Cause(h.lock.Context()); loss != nil {
		outcome["LockLoss"] = loss.Error()
	}
	if err := json.NewEncoder(w).Encode(outcome); err != nil {
		log.Print(err)
	}
}
