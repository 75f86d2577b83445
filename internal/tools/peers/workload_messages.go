package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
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
	const overSession, overHTTP, theirs = "rollcall, session", "rollcall, HTTP", "NATS JetStream, 3 replicas, sync_interval always"
	fresh := &peer{"rollcall", startRollcall} // so that the second entry does not inherit the mail of the first
	return &workload{
		name:  "messages",
		title: "Durable messages",
		about: "64 senders, each with its own connection and one message in flight, send 256 bytes with a UUID for deduplication to 100 mailboxes or subjects in turn. " +
			"Nobody reads. Afterwards each mailbox must hold as many messages as were acknowledged.",
		columns: rateColumns(),
		entries: []*entry{
			{rollcallPeer, overSession, meansMajority, on(measureMessages((*rollcall).openSessionSender))},
			{fresh, overHTTP, meansMajority, on(measureMessages((*rollcall).openHTTPSender))},
			{natsPeer, theirs, meansJetStream, on(measureMessages((*natsCluster).openSender))},
		},
		ratios: []ratio{
			{work: "durable messages over WebSockets", ours: overSession, theirs: theirs, peer: "NATS", unit: "/s"},
			{work: "durable messages over HTTP", ours: overHTTP, theirs: theirs, peer: "NATS", unit: "/s"},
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

// sessionOK is the beginning of a session's response to a request that succeeded.
const sessionOK = `{"op":"ok"`

func (r *rollcall) openSessionSender(ctx context.Context, node int) (sender, error) {
	s, err := dialSocket(ctx, r.hosts[node], wire.PathSession, wire.SessionJSON)
	if err != nil {
		return sender{}, err
	}
	rid := 0
	return sender{func(_ context.Context, mailbox, id string) error {
		rid++
		_, err := s.callf(sessionOK, `{"op":"send","rid":%d,"to":"%s","id":"%s","body":%s}`, rid, mailbox, id, messageBody)
		return err
	}, s.Close}, nil
}

func (r *rollcall) openHTTPSender(ctx context.Context, node int) (sender, error) {
	c, err := dialHTTP(ctx, r.hosts[node])
	if err != nil {
		return sender{}, err
	}
	var body []byte
	return sender{func(_ context.Context, mailbox, id string) error {
		body = fmt.Appendf(body[:0], `{"id":"%s","body":%s}`, id, messageBody)
		_, err := c.exchange(c.composeRequest("POST", "/v1/mailboxes/"+mailbox+"/messages", body))
		return err
	}, c.Close}, nil
}

func (r *rollcall) countMessages(ctx context.Context, mailbox string) (int, error) {
	c, err := dialHTTP(ctx, r.hosts[0])
	if err != nil {
		return 0, err
	}
	defer c.Close()
	body, err := c.exchange(c.composeRequest("GET", "/v1/mailboxes/"+mailbox+"?consistency=linearizable", nil))
	if err != nil {
		return 0, err
	}
	var counts wire.Mailbox
	if err := json.Unmarshal(body, &counts); err != nil {
		return 0, fmt.Errorf("read the counts of a mailbox: %w", err)
	}
	return counts.Pending, nil
}
