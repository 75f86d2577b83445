package forward

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
)

var errCut = errors.New("the stream was cut")

type memFrame struct {
	typ     byte
	id      uint64
	payload []byte
}

// memStream is one end of a stream in memory. If the stream is cut, frames that were not
// read are lost, as with a connection.
type memStream struct {
	in, out chan memFrame
	cut     chan struct{}
	once    *sync.Once
}

func newMemStreams() (a, b *memStream) {
	one, two := make(chan memFrame, 64), make(chan memFrame, 64)
	cut, once := make(chan struct{}), new(sync.Once)
	return &memStream{one, two, cut, once}, &memStream{two, one, cut, once}
}

func (s *memStream) Write(typ byte, id uint64, payload []byte) error {
	select {
	case <-s.cut:
		return errCut
	default:
	}
	select {
	case s.out <- memFrame{typ, id, slices.Clone(payload)}:
		return nil
	case <-s.cut:
		return errCut
	}
}

func (s *memStream) Read() (byte, uint64, []byte, error) {
	select {
	case <-s.cut:
		return 0, 0, nil, errCut
	default:
	}
	select {
	case f := <-s.in:
		return f.typ, f.id, f.payload, nil
	case <-s.cut:
		return 0, 0, nil, errCut
	}
}

func (s *memStream) Close() error {
	s.once.Do(func() { close(s.cut) })
	return nil
}

// manualBackend is a leader whose answers the test gives one by one.
type manualBackend struct {
	Followers
	batches chan manualBatch
	acks    chan string
	reads   chan manualRead
	asked   func(ctx context.Context, method string, body []byte) (any, error)
}

type manualBatch struct {
	commands []registry.Command
	done     func([]registry.Result, collector.Commit, error)
}

type manualRead struct {
	linearizable bool
	answer       chan<- uint64 // 0 refuses
}

func newManualBackend() *manualBackend {
	return &manualBackend{batches: make(chan manualBatch, 64), acks: make(chan string, 64), reads: make(chan manualRead, 64)}
}

func (b *manualBackend) serve(ctx context.Context, from string, s Stream) error {
	return b.Serve(ctx, from, s, Backend{Propose: b.Propose, ReadIndex: b.ReadIndex, Ask: b.Ask, PulseAck: b.PulseAck})
}

func (b *manualBackend) Propose(batch collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	b.batches <- manualBatch{batch.Commands, done}
}

func (b *manualBackend) PulseAck(from string, payload []byte) { b.acks <- from + " " + string(payload) }

func (b *manualBackend) Ask(ctx context.Context, method string, body []byte) (any, error) {
	return b.asked(ctx, method, body)
}

func (b *manualBackend) ReadIndex(ctx context.Context, linearizable bool) (uint64, error) {
	answer := make(chan uint64, 1)
	b.reads <- manualRead{linearizable, answer}
	select {
	case index := <-answer:
		if index == 0 {
			return 0, collector.ErrNotSent
		}
		return index, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// linkedPair is a follower's link, a leader that the test plays, and the stream
// between them.
type linkedPair struct {
	*Link
	leader *manualBackend
	stream *memStream // the leader's end
	ran    chan error
	served chan error
	since  time.Time // time since which the last pulse was sent, as the link says
}

// linkBubble runs f in virtual time with both ends running. When they end, all their
// goroutines must have ended.
func linkBubble(t *testing.T, f func(t *testing.T, l *linkedPair)) {
	synctest.Test(t, func(t *testing.T) {
		near, far := newMemStreams()
		l := &linkedPair{
			leader: newManualBackend(), stream: far,
			ran: make(chan error, 1), served: make(chan error, 1),
		}
		l.Link = NewLink(near, func(p []byte, since time.Time) ([]byte, error) {
			l.since = since
			if len(p) == 0 {
				return nil, ErrFrame
			}
			return append([]byte("ack "), p...), nil
		})
		go func() { l.ran <- l.Run(t.Context()) }()
		go func() { l.served <- l.leader.serve(t.Context(), "n2/00", far) }()
		synctest.Wait()
		f(t, l)
		_ = far.Close()
		<-l.ran
		<-l.served
	})
}

type sinkAnswer struct {
	results []registry.Result
	at      collector.Commit
	err     error
}

// sendBatch sends a batch and returns a channel for its answer. The channel has room for a
// second answer, which would be a mistake.
func (l *linkedPair) sendBatch(commands ...registry.Command) <-chan sinkAnswer {
	c := make(chan sinkAnswer, 2)
	l.Send(&collector.Batch{Commands: commands}, func(r []registry.Result, at collector.Commit, err error) {
		c <- sinkAnswer{r, at, err}
	})
	synctest.Wait()
	return c
}

// mustReceive returns a value that must be in the channel already.
func mustReceive[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	synctest.Wait()
	select {
	case v := <-c:
		return v
	default:
		t.Fatal("nothing came")
		panic("unreachable")
	}
}
