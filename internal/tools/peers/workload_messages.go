package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

const (
	mailboxes   = 100
	clusterSize = 3 // nodes that serve clients
)

// messageBody is a JSON string of 256 bytes.
var messageBody = []byte(`"` + strings.Repeat("0123456789abcdef", 16)[:254] + `"`)

var errNotStored = errors.New("the stored messages are not the acknowledged ones")

// mailServer is a system that stores messages.
type mailServer interface {
	server

	// countMessages returns the number of messages that a mailbox holds.
	countMessages(ctx context.Context, mailbox string) (int, error)
}

// sender sends messages over one connection. send returns when the message is durable.
// The system deduplicates messages by their id.
type sender struct {
	send  func(ctx context.Context, mailbox, id string) error
	close func()
}

func messageWorkload() *workload {
	const overSession, overHTTP, theirs = "rollcall, Send with a session", "rollcall, Send", "NATS JetStream, 3 replicas, sync_interval always"
	return &workload{
		name:  "messages",
		title: "Durable messages",
		about: "64 senders, each with its own connection and one message in flight, send 256 bytes with a UUID for deduplication to 100 mailboxes or subjects in turn. " +
			"Nobody reads. Afterwards each mailbox must hold as many messages as were acknowledged.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, overHTTP, goSDK, meansMajority, on(measureMessages(sdkSender(sdkDefaults)))},
			{rollcallPeer.afresh(), overSession, goSDK, meansMajority, on(measureMessages(sdkSender(sdkSession)))},
			{natsPeer, theirs, natsGo, meansJetStream, on(measureMessages((*natsCluster).openSender))},
		},
		ratios: []ratio{
			{work: "durable messages", ours: overHTTP, theirs: theirs, peer: "NATS", unit: "/s"},
			{work: "durable messages, with sessions", ours: overSession, theirs: theirs, peer: "NATS", unit: "/s"},
		},
	}
}

func measureMessages[S mailServer](open func(s S, ctx context.Context, node int) (sender, error)) func(context.Context, *bench, S) (sample, error) {
	return func(ctx context.Context, b *bench, s S) (sample, error) {
		var names [mailboxes]string
		var acknowledged [mailboxes]atomic.Int64
		for i := range names {
			names[i] = "box-" + strconv.Itoa(i)
		}
		got, err := b.measureClients(ctx, s, b.size.writers, func(ctx context.Context, n int) (driver.Client, error) {
			c, err := open(s, ctx, n%clusterSize)
			box := n
			return client{func(ctx context.Context) error {
				box = (box + 1) % mailboxes
				acknowledged[box].Add(1) // a failure voids the measurement
				return c.send(ctx, names[box], uuid.NewString())
			}, c.close}, err
		})
		if err != nil {
			return nil, err
		}
		for i, name := range names {
			stored, err := s.countMessages(ctx, name)
			if err != nil {
				return nil, err
			}
			if want := acknowledged[i].Load(); int64(stored) != want {
				return nil, fmt.Errorf("%w: %s holds %d, not %d", errNotStored, name, stored, want)
			}
		}
		return got, nil
	}
}
