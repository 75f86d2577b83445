package clientsdk

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/callback"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// InboxConfig has the limits of an inbox.
type InboxConfig struct {
	Workers int           // limit of messages that are handled at the same time (default 1, which handles them one after another)
	Batch   int           // limit of messages that were read and are not acknowledged yet (default 100, at most 1,000); each has up to 64 KiB. By default up to 1,000 smaller ones that a session has pushed may wait besides
	Wait    time.Duration // how long one request waits for new messages (default 20 s, at most 5 minutes); see also Config.LowTraffic

	// OnGap is called with the offsets of messages that expired before this inbox could
	// read them. If it panics or calls runtime.Goexit, that ends only this call and is
	// logged. nil: not called.
	OnGap func(wire.Gap)
}

func (c InboxConfig) withDefaults() (InboxConfig, error) {
	orDefault(&c.Workers, 1)
	orDefault(&c.Batch, 100)
	orDefault(&c.Wait, 20*time.Second)
	if c.Batch > wire.MaxLimit {
		return c, invalidField("batch", "an inbox holds at most 1,000 messages")
	}
	c.Workers = min(c.Workers, c.Batch)
	c.Wait = min(c.Wait, wire.MaxWait)
	return c, nil
}

// Inbox reads the messages in the mailbox of a lease and calls handler for each of them. It
// also handles messages that were sent during earlier epochs. It returns when ctx ends or
// the lease is lost for good.
//
// Handling begins in the order of the offsets. If handler returns nil, the message is
// acknowledged. It can come again only if the acknowledgement does not arrive, so each
// message is handled at least once. If handler returns an error, panics or calls
// runtime.Goexit, the message is nacked and comes again later. The reason is the text
// of the error, as for [Lease.LeaveFailed], or the place of the panic. After
// too many failures it becomes a dead letter. An inbox never handles a message in two
// workers at the same time. A mailbox should have only one inbox. A message whose TTL
// runs out before its turn is neither handled nor acknowledged.
//
// The handler is called only while the lease is certainly held ([Lease.Valid]). If another
// process takes the id, it gets the messages too, so the context of the handler ends with
// the *LostError. With Registration.Reclaim, the inbox goes on when the lease has the id
// again, beginning with the oldest message.
//
// The inbox sizes its requests by the speed of the link, so that heartbeats get through beside a
// backlog. It waits for a response as long as bytes arrive.
//
// When the inbox ends, the context of the handler ends too, and Inbox waits for the
// handler. It still acknowledges the messages that were handled until then, for at most
// Config.RequestTimeout, even if the handler itself has called [Lease.Leave]. An error that
// the handler returns after the end is ignored, and the message is not given back.
//
// Inbox returns the cause of ctx's end, the reason why the lease has ended, or the error if
// the cluster refuses for good to return messages, because a field or the token is wrong.
// If nodes cannot be reached or have no leader, it keeps trying. With Config.TokenFile, it
// also waits for a token that has expired or was revoked to be replaced.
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

const (
	// pageTime is how long a page may occupy the link, or an eighth of the TTL if that is shorter. A
	// heartbeat's response waits behind the page, and is overdue after a sixth of the TTL.
	pageTime = 1250 * time.Millisecond
	// guessedMessageSize bounds the first page behind a proxy that drops wire.HeaderPageBytes. A link
	// that carries a request and its response within lanRoundTrip needs no such bound.
	guessedMessageSize = 1 << 10
	lanRoundTrip       = 10 * time.Millisecond
)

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
	revision      uint64                  // of the last acknowledged or given back message
	rewind        uint64                  // the lowest offset to read again; 0 if there is none
	pushes        pushState
}

