package forward

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry"
)

const (
	// followerBatches is how many batches of one follower may be in progress. With
	// more its stream is not read. Followers send up to five at a time.
	followerBatches = 8
	// followerReads is the same for read indexes, of which followers ask for four at a
	// time.
	followerReads = 8
	// followerQuestions is how many queries of one follower may be in progress. More
	// are refused, so that its batches do not wait behind them.
	followerQuestions = 64
	// questionTimeout bounds the work on one query.
	questionTimeout = 10 * time.Second
)

// Backend handles the requests of followers.
type Backend struct {
	// Propose proposes a follower's batch; done is called exactly once.
	Propose   func(b collector.Batch, done func([]registry.Result, collector.Commit, error))
	ReadIndex func(ctx context.Context, linearizable bool) (uint64, error)
	// Ask handles a query by name; the response travels as JSON.
	Ask func(ctx context.Context, method string, body []byte) (any, error)
	// PulseAck handles a follower's response to a pulse.
	PulseAck func(from string, payload []byte)
}

// follower is the leader's end of one follower's stream.
type follower struct {
	from    string // server id
	stream  Stream
	backend Backend

	pulses    chan queuedPulse            // the newest pulse, until it is written
	acked     atomic.Pointer[receivedAck] // the newest; nil before the first
	unacked   atomic.Int64                // pulses since then
	batches   chan struct{}               // one token for each batch in progress; reads and queries are the same
	reads     chan struct{}
	questions chan struct{}
	work      sync.WaitGroup
}

// Serve serves the stream of one follower until it or ctx ends, closes it,
// and waits for the goroutines that it started. The backend refuses requests while this
// node does not lead.
func (fs *Followers) Serve(ctx context.Context, from string, s Stream, b Backend) error {
	f := &follower{
		from: from, stream: s, backend: b,
		pulses:    make(chan queuedPulse, 1),
		batches:   make(chan struct{}, followerBatches),
		reads:     make(chan struct{}, followerReads),
		questions: make(chan struct{}, followerQuestions),
	}
	ctx, cancel := context.WithCancel(ctx)
	closed := make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(closed)
		_ = s.Close()
	})
	left := fs.add(f)
	f.work.Go(func() { f.sendPulses(ctx) })
	err := f.readFrames(ctx)
	left()
	cancel()
	<-closed
	f.work.Wait()
	return err
}

func (f *follower) readFrames(ctx context.Context) error {
	for {
		typ, id, payload, err := f.stream.Read()
		if err != nil {
			return fmt.Errorf("read from follower: %w", err)
		}
		if err := f.handleFrame(ctx, typ, id, payload); err != nil {
			return fmt.Errorf("frame %d from follower: %w", typ, err)
		}
	}
}

func (f *follower) handleFrame(ctx context.Context, typ byte, id uint64, payload []byte) error {
	switch typ {
	case frameBatch:
		return f.handleBatch(ctx, id, payload)
	case frameReadIndex:
		return f.handleReadIndex(ctx, id, payload)
	case frameAsk:
		return f.handleAsk(ctx, id, payload)
	case framePulseAck:
		f.acked.Store(&receivedAck{id, time.Now()})
		f.unacked.Store(0)
		f.backend.PulseAck(f.from, payload)
		return nil
	}
	return ErrFrame
}

// startWork runs work in a goroutine as soon as there is a token for it. While it waits
// the stream is not read, which slows down a follower that sends too much.
func (f *follower) startWork(ctx context.Context, tokens chan struct{}, work func()) error {
	select {
	case tokens <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	f.work.Go(func() {
		defer func() { <-tokens }()
		work()
	})
	return nil
}

// outcome is the result of a batch.
type outcome struct {
	results []registry.Result
	at      collector.Commit
	err     error
}

func (f *follower) handleBatch(ctx context.Context, id uint64, payload []byte) error {
	batch, err := parseBatch(payload)
	if err != nil {
		return err
	}
	proposed := make(chan outcome, 1) // so that done never blocks
	err = f.startWork(ctx, f.batches, func() {
		select {
		case o := <-proposed:
			f.answerBatch(id, o)
		case <-ctx.Done():
		}
	})
	if err != nil {
		return err
	}
	f.backend.Propose(batch, func(results []registry.Result, at collector.Commit, err error) {
		proposed <- outcome{results, at, err}
	})
	return nil
}

func (f *follower) answerBatch(id uint64, o outcome) {
	if o.err != nil {
		f.writeRefusal(id, o.err)
		return
	}
	f.writeFrame(frameResults, id, appendResults(nil, o.results, o.at))
}

func (f *follower) handleReadIndex(ctx context.Context, id uint64, payload []byte) error {
	linearizable, err := parseReadIndex(payload)
	if err != nil {
		return err
	}
	return f.answerAside(ctx, id, f.reads, func(ctx context.Context) (byte, []byte, error) {
		index, err := f.backend.ReadIndex(ctx, linearizable)
		return frameReadAnswer, appendReadAnswer(nil, index), err
	})
}

func (f *follower) handleAsk(ctx context.Context, id uint64, payload []byte) error {
	method, body, err := parseAsk(payload)
	if err != nil {
		return err
	}
	if len(f.questions) == cap(f.questions) { // only the reader takes tokens
		f.writeRefusal(id, fmt.Errorf("%w: too many requests from one follower are in flight", collector.ErrOverloaded))
		return nil
	}
	return f.answerAside(ctx, id, f.questions, func(ctx context.Context) (byte, []byte, error) {
		answer, err := f.backend.Ask(ctx, method, body)
		if err != nil {
			return 0, nil, err
		}
		encoded, err := json.Marshal(answer)
		return frameAnswer, encoded, err
	})
}

// answerAside computes and sends a response in a goroutine.
func (f *follower) answerAside(ctx context.Context, id uint64, tokens chan struct{}, work func(context.Context) (byte, []byte, error)) error {
	return f.startWork(ctx, tokens, func() {
		bounded, cancel := context.WithTimeout(ctx, questionTimeout)
		defer cancel()
		typ, answer, err := work(bounded)
		if err != nil {
			f.writeRefusal(id, err)
			return
		}
		f.writeFrame(typ, id, answer)
	})
}

func (f *follower) writeRefusal(id uint64, err error) {
	f.writeFrame(frameRefused, id, appendRefused(nil, err))
}

// writeFrame sends a frame. If that fails the stream is closed, which ends readFrames.
func (f *follower) writeFrame(typ byte, id uint64, payload []byte) {
	if err := f.stream.Write(typ, id, payload); err != nil {
		_ = f.stream.Close()
	}
}

// queuePulse queues a pulse in place of one that was not sent yet. One goroutine may
// call it at a time.
func (f *follower) queuePulse(p queuedPulse) { notify.Latest(f.pulses, p) }

func (f *follower) sendPulses(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-f.pulses:
			if ack := f.acked.Load(); ack == nil {
				f.writeFrame(framePulse, 0, p.payload)
			} else {
				f.writeFrame(frameTimedPulse, ack.id, appendTimedPulse(nil, p.at.Sub(ack.at), p.payload))
			}
		}
	}
}
