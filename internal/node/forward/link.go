// Package forward carries a follower's batches, reads and queries to its leader over one stream,
// and the leader's pulses back. Every request ends with a response, or with an error that says
// whether it may have taken effect. Pulses and queries are opaque to this package.
package forward

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

const (
	// LeaderSilence is the longest time between two frames of the leader before the
	// link is closed. The leader sends a pulse every 100 ms.
	LeaderSilence = 2 * time.Second
	// retireWait is how long a former leader may take to respond, from its last frame as the leader. It is
	// shorter than the election timeout, so nothing waits for a leader that was replaced because of its silence.
	retireWait = 800 * time.Millisecond
	// asksMax is how many queries to the leader may wait or be in flight, and
	// asksAtOnce how many may be in flight. That is less than the leader works on (see
	// followerQuestions).
	asksMax, asksAtOnce = 256, 32
	// readsInFlight is how many requests for a read index of one mode may be in flight;
	// later reads share the next request.
	readsInFlight = 2
)

// Stream is the part of *peer.Stream that both ends of a link use. Write is safe for
// concurrent use and does not keep the payload; one goroutine reads.
type Stream interface {
	Write(typ byte, id uint64, payload []byte) error
	Read() (typ byte, id uint64, payload []byte, err error)
	Close() error
}

// Link is the follower's end of the stream to its leader. It is the sink of the
// collector's batches, and carries the queries that only the leader can handle.
type Link struct {
	stream  Stream
	onPulse OnPulse
	acks    ackTimes      // of Run's goroutine
	turns   chan struct{} // one token for each query in flight

	mu    sync.Mutex
	last  uint64                 // id of the last request
	calls map[uint64]pendingCall // by id: the requests that wait for their responses
	asks  int                    // queries that wait or are in flight, at most asksMax
	ended error                  // why the link ended; nil while it is open
	heard time.Time              // when the last frame arrived while it was open
	reads [readModes]readGate
}

// pendingCall is a request that waits for its response.
type pendingCall struct {
	finish    answerFunc
	retryable bool // its caller repeats it with the next leader
}

// answerFunc is called exactly once for each request: with the frame that responds to it, or
// with the reason why no response will come. It returns an error for a malformed frame.
type answerFunc func(typ byte, payload []byte, err error) error

var _ collector.Sink = (*Link)(nil)

// NewLink returns the link over a stream that was just dialled.
func NewLink(s Stream, onPulse OnPulse) *Link {
	return &Link{stream: s, onPulse: onPulse, heard: time.Now(), calls: make(map[uint64]pendingCall), turns: make(chan struct{}, asksAtOnce)}
}

// Run reads responses until the stream ends, ctx ends, or the leader is silent for
// LeaderSilence. Then it closes the stream. Nobody knows whether the requests without a
// response took effect.
func (l *Link) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(LeaderSilence, func() { cancel(errors.New("the leader has fallen silent")) })
	defer silence.Stop()
	closed := make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(closed)
		_ = l.stream.Close()
	})
	err := l.readFrames(func() { silence.Reset(LeaderSilence) })
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	cancel(err)
	<-closed
	l.failCalls(err, func(pendingCall) bool { return true })
	return err
}

// retire closes the link to a former leader, once the requests that cannot be repeated have their
// responses. After a transfer those are on their way, and say whether the request took effect.
func (l *Link) retire() {
	for l.failCalls(errors.New("the leader has changed"), func(c pendingCall) bool { return c.retryable || time.Since(l.heard) > retireWait }) > 0 {
		time.Sleep(expiry.TickEvery)
	}
	_ = l.stream.Close()
}

// noteFrame reports whether the link is still open.
func (l *Link) noteFrame() (open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended == nil {
		l.heard = time.Now()
	}
	return l.ended == nil
}

func (l *Link) readFrames(heard func()) error {
	for {
		typ, id, payload, err := l.stream.Read()
		if err != nil {
			return fmt.Errorf("read from leader: %w", err)
		}
		heard()
		if !l.noteFrame() && (typ == framePulse || typ == frameTimedPulse) {
			continue
		}
		if err := l.handleFrame(typ, id, payload); err != nil {
			return fmt.Errorf("frame %d from leader: %w", typ, err)
		}
	}
}

