package node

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
)

const (
	// leaderSilence is the longest time between two frames of the leader before the
	// link is closed. The leader sends a pulse every 50 ms.
	leaderSilence = 2 * time.Second
	// retireWait is how long a former leader may take to respond, from its last frame as the leader. It is
	// shorter than the election timeout, so nothing waits for a leader that was replaced because of its silence.
	retireWait = 800 * time.Millisecond
	// asksMax is how many questions to the leader may wait or be in flight, and
	// asksAtOnce how many may be in flight. That is less than the leader works on (see
	// followerQuestions).
	asksMax, asksAtOnce = 256, 32
	// readsInFlight is how many requests for a read index of one mode may be in flight;
	// later reads share the next request.
	readsInFlight = 2
)

// stream is the part of *peer.Stream that both ends of a link use. Write is safe for
// concurrent use and does not keep the payload; one goroutine reads.
type stream interface {
	Write(typ byte, id uint64, payload []byte) error
	Read() (typ byte, id uint64, payload []byte, err error)
	Close() error
}

// forwarder is the follower's end of the stream to its leader. It is the sink of the
// collector's batches, and carries the questions that only the leader can answer.
type forwarder struct {
	stream  stream
	onPulse onPulse
	acks    ackTimes // of Run's goroutine
	faults  faults
	turns   chan struct{} // one token for each question in flight

	mu    sync.Mutex
	last  uint64                 // id of the last request
	calls map[uint64]pendingCall // by id: the requests that wait for their answers
	asks  int                    // questions that wait or are in flight, at most asksMax
	ended error                  // why the link ended; nil while it is open
	heard time.Time              // when the last frame arrived while it was open
	reads [readModes]readGate
}

// pendingCall is a request that waits for its response.
type pendingCall struct {
	finish    answerFunc
	retryable bool // its caller repeats it with the next leader
}

// answerFunc is called exactly once for each request: with the frame that answers it, or
// with the reason why no answer will come. It returns an error for a malformed frame.
type answerFunc func(typ byte, payload []byte, err error) error

var _ collector.Sink = (*forwarder)(nil)

// newForwarder returns the forwarder of a stream that was just dialled.
func newForwarder(s stream, onPulse onPulse) *forwarder {
	return &forwarder{stream: s, onPulse: onPulse, heard: time.Now(), calls: make(map[uint64]pendingCall), turns: make(chan struct{}, asksAtOnce)}
}

// Run reads answers until the stream ends, ctx ends, or the leader is silent for
// leaderSilence. Then it closes the stream. Nobody knows whether the requests without an
// answer took effect.
func (f *forwarder) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(leaderSilence, func() { cancel(errors.New("the leader has fallen silent")) })
	defer silence.Stop()
	closed := make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(closed)
		_ = f.stream.Close()
	})
	err := f.readFrames(func() { silence.Reset(leaderSilence) })
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	cancel(err)
	<-closed
	f.failCalls(err, func(pendingCall) bool { return true })
	return err
}

// retire closes the link to a former leader, once the requests that cannot be repeated have their
// responses. After a transfer those are on their way, and say whether the request took effect.
func (f *forwarder) retire() {
	for f.failCalls(errors.New("the leader has changed"), func(c pendingCall) bool { return c.retryable || time.Since(f.heard) > retireWait }) > 0 {
		time.Sleep(registry.TickEvery)
	}
	_ = f.stream.Close()
}

// noteFrame reports whether the link is still open.
func (f *forwarder) noteFrame() (open bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended == nil {
		f.heard = time.Now()
	}
	return f.ended == nil
}

func (f *forwarder) readFrames(heard func()) error {
	for {
		typ, id, payload, err := f.stream.Read()
		if err != nil {
			return fmt.Errorf("read from leader: %w", err)
		}
		heard()
		if !f.noteFrame() && typ == framePulse {
			continue
		}
		if err := f.handleFrame(typ, id, payload); err != nil {
			return fmt.Errorf("frame %d from leader: %w", typ, err)
		}
	}
}

func (f *forwarder) handleFrame(typ byte, id uint64, payload []byte) error {
	switch typ {
	case framePulse:
		ack, err := f.onPulse(payload, f.acks.sentAt(id))
		if err != nil || ack == nil {
			return err
		}
		return f.stream.Write(framePulseAck, f.acks.nextID(), ack)
	case frameResults, frameReadAnswer, frameAnswer, frameRefused:
		if finish, ok := f.takeCall(id); ok { // else its caller has left
			return finish(typ, payload, nil)
		}
		return nil
	}
	return errFrame
}

// takeCall removes and returns the answerFunc of a request: only one caller gets it.
func (f *forwarder) takeCall(id uint64) (answerFunc, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	call, ok := f.calls[id]
	delete(f.calls, id)
	return call.finish, ok
}

// failCalls refuses further requests, fails the selected ones, and returns how many still wait.
// selects is called under the lock.
func (f *forwarder) failCalls(cause error, selects func(pendingCall) bool) (waiting int) {
	f.mu.Lock()
	var failed []answerFunc
	for id, call := range f.calls {
		if selects(call) {
			failed = append(failed, call.finish)
			delete(f.calls, id)
		}
	}
	f.ended, waiting = cause, len(f.calls)
	f.mu.Unlock()
	for _, finish := range failed {
		_ = finish(0, nil, f.faults.lostAnswerError(fmt.Errorf("the link to the leader broke: %w", cause)))
	}
	return waiting
}

