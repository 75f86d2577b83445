package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// Phases of a run with mail, in order.
const (
	PhaseSend = "send"
	PhaseRead = "read"
)

// MailConfig says how many messages to send and to read.
type MailConfig struct {
	Target
	Senders     int           // connections that send; each sends its next message when it has the response to the previous one
	Mailboxes   int           // mailboxes that get the messages in turn, each with one reader
	Messages    int           // messages in all. One mailbox holds at most 10,000
	Body        int           // size of a message's body in bytes
	Page        int           // messages that a reader reads and acknowledges at once
	WaitTimeout time.Duration // how long to retry a message, and how long a reader waits for a missing one

	// Together reads while sending, so that the delivery latency is that of live mail.
	// Otherwise all messages are sent before the first is read.
	Together bool
}

// MailResult is the result of a run with mail. It is the JSON object that `bench mail
// -o json` prints.
type MailResult struct {
	Mode    string  `json:"mode"`
	Seconds float64 `json:"seconds"` // how long the run sent and read

	Sent      int64   `json:"sent"` // acknowledged messages
	SentPerS  float64 `json:"sent_per_s"`
	SendMS    Latency `json:"send_ms"`   // until a message was acknowledged
	Unsettled int64   `json:"unsettled"` // messages that were refused, or got no response within the wait timeout

	Delivered     int64   `json:"delivered"` // messages that were read for the first time
	DeliveredPerS float64 `json:"delivered_per_s"`
	Acked         int64   `json:"acked"`
	ReadMS        Latency `json:"read_ms"`     // of a page with messages; with Together it includes the wait for them
	AckMS         Latency `json:"ack_ms"`      // of the acknowledgement of a page
	DeliveryMS    Latency `json:"delivery_ms"` // from the sending of a message until it was read

	Errors     int64            `json:"errors"` // requests that were refused or got no response
	ErrorCodes map[string]int64 `json:"error_codes"`
	Findings

	Usage // while sending and reading; one request is one message

	Senders     int      `json:"senders"`
	Mailboxes   int      `json:"mailboxes"`
	BodyBytes   int      `json:"body_bytes"`
	Together    bool     `json:"together"`
	Endpoints   []string `json:"endpoints"`
	Interrupted bool     `json:"interrupted"`
}

// MailDefaults returns the configuration that a zero MailConfig stands for.
func MailDefaults() MailConfig {
	return MailConfig{
		Target: targetDefaults, Senders: 16, Mailboxes: 64, Messages: 10_000, Body: 256, Page: wire.DefaultLimit, WaitTimeout: 10 * time.Second,
	}
}

// Failed returns an error if a message was lost, altered, dropped, repeated or out of
// order, or if none was sent.
func (r *MailResult) Failed() error {
	return cmp.Or(
		check(r.Findings == Findings{}, "%d messages lost, %d repeated, %d altered, %d never sent, %d out of order, %d dropped",
			r.Lost, r.Twice, r.Altered, r.Strange, r.Unsorted, r.Gaps),
		checkProgress("sent", r.Sent, r.Interrupted, r.ErrorCodes),
	)
}

// mailRun is one run with mail.
type mailRun struct {
	MailConfig
	stop    context.CancelCauseFunc // ends the run after a refusal that no retry would change
	readers []*mailReader           // one for each mailbox

	begun     atomic.Int64 // messages whose sending has begun
	unsettled atomic.Int64 // messages that their senders gave up
	allSent   atomic.Bool
}

// RunMail sends messages and reads them. It returns how long that took, and whether
// every message arrived as it was sent. When ctx ends, it returns what it has measured
// so far. An error says that the configuration is wrong (ErrConfig), or that the
// cluster gave a refusal that no retry would change.
func RunMail(ctx context.Context, cfg MailConfig) (*MailResult, error) {
	cfg = withDefaults(cfg, MailDefaults())
	if err := cfg.prepare(
		checkCount("senders", cfg.Senders, 10_000),
		checkCount("mailboxes", cfg.Mailboxes, 10_000),
		checkCount("messages", cfg.Messages, 1_000_000),
		check(cfg.Body >= 2 && cfg.Body <= wire.MaxMessage, "body %d: want 2 to %d bytes", cfg.Body, wire.MaxMessage),
		check(cfg.Page >= 1 && cfg.Page <= wire.MaxLimit, "page %d: want 1 to %d", cfg.Page, wire.MaxLimit),
		checkPositive("patience", cfg.WaitTimeout),
	); err != nil {
		return nil, err
	}
	within, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	r := (&mailRun{MailConfig: cfg, stop: stop}).run(within)
	if within.Err() != nil {
		r.Lost = 0 // the readers did not wait for the missing messages
	}
	return r, noteInterrupt(ctx, &r.Interrupted, context.Cause(within))
}

