package outbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"go.etcd.io/bbolt"
)

var errNoSender = errors.New("the outbox was opened without a sender")

// Run sends the pending messages until ctx ends or the outbox is closed, and returns the
// reason. It also returns when the file cannot be read or written: without the file it
// cannot note which messages were sent, and would send them again.
func (o *Outbox) Run(ctx context.Context) error {
	ended, err := o.beginRun()
	if err != nil {
		return err
	}
	defer ended()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(context.Canceled)
	stop := context.AfterFunc(o.base, func() { cancel(context.Cause(o.base)) })
	defer stop()
	results := make(chan result)
	err = o.sendAll(ctx, results)
	cancel(err)
	return o.awaitSenders(results, err)
}

// beginRun makes sure that only one Run is active. The caller calls ended when Run returns.
func (o *Outbox) beginRun() (ended func(), err error) {
	if !o.wasOpened() {
		return nil, errNotOpened
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.closed:
		return nil, ErrClosed
	case o.config.Sender == nil:
		return nil, errNoSender
	case o.running != nil:
		return nil, ErrRunning
	}
	o.running = make(chan struct{})
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		close(o.running)
		o.running = nil
	}, nil
}

// result is the result of one try to send a record.
type result struct {
	key    uint64
	record *record
	err    error
}

// sendAll sends to up to Config.Parallel mailboxes at the same time, and to each of them
// one message after the other. It returns when ctx ends or the file fails. Only the
// goroutine of sendAll writes to the file and calls OnSetAside.
func (o *Outbox) sendAll(ctx context.Context, results chan result) error {
	for {
		again, err := o.startSenders(ctx, results)
		if err != nil {
			return err
		}
		some, err := o.awaitResults(ctx, results, again)
		if err == nil {
			err = o.settleResults(ctx, some)
		}
		if err != nil {
			return err
		}
	}
}

// startSenders starts a goroutine for each message that can be sent now, and returns when
// to look again. The zero time means that there is nothing to do before the next result or
// the next Put.
func (o *Outbox) startSenders(ctx context.Context, results chan<- result) (again time.Time, err error) {
	for {
		if ctx.Err() != nil {
			return again, context.Cause(ctx)
		}
		o.mu.Lock()
		key, again := o.queues.nextKey(time.Now())
		full := o.queues.sending >= o.config.Parallel
		o.mu.Unlock()
		if key == 0 || full {
			return again, nil
		}
		r, err := o.readRecord(key)
		if err != nil {
			return again, err
		}
		left, expires := o.clock.timeLeft(r)
		if expires && left <= 0 {
			if err := o.expireRecord(key, r, nil); err != nil {
				return again, err
			}
			continue
		}
		o.mu.Lock()
		o.queues.startSending(r.To)
		o.mu.Unlock()
		go func() {
			e := r.entry()
			e.Message.TTL = left
			results <- result{key, r, o.sendEntry(ctx, e)} // Run receives the result of every sender before it returns
		}()
	}
}

// sendEntry sends a message. A Sender that panics or ends its goroutine has failed.
func (o *Outbox) sendEntry(ctx context.Context, e Entry) error {
	return callback.Run(o.config.Logger, "Sender", func() error {
		_, err := o.config.Sender.Send(ctx, e.To, e.Message)
		return err
	})
}