// sendRequest sends a request and returns its id. After an error nothing was sent, and
// call is never called.
func (f *forwarder) sendRequest(typ byte, payload []byte, call pendingCall) (id uint64, err error) {
	if id, err = f.registerCall(call); err != nil {
		return 0, err
	}
	if err := f.stream.Write(typ, id, payload); err != nil {
		if _, ok := f.takeCall(id); ok {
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

func (f *forwarder) registerCall(call pendingCall) (id uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended != nil {
		return 0, fmt.Errorf("%w: the link to the leader is gone: %w", collector.ErrNotSent, f.ended)
	}
	f.last++
	f.calls[f.last] = call
	return f.last, nil
}

// awaitTurn waits until a question may be sent. The caller calls done after the answer.
func (f *forwarder) awaitTurn(ctx context.Context) (done func(), err error) {
	f.mu.Lock()
	full := f.asks >= asksMax
	if !full {
		f.asks++
	}
	f.mu.Unlock()
	if full {
		return nil, fmt.Errorf("%w: too many requests to the leader are in flight", collector.ErrOverloaded)
	}
	select {
	case f.turns <- struct{}{}:
		return func() { <-f.turns; f.endQuestion() }, nil
	case <-ctx.Done():
		f.endQuestion()
		return nil, indeterminateError(context.Cause(ctx))
	}
}

func (f *forwarder) endQuestion() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asks--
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
		malformed = fmt.Errorf("%w: type %d where %d was expected", errFrame, typ, want)
	}
	if malformed != nil {
		refused = indeterminateError(malformed)
	}
	return refused, malformed
}

func indeterminateError(err error) error { return fmt.Errorf("%w: %w", collector.ErrNoLeader, err) }

// Send sends a batch of the collector to the leader.
func (f *forwarder) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	_, err := f.sendRequest(frameBatch, appendBatch(nil, b.Commands), pendingCall{retryable: b.Retryable, finish: func(typ byte, payload []byte, err error) error {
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

// Ask calls a method of the leader. req is sent as JSON, and the answer is decoded into
// resp unless that is nil.
func (f *forwarder) Ask(ctx context.Context, method string, req, resp any) error {
	if len(method) > 255 {
		return fmt.Errorf("method name of %d bytes: want at most 255", len(method))
	}
	body, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encode request %q: %w", method, err)
	}
	done, err := f.awaitTurn(ctx)
	if err != nil {
		return err
	}
	defer done()
	answer, err := f.roundTrip(ctx, frameAsk, appendAsk(nil, method, body), frameAnswer)
	if err != nil || resp == nil {
		return err
	}
	if err := json.Unmarshal(answer, resp); err != nil {
		return fmt.Errorf("decode the leader's response to %q: %w", method, err)
	}
	return nil
}

// reply is the answer to one request.
type reply struct {
	payload []byte
	err     error
}

// roundTrip sends one frame and waits for its answer, of type want. An answer that comes
// after ctx has ended is dropped.
func (f *forwarder) roundTrip(ctx context.Context, typ byte, payload []byte, want byte) ([]byte, error) {
	answered := make(chan reply, 1)
	id, err := f.sendRequest(typ, payload, pendingCall{finish: func(typ byte, payload []byte, err error) error {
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
		f.takeCall(id)
		return nil, indeterminateError(context.Cause(ctx))
	}
}

// readGate lets reads share requests for a read index. A read joins the next request,
// never one that was sent before the read began.
type readGate struct {
	busy int       // requests in flight, at most readsInFlight
	next *readCall // the request that is sent when one of them is answered
}

// readCall is one request, which any number of reads wait for.
type readCall struct {
	done  chan struct{}
	index uint64 // index and err are set before done is closed
	err   error
}

// ReadIndex returns the index up to which this replica must have applied the log before
// it answers a read that begins now. The leader says so by itself, or, with linearizable,
// after a quorum has confirmed that it leads.
func (f *forwarder) ReadIndex(ctx context.Context, linearizable bool) (uint64, error) {
	mode := readLeader
	if linearizable {
		mode = readLinearizable
	}
	r := f.joinRead(mode)
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, indeterminateError(context.Cause(ctx))
	}
}

func (f *forwarder) joinRead(mode byte) *readCall {
	f.mu.Lock()
	gate := &f.reads[mode]
	if gate.next == nil {
		gate.next = &readCall{done: make(chan struct{})}
	}
	r := gate.next
	free := gate.busy < readsInFlight
	if free {
		gate.next = nil
		gate.busy++
	}
	f.mu.Unlock()
	if free {
		f.askIndex(mode, r)
	}
	return r
}

// askIndex sends a request, and after its answer the next one if reads have joined it.
func (f *forwarder) askIndex(mode byte, r *readCall) {
	_, err := f.sendRequest(frameReadIndex, appendReadIndex(nil, mode), pendingCall{retryable: true, finish: func(typ byte, payload []byte, err error) error {
		err, malformed := checkAnswer(frameReadAnswer, typ, payload, err)
		if err == nil {
			if r.index, malformed = parseReadAnswer(payload); malformed != nil {
				err = indeterminateError(malformed)
			}
		}
		f.finishRead(mode, r, err)
		return malformed
	}})
	if err != nil {
		f.finishRead(mode, r, err)
	}
}

func (f *forwarder) finishRead(mode byte, r *readCall, err error) {
	r.err = err
	close(r.done)
	f.mu.Lock()
	gate := &f.reads[mode]
	next := gate.next
	gate.next = nil
	if next == nil {
		gate.busy--
	}
	f.mu.Unlock()
	if next != nil {
		f.askIndex(mode, next)
	}
}