// run sends and reads all messages, at the same time if Together is set.
func (m *mailRun) run(ctx context.Context) *MailResult {
	var sends, pages, acks tallies
	messages := newMessageMaker(m.Body)
	for i := range m.Mailboxes {
		box := &mailbox{number: i, id: m.Prefix + strconv.Itoa(i), messageMaker: messages, latency: driver.NewHistogram()}
		m.readers = append(m.readers, &mailReader{client: client{newConn(ctx, &m.Target, i), pages.add()}, run: m, box: box, acks: acks.add()})
	}
	senders := make([]*client, min(m.Senders, m.Messages))
	for i := range senders {
		senders[i] = &client{newConn(ctx, &m.Target, i), sends.add()}
	}
	var readers sync.WaitGroup
	read := func() { inParallel(m.readers, func(_ int, r *mailReader) { r.readUntilDone() }) }
	meter, started := startMeter(ctx, &m.Target), time.Now()
	if m.Together {
		readers.Go(read)
	}
	end := m.reportPhase(Progress{Phase: PhaseSend, Total: int64(m.Messages)}, sends.counts)
	inParallel(senders, func(_ int, c *client) { m.sendMessages(c) })
	end()
	m.allSent.Store(true)
	r := &MailResult{
		Mode: "mail", Unsettled: m.unsettled.Load(), Senders: len(senders), Mailboxes: m.Mailboxes, BodyBytes: m.Body,
		Together: m.Together, Endpoints: m.Endpoints,
	}
	r.Sent, r.SentPerS, r.SendMS = sum(sends).figures(time.Since(started))
	reading := started
	if !m.Together {
		reading = time.Now()
		readers.Go(read)
	}
	end = m.reportPhase(Progress{Phase: PhaseRead, Total: r.Sent}, pages.counts)
	readers.Wait()
	end()
	r.Seconds = time.Since(started).Seconds()
	r.Delivered, r.DeliveredPerS, r.ReadMS = sum(pages).figures(time.Since(reading))
	r.Acked, _, r.AckMS = sum(acks).figures(0)
	deliveries := driver.NewHistogram()
	for _, reader := range m.readers {
		r.Findings.add(reader.box.findings())
		deliveries.Merge(reader.box.latency)
	}
	r.DeliveryMS = driver.LatencyOf(deliveries)
	all := sum(sends, pages)
	r.Errors = all.Failed.Load()
	r.ErrorCodes = all.Errors
	r.Usage = meter.stop(r.Sent)
	return r
}

// sendMessages sends to the mailboxes in turn until there are no more messages, or the run
// is stopped.
func (m *mailRun) sendMessages(c *client) {
	defer c.close()
	for n := m.begun.Add(1); n <= int64(m.Messages) && c.ctx.Err() == nil; n = m.begun.Add(1) {
		m.sendMessage(c, m.readers[int(n-1)%len(m.readers)].box)
	}
}

// sendMessage sends one message until it is acknowledged or the wait timeout ends. It may
// repeat the message, because the same id takes effect only once. A final refusal ends the
// whole run.
func (m *mailRun) sendMessage(c *client, box *mailbox) {
	start := time.Now()
	n := box.beginMessage(start)
	c.body = box.appendMessage(c.body[:0], box.number, n)
	for c.delay = 0; ; c.backOff() {
		tried := time.Now()
		err := c.callJSON("POST", c.pathOf(wire.PathMailboxes, "/", box.id, "/messages"), c.body, new(wire.Sent))
		if err == nil {
			box.noteAcknowledged(n)
			c.succeed(1, tried)
			return
		}
		c.countFailure(err, 1)
		if isFinal(err) {
			m.stop(err)
		}
		if c.ctx.Err() != nil || time.Since(start) > m.WaitTimeout {
			m.unsettled.Add(1)
			return
		}
	}
}

// mailWait is how long a node may hold a read until messages arrive.
const mailWait = time.Second

// mailReader reads one mailbox and acknowledges the messages. It belongs to one
// goroutine. Other goroutines read only the counters of its tally.
type mailReader struct {
	client // counts the pages
	run    *mailRun
	box    *mailbox
	acks   *tally
	after  uint64
	unread uint64 // offset up to which messages are read but not acknowledged; 0: all are acknowledged
}

// readUntilDone reads until every acknowledged message has arrived, until nothing more
// has come for the wait timeout of the run, or until the run is stopped.
func (r *mailReader) readUntilDone() {
	defer r.close()
	for last := time.Now(); r.ctx.Err() == nil; {
		settled := r.run.allSent.Load()
		fresh, err := r.readPage(settled)
		switch {
		case err != nil:
			r.countFailure(err, 1)
			if isFinal(err) {
				r.run.stop(err)
				return
			}
			r.backOff()
		case fresh > 0 || !settled:
			last, r.delay = time.Now(), 0
		case r.box.findings().Lost == 0 && r.unread == 0:
			return
		}
		if settled && time.Since(last) > r.run.WaitTimeout {
			return
		}
	}
}

// readPage reads one page and acknowledges it. If more messages are expected, it lets
// the node wait for them.
func (r *mailReader) readPage(settled bool) (fresh int64, err error) {
	if r.unread != 0 {
		return 0, r.acknowledge()
	}
	query := fmt.Sprintf("?after=%d&limit=%d", r.after, r.run.Page)
	if !settled || r.box.findings().Lost > 0 {
		query += "&wait_ms=" + strconv.FormatInt(min(mailWait, r.run.Timeout/2).Milliseconds(), 10)
	}
	start := time.Now()
	var page wire.MessagesPage
	if err := r.callJSON("GET", r.pathOf(wire.PathMailboxes, "/", r.box.id, "/messages", query), nil, &page); err != nil {
		return 0, err
	}
	now := time.Now()
	if fresh = r.box.notePage(r.after, &page, now); len(page.Messages) == 0 {
		return fresh, nil
	}
	r.tally.CountAcknowledged(fresh, now.Sub(start))
	r.after, r.unread = page.Next, page.Next
	return fresh, r.acknowledge()
}

// acknowledge acknowledges all messages that were read. It can be repeated.
func (r *mailReader) acknowledge() error {
	start := time.Now()
	body := fmt.Appendf(nil, `{"up_to":%d}`, r.unread)
	var done wire.Acked
	if err := r.callJSON("POST", r.pathOf(wire.PathMailboxes, "/", r.box.id, "/ack"), body, &done); err != nil {
		return err
	}
	r.acks.CountAcknowledged(int64(done.Acked), time.Since(start))
	r.unread = 0
	return nil
}
