package clientsdk

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/transfer"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// InboxConfig tunes [Client.Inbox].
type InboxConfig struct {
	Workers int           // concurrent handlers (default 1); several keep no order
	Batch   int           // messages read ahead (default 100, at most 1,000)
	Wait    time.Duration // of one long poll (default 20 s)

	OnGap func(wire.Gap) // reports messages that expired unread
}

func (c InboxConfig) withDefaults() (InboxConfig, error) {
	orDefault(&c.Workers, 1)
	orDefault(&c.Batch, 100)
	orDefault(&c.Wait, 20*time.Second)
	if c.Batch > wire.MaxLimit {
		return c, call.InvalidField("batch", "an inbox holds at most 1,000 messages")
	}
	c.Workers = min(c.Workers, c.Batch)
	c.Wait = min(c.Wait, wire.MaxWait)
	return c, nil
}

// Inbox calls handler for each message in the mailbox of l's id, including mail from before l was
// registered. It blocks, and retries through outages, until ctx ends, the lease ends for good, or the
// cluster refuses the token. It then cancels the handler's context, waits for the handler, and returns
// the cause, never nil. Run one Inbox per id: a mailbox is no work queue.
//
// If handler returns nil, the message is acknowledged. Delivery is at least once, so make the handler
// idempotent. After an error or a panic the message comes again, with growing pauses, until its TTL is
// over. It then becomes a dead letter; see also [GiveUp]. Other clients can read the error's text.
//
// With one worker, messages come in order. A failing one holds back all later ones, by default for up
// to 24 h, unless it came from a ticket or was sent to a service or a person.
//
// The handler is called only while the lease is certainly held. If another process takes the id, the
// handler's context ends with a [*LostError].
func (c *Client) Inbox(ctx context.Context, l *Lease, config InboxConfig, handler func(context.Context, Received) error) error {
	if err := c.checkUsable(); err != nil {
		return err
	}
	maxQueued := config.Batch
	if maxQueued <= 0 {
		maxQueued = wire.MaxLimit // the node pushes them anyway, and would have to send them again
	}
	followsTTL := c.config.LowTraffic && config.Wait <= 0
	config, err := config.withDefaults()
	if err != nil {
		return err
	}
	ctx, cancel := c.untilClosed(ctx)
	defer cancel(context.Canceled)
	b := &inbox{client: c, lease: l, config: config, handle: handler, maxQueued: maxQueued, followsTTL: followsTTL}

	// With Registration.Reclaim the lease may get its id back. The inbox then continues with the oldest message.
	for {
		if err := l.awaitValid(ctx, 0); err != nil {
			return err
		}
		b = b.restart()
		err := b.handleMail(ctx)
		if taken, ok := errors.AsType[*LostError](err); !ok || taken.Final || ctx.Err() != nil {
			return err
		}
	}
}

// inbox is one call of Client.Inbox, up to the time when another process takes the id.
type inbox struct {
	client *Client
	lease  *Lease
	id     string // of the lease and its mailbox
	config InboxConfig
	handle func(context.Context, Received) error
	gap    uint64             // gaps up to this offset were reported; used only by the reader
	read   transport.ReadTime // of the last page; likewise
	pager  transfer.Pager     // likewise

	maxQueued  int  // limit of pushed messages that wait for the reader; at least Batch
	followsTTL bool // see idleWait

	work      chan delivery // the reader sends messages to the workers, and closes it
	room      chan struct{} // of capacity 1: there is room for more messages
	ready     chan struct{} // of capacity 1: a message was handled
	closing   chan struct{} // closed when all workers have ended
	pushReady chan struct{} // of capacity 1: the session has pushed a message or has changed its link

	mu            sync.Mutex              // guards the fields below
	busy          map[string]uint64       // the messages that are held: offset by id
	cancelRequest context.CancelCauseFunc // cancels the request for messages; nil if there is none
	recent        map[string]settlement   // by id: messages that were settled since the request for messages was sent
	handled       []handledMessage        // messages to settle; they are in busy too, which Batch limits
	revision      uint64                  // that a node needs to serve a request: of the last ack or nack, or of the lease
	rewind        uint64                  // the lowest offset to read again; 0 if there is none
	pushes        pushState
	order         orderState
}

// restart returns an inbox that begins with the oldest message of the mailbox. It takes
// over the messages that were handled and not settled yet, so that they are settled and not
// handled again. It reads from a node that has the lease, and so the acks of all earlier epochs.
func (b *inbox) restart() *inbox {
	n := &inbox{
		client: b.client, lease: b.lease, id: b.lease.ID(), config: b.config, handle: b.handle, gap: b.gap,
		work: make(chan delivery), room: make(chan struct{}, 1), ready: make(chan struct{}, 1),
		closing: make(chan struct{}), pushReady: make(chan struct{}, 1), busy: map[string]uint64{}, recent: map[string]settlement{},
		handled: b.handled, order: b.order, revision: max(b.revision, b.lease.Revision()),
		maxQueued: b.maxQueued, followsTTL: b.followsTTL,
	}
	if b.client.meter.quality().P95 > lanRoundTrip {
		n.pager.ItemBytes = guessedMessageSize
	}
	for _, v := range n.handled {
		n.busy[v.message.ID] = v.message.Offset
	}
	notify.Wake(n.ready)
	return n
}

// handleMail starts the workers, reads messages, and waits until all goroutines have ended.
// It returns why the inbox has ended. If that is a *LostError that is not final, another
// process holds the id now.
//
// Messages that were handled before the end are still acknowledged, for at most
// Config.RequestTimeout, even if a handler has called Lease.Leave. An error that a handler returns
// after the end is ignored, and its message is not nacked.
func (b *inbox) handleMail(ctx context.Context) error {
	if s := b.client.session; s != nil {
		defer s.subscribeInbox(b)()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var workers, others sync.WaitGroup // if the client is closed, none starts and ctx ends
	for range b.config.Workers {
		b.client.spawnIn(&workers, func() { b.handleMessages(ctx) })
	}
	b.client.spawnIn(&others, func() { b.settleHandled(ctx) })
	b.client.spawnIn(&others, func() { cancel(b.awaitLoss(ctx)) })
	err := b.readMessages(ctx)
	cancel(err)
	close(b.work)
	workers.Wait()
	close(b.closing)
	others.Wait()
	return err
}

// awaitLoss returns when the lease has ended for good, another process holds the id, or ctx ends.
func (b *inbox) awaitLoss(ctx context.Context) error {
	var taken *LostError
	if err := b.lease.await(ctx, func(h *heldLease) bool { taken = h.takenByOther(); return taken != nil }); err != nil {
		return err
	}
	return taken
}