// awaitResults waits for a result, for a new message or for the time until, whichever comes
// first. It returns all results that have arrived. If until is the zero time, it is
// ignored.
func (o *Outbox) awaitResults(ctx context.Context, results <-chan result, until time.Time) (some []result, err error) {
	var due <-chan time.Time
	if !until.IsZero() {
		due = time.After(time.Until(until))
	}
	select {
	case r := <-results:
		some = append(some, r)
	case <-o.wake:
	case <-due:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for {
		select {
		case r := <-results:
			some = append(some, r)
		default:
			return some, nil
		}
	}
}

// awaitSenders receives the results of all senders that are still active when Run ends with
// cause. It removes the messages that arrived from the file, unless Run ends because the
// file failed.
func (o *Outbox) awaitSenders(results <-chan result, cause error) error {
	o.mu.Lock()
	open := o.queues.sending
	o.mu.Unlock()
	var sent []result
	for range open {
		r := <-results
		o.mu.Lock()
		o.queues.endSending(r.record.To)
		o.mu.Unlock()
		if r.err == nil {
			sent = append(sent, r)
		}
	}
	if errors.Is(cause, errDisk) {
		return cause
	}
	if err := o.removeSent(sent); err != nil {
		return err
	}
	return cause
}

// settleResults removes the messages that were sent, and notes the failures of the others.
func (o *Outbox) settleResults(ctx context.Context, some []result) error {
	var sent, failed []result
	o.mu.Lock()
	for _, r := range some {
		o.queues.endSending(r.record.To)
		if r.err == nil {
			sent = append(sent, r)
		} else {
			failed = append(failed, r)
		}
	}
	o.mu.Unlock()
	if err := o.removeSent(sent); err != nil {
		return err
	}
	for _, r := range failed {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := o.noteFailure(r.key, r.record, r.err); err != nil {
			return err
		}
	}
	return nil
}

// errDisk marks the errors with which Run ends because the file cannot be read or written.
var errDisk = errors.New("the outbox cannot read or write its file")

// readRecord reads a pending record.
func (o *Outbox) readRecord(key uint64) (r *record, err error) {
	err = o.db.View(func(tx *bbolt.Tx) error {
		r, err = decodeRecord(tx.Bucket(bucketPending).Get(keyOf(key)))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read record %d: %w: %w: %w", key, errDisk, ErrDamaged, err)
	}
	return r, nil
}

// removeSent deletes the records of messages that the cluster has accepted, all in one
// transaction.
func (o *Outbox) removeSent(some []result) error {
	if len(some) == 0 {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	var size int64
	err := o.db.Update(func(tx *bbolt.Tx) error {
		size = 0
		for _, r := range some {
			n, err := deleteRecord(tx, bucketPending, r.key)
			if err != nil {
				return err
			}
			size += int64(n)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("remove records that were sent: %w: %w", errDisk, err)
	}
	o.counts.Pending -= len(some)
	o.counts.Bytes -= size
	for _, r := range some {
		o.queues.remove(r.record.To, r.key)
	}
	o.queues.noteAnswer()
	return nil
}

// removeRecord deletes a pending record and calls f in the same transaction. It returns the
// size of the record.
func (o *Outbox) removeRecord(key uint64, f func(*bbolt.Tx) error) (size int64, err error) {
	err = o.db.Update(func(tx *bbolt.Tx) error {
		n, err := deleteRecord(tx, bucketPending, key)
		if err != nil {
			return err
		}
		size = int64(n)
		return f(tx)
	})
	if err != nil {
		return 0, fmt.Errorf("remove record %d: %w: %w", key, errDisk, err)
	}
	return size, nil
}

// noteFailure notes that a try has failed with cause. Then it pauses the mailbox of the
// message, or all mailboxes if the cluster cannot be reached.
func (o *Outbox) noteFailure(key uint64, r *record, cause error) error {
	if left, expires := o.clock.timeLeft(r); expires && left <= 0 && !isRefusal(cause) {
		return o.expireRecord(key, r, cause)
	}
	if isRefusal(cause) || o.config.CountAll {
		if err := o.countTry(key, r, cause); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	pause := o.queues.pauseOf(r.To)
	switch now := time.Now(); {
	case isRefusal(cause) || isFull(cause):
		o.queues.noteAnswer()
		pause.addFailure(now, o.config)
	case isAway(cause):
		pause = &o.queues.pause
		pause.addFailure(now, o.config)
	default:
		o.queues.noteUnclear(r.To, now, o.config)
	}
	if until := time.Now().Add(transport.RetryAfter(cause)); until.After(pause.until) {
		pause.until = until
	}
	if pause.failures == reportAfter {
		o.config.Logger.Warn("the outbox cannot send a message; retrying", "to", r.To, "pending", o.counts.Pending, "error", cause)
	}
	return nil
}

// reportAfter is the number of failures in a row after which the reason is logged.
const reportAfter = 3

// pauseAfter returns how long to pause after this number of failures in a row. The pause
// doubles 20 times at most, also below MaxPause.
func (c Config) pauseAfter(failures int) time.Duration {
	return backoff.HalfJitter(backoff.Exponential{First: c.Pause, Max: c.MaxPause}.Delay(min(failures, 21)))
}

// isRefusal reports whether the cluster, or a proxy in front of it, refused the message
// itself. An error about the Host, the token, the namespace or the route is no such refusal:
// the message can be sent as soon as an operator has fixed the configuration.
func isRefusal(err error) bool {
	if s, ok := errors.AsType[*transport.StatusError](err); ok {
		return s.Status == http.StatusRequestEntityTooLarge
	}
	p, ok := errors.AsType[*wire.Problem](err)
	if !ok {
		return false
	}

	switch p.Code {
	case wire.CodeTooLarge:
		return true
	case wire.CodeInvalidRequest:
		cutOff := p.Subcode == wire.SubcodeIncompleteBody
		repeatedKey := p.Subcode == wire.SubcodeRepeatedKey // Field is a key inside the body
		return p.Reason == "" && !cutOff && (repeatedKey || p.Field == "" || slices.Contains(messageFields, p.Field))
	case wire.CodeForbidden:
		return p.Subcode == wire.SubcodeForeignSender
	}
	return false
}

// messageFields are the values of Problem.Field that name a part of a message or its mailbox.
var messageFields = []string{"id", "to", "from", "body", "body_b64", "ttl_ms", "strict"}

func isFull(err error) bool {
	code := transport.CodeOf(err)
	return code == wire.CodeMailboxFull || code == wire.CodeQuotaExceeded
}

// isAway reports whether every other message would have failed with this error too. A
// broken connection, a timeout or an error of the server may be due to this one message, so
// isAway is false for them.
func isAway(err error) bool {
	switch transport.CodeOf(err) {
	case wire.CodeUnauthenticated, wire.CodeForbidden, wire.CodeNoLeader, wire.CodeOverloaded, wire.CodeRateLimited:
		return true
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial" || errors.Is(err, clientsdk.ErrClosed)
}

// mailboxQueues holds the keys of the pending records in memory, in one queue for each
// mailbox. So a mailbox that is full, or a message that fails again and again, delays only
// its own queue.
type mailboxQueues struct {
	byTo        map[string]*mailboxQueue
	sending     int    // number of queues whose first message is being sent
	pause       pause  // pause of all queues, because the cluster cannot be reached
	lastUnclear string // mailbox of the last unclear failure (see noteUnclear); "" if the cluster has answered since
}

// mailboxQueue holds the keys of the pending records of one mailbox, the oldest first.
type mailboxQueue struct {
	keys  []uint64
	busy  bool // the first record is being sent
	pause pause
}

// pause says until when a mailbox, or the whole cluster, is left alone after failures.
type pause struct {
	failures int // in a row
	until    time.Time
	unclear  bool // the last failure was unclear (see noteUnclear)
}

// addFailure counts a failure and begins the pause that follows it.
func (p *pause) addFailure(now time.Time, c Config) {
	p.failures++
	p.until, p.unclear = now.Add(c.pauseAfter(p.failures)), false
}

// add appends a record to the queue of its mailbox.
func (l *mailboxQueues) add(to string, key uint64) {
	if l.byTo[to] == nil {
		l.byTo[to] = new(mailboxQueue)
	}
	l.byTo[to].keys = append(l.byTo[to].keys, key)
}

// remove removes a record from the queue of its mailbox, and ends the pause of the mailbox.
func (l *mailboxQueues) remove(to string, key uint64) {
	waiting := l.byTo[to]
	i, found := slices.BinarySearch(waiting.keys, key)
	if !found {
		return
	}
	waiting.keys = slices.Delete(waiting.keys, i, i+1)
	waiting.pause = pause{}
	if len(waiting.keys) == 0 {
		delete(l.byTo, to)
	}
}

// startSending notes that the first message of a mailbox is being sent. endSending notes
// that its try has ended.
func (l *mailboxQueues) startSending(to string) {
	l.byTo[to].busy = true
	l.sending++
}

func (l *mailboxQueues) endSending(to string) {
	l.byTo[to].busy = false
	l.sending--
}

// pauseOf returns the pause of a mailbox. For a mailbox without pending records it returns
// a new pause, which nobody keeps.
func (l *mailboxQueues) pauseOf(to string) *pause {
	if waiting := l.byTo[to]; waiting != nil {
		return &waiting.pause
	}
	return new(pause)
}

// noteUnclear notes a failure that may be due to the message or to the cluster. It pauses
// the mailbox of the message. If the unclear failure before this one was at another mailbox,
// and the cluster has answered nothing since, it seems to be unreachable, and all mailboxes
// are paused.
func (l *mailboxQueues) noteUnclear(to string, now time.Time, c Config) {
	own := l.pauseOf(to)
	own.addFailure(now, c)
	own.unclear = true
	if l.lastUnclear != "" && l.lastUnclear != to {
		l.pause.addFailure(now, c)
	}
	l.lastUnclear = to
}

// noteAnswer notes that the cluster has accepted or refused a message, so it can be
// reached. If all mailboxes were paused, the pauses after unclear failures end now.
func (l *mailboxQueues) noteAnswer() {
	if l.pause.failures > 0 {
		for _, waiting := range l.byTo {
			if waiting.pause.unclear {
				waiting.pause.until = time.Time{}
			}
		}
	}
	l.pause, l.lastUnclear = pause{}, ""
}

// nextKey returns the key of the oldest record that can be sent now: its mailbox is not
// paused, and no other message is being sent there. If there is no such record, nextKey
// returns 0 and the time at which the next pause ends, or the zero time if no pause has to
// end. While the cluster seems to be unreachable, only one message at a time is sent, to
// find out whether it answers again.
func (l *mailboxQueues) nextKey(now time.Time) (key uint64, again time.Time) {
	switch {
	case l.pause.until.After(now):
		return 0, l.pause.until
	case l.pause.failures > 0 && l.sending > 0:
		return 0, time.Time{}
	}
	for _, waiting := range l.byTo {
		until := waiting.pause.until
		switch {
		case waiting.busy:
		case until.After(now):
			if again.IsZero() || until.Before(again) {
				again = until
			}
		case key == 0 || waiting.keys[0] < key:
			key = waiting.keys[0]
		}
	}
	return key, again
}