func (l *Link) handleFrame(typ byte, id uint64, payload []byte) error {
	switch typ {
	case framePulse:
		return l.handlePulse(id, 0, payload)
	case frameTimedPulse:
		afterAck, pulse, err := parseTimedPulse(payload)
		if err != nil {
			return err
		}
		return l.handlePulse(id, afterAck, pulse)
	case frameResults, frameReadAnswer, frameAnswer, frameRefused:
		if finish, ok := l.takeCall(id); ok { // else its caller has left
			return finish(typ, payload, nil)
		}
		return nil
	}
	return ErrFrame
}

func (l *Link) handlePulse(ackID uint64, afterAck time.Duration, pulse []byte) error {
	since := l.acks.sentAt(ackID)
	if !since.IsZero() {
		since = since.Add(afterAck)
	}
	ack, err := l.onPulse(pulse, since)
	if err != nil || ack == nil {
		return err
	}
	return l.stream.Write(framePulseAck, l.acks.nextID(), ack)
}

// takeCall removes and returns the answerFunc of a request: only one caller gets it.
func (l *Link) takeCall(id uint64) (answerFunc, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	call, ok := l.calls[id]
	delete(l.calls, id)
	return call.finish, ok
}

// failCalls refuses further requests, fails the selected ones, and returns how many still wait.
// selects is called under the lock.
func (l *Link) failCalls(cause error, selects func(pendingCall) bool) (waiting int) {
	l.mu.Lock()
	var failed []answerFunc
	for id, call := range l.calls {
		if selects(call) {
			failed = append(failed, call.finish)
			delete(l.calls, id)
		}
	}
	l.ended, waiting = cause, len(l.calls)
	l.mu.Unlock()
	for _, finish := range failed {
		_ = finish(0, nil, indeterminateError(fmt.Errorf("the link to the leader broke: %w", cause)))
	}
	return waiting
}

// sendRequest sends a request and returns its id. After an error nothing was sent, and
// call is never called.
func (l *Link) sendRequest(typ byte, payload []byte, call pendingCall) (id uint64, err error) {
	if id, err = l.registerCall(call); err != nil {
		return 0, err
	}
	if err := l.stream.Write(typ, id, payload); err != nil {
		if _, ok := l.takeCall(id); ok {
			return 0, notSent(err)
		} // else the stream's end was faster, and call has been told
	}
	return id, nil
}

// notSent returns the collector's error for a frame that was not sent. One that is too
// large would be so again.
func notSent(err error) error {
	if errors.Is(err, peer.ErrTooLarge) {
		return fmt.Errorf("%w: %w", collector.ErrOverloaded, err)
	}
	return fmt.Errorf("%w: %w", collector.ErrNotSent, err)
}

func (l *Link) registerCall(call pendingCall) (id uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended != nil {
		return 0, fmt.Errorf("%w: the link to the leader is gone: %w", collector.ErrNotSent, l.ended)
	}
	l.last++
	l.calls[l.last] = call
	return l.last, nil
}

// awaitTurn waits until a query may be sent. The caller calls done after the response.
func (l *Link) awaitTurn(ctx context.Context) (done func(), err error) {
	l.mu.Lock()
	full := l.asks >= asksMax
	if !full {
		l.asks++
	}
	l.mu.Unlock()
	if full {
		return nil, fmt.Errorf("%w: too many requests to the leader are in flight", collector.ErrOverloaded)
	}
	select {
	case l.turns <- struct{}{}:
		return func() { <-l.turns; l.endQuestion() }, nil
	case <-ctx.Done():
		l.endQuestion()
		return nil, indeterminateError(context.Cause(ctx))
	}
}

func (l *Link) endQuestion() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asks--
}

// checkAnswer checks that a frame has the wanted type. Otherwise it returns an error for
// the caller (refused), and one that ends the stream if the frame is malformed.
func checkAnswer(want, typ byte, payload []byte, err error) (refused, malformed error) {
	switch {
	case err != nil:
		return err, nil
	case typ == want:
		return nil, nil
	case typ == frameRefused:
		refused, malformed = parseRefused(payload)
	default:
		malformed = fmt.Errorf("%w: type %d where %d was expected", ErrFrame, typ, want)
	}
	if malformed != nil {
		refused = indeterminateError(malformed)
	}
	return refused, malformed
}

func indeterminateError(err error) error { return fmt.Errorf("%w: %w", collector.ErrNoLeader, err) }