// restart returns an inbox that begins with the oldest message of the mailbox. It takes
// over the messages that were handled and not settled yet, so that they are settled and not
// handled again.
func (b *inbox) restart() *inbox {
	n := &inbox{
		client: b.client, lease: b.lease, id: b.lease.ID(), config: b.config, handle: b.handle, gap: b.gap,
		work: make(chan delivery), room: make(chan struct{}, 1), ready: make(chan struct{}, 1),
		closing: make(chan struct{}), pushReady: make(chan struct{}, 1), busy: map[string]uint64{}, recent: map[string]settlement{},
		handled: b.handled, revision: b.revision, maxQueued: b.maxQueued, followsTTL: b.followsTTL,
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

// emptyPause is the pause after an answer that came at once and had no new message. That
// happens when a message is due again and is being handled here: the node returns it until
// it is settled.
var emptyPause = transport.Retry{Base: 50 * time.Millisecond, Max: time.Second}

// errReadAgain cancels the request for messages, so that the reader goes back to a message
// that could not be settled, or to the pushes of the session.
var errReadAgain = errors.New("the inbox goes back to an earlier message")

// readPosition says how far an inbox has read its mailbox.
type readPosition struct {
	after  uint64 // all messages up to this offset were passed to workers
	failed int    // failed requests in a row
	empty  int    // answers in a row that came at once and had no new message
	begun  bool   // at least one request was answered
	stuck  bool   // the last page had only messages that the inbox holds already
	epoch  uint64 // the lease's epoch when the reader began to wait for the last page

	asked   time.Duration // the pause that the last answer asked for
	denials transport.Denials
}

// readMessages passes messages to the workers until ctx ends or the cluster refuses to
// return messages.
func (b *inbox) readMessages(ctx context.Context) error {
	var r readPosition
	for {
		if err := backoff.Wait(ctx, max(b.client.transport.Retry.PauseBefore(r.failed), emptyPause.PauseBefore(r.empty), r.asked)); err != nil {
			return err
		}
		if err := b.awaitRoom(ctx, 0); err != nil {
			return err
		}
		b.goBack(&r)
		r.epoch = b.lease.Epoch()
		began := time.Now()
		page, err := b.nextPage(ctx, &r)
		r.asked = RetryAfter(err)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, errReadAgain):
			continue
		case err == nil:
			r.failed, r.denials, r.begun = 0, 0, true
		case !b.client.transport.AwaitsToken(err) && r.denials.IsFinal(b.client.transport, err, r.begun, r.begun):
			return err
		default:
			b.client.transport.ReportRefusal("inbox", err)
			r.failed++
			continue
		}
		if err := b.passToWorkers(ctx, &r, page, time.Since(began)); err != nil {
			return err
		}
	}
}

// goBack makes the reader read a message again that could not be settled. It has to request
// the message, because a session pushes it only once.
func (b *inbox) goBack(r *readPosition) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rewind != 0 {
		r.after, b.rewind = min(r.after, b.rewind-1), 0
		b.pushes.behind = true
	}
}

