package api

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// recordRedelivery commits that the nacked ones among messages are being delivered again, so
// that an ack with up_to ends them on any node. It passes queued to Node.Do.
//
// Reads work without a quorum, so a failure is ignored: up_to keeps sparing the messages, and
// their next delivery tries again.
func (s *Server) recordRedelivery(ctx context.Context, who caller, box registry.Identity, messages []registry.Message, queued func()) {
	if !slices.ContainsFunc(messages, func(m registry.Message) bool { return m.Attempts > 0 }) {
		return
	}
	var cmd *registry.Redeliver
	s.node.View(func(r *registry.Replica, _ time.Duration) { cmd = r.Redelivery(box.NS, box.ID, messages) })
	if cmd == nil || s.node.Status().Leader == "" {
		return
	}
	tenant, cost := who.tenant(), writeCost(0) // every reader of the mailbox proposes the same command
	if s.shares.Acquire(tenant, writePool, cost) != nil {
		return
	}
	defer s.shares.Release(tenant, writePool, cost)
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	_, _ = s.node.Do(ctx, cmd, queued)
}

// goSDKUserAgent is the User-Agent of every release of package clientsdk.
const goSDKUserAgent = "rollcall-go"

// recordRedelivery is Server.recordRedelivery for messages that are about to be pushed. It waits
// only until the command is queued ahead of the client's ack, because the writer also sends the
// responses to heartbeats.
//
// A push to the Go SDK does not count. The SDK discards it unless an inbox runs, and an inbox
// acknowledges by id, so a program that uses up_to has not seen it.
func (w *writer) recordRedelivery(box registry.Identity, messages []registry.Message) {
	if len(messages) == 0 || w.isGoSDK {
		return
	}
	queued := make(chan struct{})
	w.workers.Go(func() {
		resume := sync.OnceFunc(func() { close(queued) })
		defer resume()
		defer w.server.logPanic("recording a redelivery")
		w.server.recordRedelivery(context.Background(), w.caller, box, messages, resume)
	})
	<-queued
}
