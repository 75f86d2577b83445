package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// sessionHolder renews a lease over sessions, for which the SDK needs a real network. It renews
// every third of the TTL, and tries the next node after a sixth. Each attempt has a new seq, because a
// repeated one does not extend the lease, and on a slow disk every attempt times out.
type sessionHolder struct {
	*trial
	lease wire.Grant
	at    int             // index of the host
	ws    *websocket.Conn // nil while there is no session
}

// startSessionHolders spreads the holders over the nodes, and their renewals over time.
func (r *trial) startSessionHolders() (stop func()) {
	const holders = 6
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	for i := range holders {
		h := &sessionHolder{trial: r, at: i, lease: r.grantLease(r.awaitLeader(), fmt.Sprint("session-", i), shortestTTL)}
		running.Go(func() { h.run(ctx) })
		sleep(shortestTTL / 3 / holders)
	}
	return func() { cancel(); running.Wait() }
}

func (h *sessionHolder) run(ctx context.Context) {
	defer h.moveOn()
	began := time.Now()
	for seq := 1; ctx.Err() == nil; seq++ {
		switch got := h.renew(seq); {
		case got["op"] == wire.OpOK:
			backoff.Sleep(ctx, shortestTTL/3-time.Since(began)%(shortestTTL/3))
		case got["op"] == wire.OpError && got["retryable"] != true:
			h.t.Errorf("%s was renewed all the time, but got %v", h.lease.ID, got)
			return
		default:
			h.moveOn()
			sleep(50 * time.Millisecond)
		}
	}
}

// renew returns the response to one attempt, or nil.
func (h *sessionHolder) renew(seq int) map[string]any {
	deadline := time.Now().Add(shortestTTL / 6)
	if h.ws == nil {
		h.ws, _ = h.dialSessionWithin(h.hosts[h.at%len(h.hosts)], time.Until(deadline))
	}
	if h.ws == nil || h.ws.WriteJSON(map[string]any{"op": "heartbeat", "rid": seq, "id": h.lease.ID, "epoch": h.lease.Epoch, "seq": seq}) != nil {
		return nil
	}
	h.ws.SetReadDeadline(deadline)
	for {
		var got map[string]any
		if h.ws.ReadJSON(&got) != nil || got["rid"] != nil {
			return got
		}
	}
}

func (h *sessionHolder) moveOn() {
	if h.ws != nil {
		h.ws.Close()
	}
	h.ws, h.at = nil, h.at+1
}