// awaitRoom waits until the workers may get another message. unpassed is the number of held messages
// that the reader has not passed to them yet.
func (b *inbox) awaitRoom(ctx context.Context, unpassed int) error {
	for b.roomLeft()+unpassed <= 0 {
		select {
		case <-b.room:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// roomLeft returns how many more messages the inbox may hold.
func (b *inbox) roomLeft() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.config.Batch - len(b.busy)
}

// requestPage requests messages from a node that knows which ones were settled before.
func (b *inbox) requestPage(ctx context.Context, query MessagesQuery) (*wire.MessagesPage, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	b.mu.Lock()
	if b.rewind != 0 {
		b.mu.Unlock()
		return nil, errReadAgain
	}
	clear(b.recent)
	b.cancelRequest = cancel
	revision := b.revision
	b.mu.Unlock()
	var how []ReadOption
	if revision > 0 {
		how = append(how, AtLeast(revision))
	}

	asked, bulk := b.client.clock.Now(), &transfer.Request{PageBytes: b.pager.Bytes()}
	page, err := b.client.Messages(transfer.With(ctx, bulk), b.id, query, how...)
	if err == nil {
		b.read = transport.ReadTime{Earliest: asked, Latest: asked.Add(bulk.Responded.Sub(asked.At))}
		b.pager.Record(bulk, asked.At, len(page.Messages), min(pageTime, b.lease.TTL()/8))
	}
	if IsTooStale(err) {
		b.checkRevision(ctx, revision)
	}
	return page, err
}

// checkRevision asks the cluster whether it has reached the revision of the last settled
// message. If it has not, the cluster was restarted from nothing, so no node will ever
// reach that revision, and offsets may begin at 1 again. Then the inbox reads from the
// oldest message.
func (b *inbox) checkRevision(ctx context.Context, revision uint64) {
	var origin Origin
	if _, err := b.client.Mailbox(ctx, b.id, Linearizable, From(&origin)); err != nil || origin.Revision >= revision {
		return
	}
	b.client.log.Warn("the cluster has started over without its data, so the inbox reads from the oldest message",
		"id", b.id, "known", revision, "revision", origin.Revision)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.revision == revision {
		b.revision, b.rewind, b.gap = 0, 1, 0
	}
}

// passToWorkers passes the new messages of a page to the workers, each when there is room for it,
// and moves the reading position behind them.
func (b *inbox) passToWorkers(ctx context.Context, r *readPosition, page *wire.MessagesPage, waited time.Duration) error {
	if page.Restarted {
		b.client.log.Warn("the mailbox has started over without its data, so the inbox reads from its oldest message", "id", b.id, "after", r.after)
		r.after, b.gap = 0, 0
	}
	b.reportGap(page.Gap)
	fresh, all := b.takeNewMessages(page.Messages)
	for i, m := range fresh {
		if err := b.awaitRoom(ctx, len(fresh)-i); err != nil {
			return err
		}
		r.after = max(r.after, m.Offset)
		select {
		case b.work <- delivery{m, b.read, r.epoch}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if all {
		r.after = max(r.after, page.Next)
	} else {
		b.fallBehind()
	}
	r.stuck = len(fresh) == 0 && len(page.Messages) > 0
	r.empty++
	if len(fresh) > 0 || waited >= min(b.config.Wait, emptyPause.Max) {
		r.empty = 0
	}
	return nil
}

// takeNewMessages returns the messages of a page that the inbox does not hold yet, and marks
// them as held. A dead letter that was requeued has the same id and a higher offset. If the
// inbox still holds its earlier delivery, it has to wait until that is settled, and all is false.
// The same goes for a message that may be a copy of an acknowledged one: see noteAckedCopy.
func (b *inbox) takeNewMessages(page []wire.Message) (fresh []wire.Message, all bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cancelRequest = nil
	for _, m := range page {
		offset, busy := b.busy[m.ID]
		switch {
		case busy && m.Offset <= offset || b.recent[m.ID].covers(&m):
		case busy || b.recent[m.ID].copied:
			return fresh, false
		default:
			b.busy[m.ID] = m.Offset
			fresh = append(fresh, m)
		}
	}
	return fresh, true
}

// reportGap reports a gap to OnGap, without the part that was reported before.
func (b *inbox) reportGap(gap *wire.Gap) {
	if gap == nil || gap.To <= b.gap {
		return
	}
	reported := *gap
	reported.From = max(reported.From, b.gap+1)
	b.gap = gap.To
	callback.Notify(b.client.log, "OnGap", b.config.OnGap, reported)
}

// delivery is a message on its way to a worker.
type delivery struct {
	message wire.Message
	read    transport.ReadTime
	epoch   uint64 // the lease's epoch when the reader began to wait for the message
}

// mayHandle waits until the lease is certainly held, and reports whether the message still has time then.
// If this machine's clock leaves that open, it asks the cluster.
func (b *inbox) mayHandle(ctx context.Context, d *delivery) bool {
	if b.lease.awaitValid(ctx, 0) != nil {
		return false // the inbox ends as well
	}
	ttl, clock := time.Duration(d.message.ExpiresInMS)*time.Millisecond, b.client.clock
	if ttl == 0 || clock.Since(d.read.Earliest) < ttl {
		return true
	}
	limited, cancel := context.WithTimeout(ctx, ttl-clock.Since(d.read.Latest))
	defer cancel()
	if b.isPending(limited, d.message.ID) && b.lease.awaitValid(limited, 0) == nil && clock.Since(d.read.Latest) < ttl {
		return true
	}
	if ctx.Err() == nil {
		b.client.log.Warn("a message expired before it could be handled", "id", b.id, "message", d.message.ID)
	}
	return false
}

// isPending asks for the state of a message until ctx ends.
func (b *inbox) isPending(ctx context.Context, message string) bool {
	for n := 0; ctx.Err() == nil; n++ {
		switch status, err := b.client.MessageState(ctx, b.id, message, Linearizable); {
		case err == nil:
			return status.State == "pending"
		case transport.IsDefinite(err): // a proxy that hides the route must not cost messages
			return CodeOf(err) != wire.CodeMessageNotFound
		default:
			_ = b.client.transport.Retry.Wait(ctx, n+1, err) // the loop checks ctx
		}
	}
	return false
}

// handledMessage is a message with the result of its handler. If err is nil, the message is
// acknowledged, else it is given back.
type handledMessage struct {
	message wire.Message
	err     error
	epoch   uint64 // copied from delivery.epoch
}

// handleMessages handles one message after another. It waits while the lease is not
// certainly held, because another process may hold the id and handle the same message.
func (b *inbox) handleMessages(ctx context.Context) {
	for d := range b.work {
		m := d.message
		if !b.mayHandle(ctx, &d) {
			b.putBack(&m)
			continue
		}
		// No caller gets the value of a panic, and the nack leaves it out, so it is always logged.
		err := callback.Run(b.client.config.mistakes, "the inbox's handler", func() error {
			r, err := newReceived(b.id, &m)
			if err != nil {
				return err
			}
			return b.handle(ctx, r)
		})
		b.recordHandled(ctx, handledMessage{m, err, d.epoch})
	}
}

// putBack forgets a message that was not handled. It stays in the mailbox, and the cluster
// counts no failed attempt.
func (b *inbox) putBack(m *wire.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.busy, m.ID)
	notify.Wake(b.room)
}

// recordHandled queues a message to be acknowledged or given back. If the handler failed
// after ctx ended, that was most likely the reason, so the failure does not count against
// the message.
func (b *inbox) recordHandled(ctx context.Context, v handledMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if v.err != nil && ctx.Err() != nil {
		delete(b.busy, v.message.ID)
		return
	}
	b.handled = append(b.handled, v)
	notify.Wake(b.ready)
}

// settleHandled acknowledges the handled messages or gives them back. Messages that wait at
// the same time are acknowledged in one request. After the workers have ended, it settles
// the remaining messages and returns.
func (b *inbox) settleHandled(ctx context.Context) {
	for {
		select {
		case <-b.ready:
			b.settleNow(ctx)
		case <-b.closing:
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.client.config.RequestTimeout)
			defer cancel()
			b.settleNow(ctx)
			return
		}
	}
}

// settleNow settles handled messages until none is left or ctx ends.
func (b *inbox) settleNow(ctx context.Context) {
	var rest []handledMessage // were not settled before ctx ended
	for len(rest) == 0 {
		b.mu.Lock()
		batch := b.handled
		b.handled = nil
		b.mu.Unlock()
		if len(batch) == 0 {
			return
		}

		done := slices.DeleteFunc(slices.Clone(batch), func(v handledMessage) bool { return v.err != nil })
		if len(done) > 0 && !b.settleSome(ctx, done, b.ackMessages) {
			rest = done
		}
		for _, v := range batch {
			if v.err != nil && !b.settleSome(ctx, []handledMessage{v}, b.nackMessage) {
				rest = append(rest, v)
			}
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.handled = append(rest, b.handled...)
}

// settleSome settles messages with one request, which it repeats until there is a final
// answer. Then it makes room for new messages. It returns false if ctx ended first.
func (b *inbox) settleSome(ctx context.Context, some []handledMessage, settle settleFunc) bool {
	revision, err := b.retrySettling(ctx, some, settle)
	if err != nil && ctx.Err() != nil {
		return false
	}
	if err != nil {
		b.client.log.Warn("messages could not be acknowledged or nacked, and will be handled again",
			"id", b.id, "messages", len(some), "first", some[0].message.ID, "error", err)
	}
	epoch := b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.revision = max(b.revision, revision)
	for _, v := range some {
		delete(b.busy, v.message.ID)
		switch {
		case err != nil:
			b.requestReread(v.message.Offset)
		case v.err == nil && v.epoch != epoch:
			b.noteAckedCopy(&v.message)
		default:
			b.noteSettled(&v)
		}
	}
	notify.Wake(b.room)
	return true
}

// settlement says which deliveries of a message are settled. The same id can come again:
// with more attempts after a nack, or with a higher offset if it became a dead letter and
// was requeued.
type settlement struct {
	offset         uint64
	minNewAttempts uint32 // a delivery with at least so many attempts is a new one
	copied         bool   // a delivery with a higher offset may be a stale copy, so the reader requests it again
}

// covers reports whether m is a delivery that was settled.
func (s settlement) covers(m *wire.Message) bool {
	return m.Offset <= s.offset && m.Attempts < s.minNewAttempts
}

// noteSettled makes sure that a settled message is not handled again because it is in a
// page or a push that was already on its way. The caller holds the lock.
func (b *inbox) noteSettled(v *handledMessage) {
	s := settlement{offset: v.message.Offset, minNewAttempts: v.message.Attempts + 1}
	if v.err == nil {
		s.minNewAttempts = math.MaxUint32
	}
	if b.cancelRequest != nil {
		b.recent[v.message.ID] = s
	}
	b.pushes.queue = slices.DeleteFunc(b.pushes.queue, func(m wire.Message) bool {
		return m.ID == v.message.ID && s.covers(&m)
	})
}

// noteAckedCopy is noteSettled for an acknowledged message that was read in an earlier epoch. Each epoch gets
// a copy of its owner's pending messages, with the same id and a higher offset. The ack has ended that copy
// too, but it may be on its way already. The caller holds the lock.
func (b *inbox) noteAckedCopy(m *wire.Message) {
	b.recent[m.ID] = settlement{offset: m.Offset, minNewAttempts: math.MaxUint32, copied: true}
	b.pushes.queue = slices.DeleteFunc(b.pushes.queue, func(queued wire.Message) bool { return queued.ID == m.ID })
}

// requestReread tells the reader to go back to the message at offset. The caller holds the
// lock.
func (b *inbox) requestReread(offset uint64) {
	if b.rewind == 0 || offset < b.rewind {
		b.rewind = offset
	}
	if b.cancelRequest != nil {
		b.cancelRequest(errReadAgain)
	}
	notify.Wake(b.pushReady)
}

// settleFunc acknowledges messages or gives them back, in the name of an epoch.
type settleFunc func(ctx context.Context, epoch uint64, some []handledMessage) (revision uint64, err error)

// refusalTries is how often nodes may refuse to settle messages before the inbox gives up,
// so that they are handled again. Another node may accept them, because the settings of
// nodes can differ.
const refusalTries = 5

// retrySettling repeats settle until a node gives a final answer. If the epoch has ended,
// it waits for the next epoch of the lease, which may settle the messages too.
func (b *inbox) retrySettling(ctx context.Context, some []handledMessage, settle settleFunc) (uint64, error) {
	var refused uint64 // the last epoch that the cluster refused because it has ended
	var failure error  // of the last try
	refusals := 0
	for n := 0; ; n++ {
		if err := b.client.transport.Retry.Wait(ctx, n, failure); err != nil {
			return 0, err
		}
		epoch := b.lease.Epoch()
		if epoch == 0 || epoch == refused {
			if !notify.Closed(b.lease.done) {
				continue
			}
			if h := b.lease.currentHold(); h.takenByOther() != nil || some[0].err != nil {
				return 0, ErrNotHeld
			}
			epoch = 0 // see ackMessages
		}
		revision, err := settle(ctx, epoch, some)
		failure = err
		b.client.transport.ReportRefusal("ack", err)
		switch {
		case err == nil:
			return revision, nil
		case CodeOf(err) == wire.CodeMessageNotFound:
			return 0, nil // the messages have ended, and the cluster has forgotten them
		case lostBy(err, b.id, epoch) != nil:
			refused = epoch
		case b.client.transport.AwaitsToken(err):
		case transport.IsDefinite(err) && CodeOf(err) != "": // an error without a code may come from a proxy
			if refusals++; refusals == refusalTries {
				return 0, err
			}
		}
	}
}

// ackMessages acknowledges messages by their ids. With up_to it could also end messages
// that were given back.
//
// Epoch 0 is for a lease that its holder has given back, perhaps in the handler of one of
// these messages. They are done, whoever holds the id next. Such a request goes over HTTP,
// because a session would add the epoch that it knows.
func (b *inbox) ackMessages(ctx context.Context, epoch uint64, some []handledMessage) (uint64, error) {
	ack := wire.Ack{Epoch: epoch}
	for _, v := range some {
		ack.IDs = append(ack.IDs, v.message.ID)
	}
	acked, err := b.client.ack(ctx, b.id, ack, epoch == 0)
	if err != nil {
		return 0, err
	}
	return acked.Revision, nil
}

func (b *inbox) nackMessage(ctx context.Context, epoch uint64, some []handledMessage) (uint64, error) {
	v := some[0]
	nacked, err := b.client.Nack(ctx, b.id, wire.Nack{
		Epoch: epoch, IDs: []string{v.message.ID}, Attempt: v.message.Attempts + 1, Reason: v.err.Error(),
	})
	if err != nil {
		return 0, err
	}
	return nacked.Revision, nil
}