// Send sends a batch of the collector to the leader.
func (l *Link) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	frame := appendBatch(nil, *b)
	_, err := l.sendRequest(frameBatch, frame, pendingCall{retryable: b.Retryable, finish: func(typ byte, payload []byte, err error) error {
		refused, malformed := checkAnswer(frameResults, typ, payload, err)
		if refused != nil {
			done(nil, collector.Commit{}, refused)
			return malformed
		}
		results, at, malformed := parseResults(payload)
		if malformed != nil {
			done(nil, collector.Commit{}, indeterminateError(malformed))
			return malformed
		}
		done(results, at, nil)
		return nil
	}})
	if err != nil {
		done(nil, collector.Commit{}, err)
	}
}

// Ask calls a method of the leader. req is sent as JSON, and the response is decoded into
// resp unless that is nil.
func (l *Link) Ask(ctx context.Context, method string, req, resp any) error {
	if len(method) > 255 {
		return fmt.Errorf("method name of %d bytes: want at most 255", len(method))
	}
	body, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encode request %q: %w", method, err)
	}
	done, err := l.awaitTurn(ctx)
	if err != nil {
		return err
	}
	defer done()
	answer, err := l.roundTrip(ctx, frameAsk, appendAsk(nil, method, body), frameAnswer)
	if err != nil || resp == nil {
		return err
	}
	if err := json.Unmarshal(answer, resp); err != nil {
		return fmt.Errorf("decode the leader's response to %q: %w", method, err)
	}
	return nil
}

// reply is the response to one request.
type reply struct {
	payload []byte
	err     error
}

// roundTrip sends one frame and waits for its response, of type want. A response that comes
// after ctx has ended is dropped.
func (l *Link) roundTrip(ctx context.Context, typ byte, payload []byte, want byte) ([]byte, error) {
	answered := make(chan reply, 1)
	id, err := l.sendRequest(typ, payload, pendingCall{finish: func(typ byte, payload []byte, err error) error {
		refused, malformed := checkAnswer(want, typ, payload, err)
		answered <- reply{payload, refused}
		return malformed
	}})
	if err != nil {
		return nil, err
	}
	select {
	case r := <-answered:
		return r.payload, r.err
	case <-ctx.Done():
		l.takeCall(id)
		return nil, indeterminateError(context.Cause(ctx))
	}
}

// readGate lets reads share requests for a read index. A read joins the next request,
// never one that was sent before the read began.
type readGate struct {
	busy int       // requests in flight, at most readsInFlight
	next *readCall // the request that is sent when one of them has its response
}

// readCall is one request, which any number of reads wait for.
type readCall struct {
	done  chan struct{}
	index uint64 // index and err are set before done is closed
	err   error
}

// ReadIndex returns the index up to which this replica must have applied the log before
// it serves a read that begins now. The leader says so by itself, or, with linearizable,
// after a quorum has confirmed that it leads.
func (l *Link) ReadIndex(ctx context.Context, linearizable bool) (uint64, error) {
	mode := readLeader
	if linearizable {
		mode = readLinearizable
	}
	r := l.joinRead(mode)
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, indeterminateError(context.Cause(ctx))
	}
}

func (l *Link) joinRead(mode byte) *readCall {
	l.mu.Lock()
	gate := &l.reads[mode]
	if gate.next == nil {
		gate.next = &readCall{done: make(chan struct{})}
	}
	r := gate.next
	free := gate.busy < readsInFlight
	if free {
		gate.next = nil
		gate.busy++
	}
	l.mu.Unlock()
	if free {
		l.askIndex(mode, r)
	}
	return r
}

// askIndex sends a request, and after its response the next one if reads have joined it.
func (l *Link) askIndex(mode byte, r *readCall) {
	_, err := l.sendRequest(frameReadIndex, appendReadIndex(nil, mode), pendingCall{retryable: true, finish: func(typ byte, payload []byte, err error) error {
		err, malformed := checkAnswer(frameReadAnswer, typ, payload, err)
		if err == nil {
			if r.index, malformed = parseReadAnswer(payload); malformed != nil {
				err = indeterminateError(malformed)
			}
		}
		l.finishRead(mode, r, err)
		return malformed
	}})
	if err != nil {
		l.finishRead(mode, r, err)
	}
}

func (l *Link) finishRead(mode byte, r *readCall, err error) {
	r.err = err
	close(r.done)
	l.mu.Lock()
	gate := &l.reads[mode]
	next := gate.next
	gate.next = nil
	if next == nil {
		gate.busy--
	}
	l.mu.Unlock()
	if next != nil {
		l.askIndex(mode, next)
	}
}
