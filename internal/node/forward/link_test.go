package forward

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

func TestForwardBatches(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		beats := registry.Beats(nil).Append(7, 1).Append(8, 2)
		first := l.sendBatch(&registry.Renew{Beats: beats}, &registry.Evict{NS: "n", ID: "x"})
		second := l.sendBatch()
		one, two := mustReceive(t, l.leader.batches), mustReceive(t, l.leader.batches)
		if got := one.commands[0].(*registry.Renew); !bytes.Equal(got.Beats, beats) || len(one.commands) != 2 {
			t.Errorf("the leader got %+v", one.commands)
		}
		if len(two.commands) != 0 {
			t.Errorf("a barrier has %d commands", len(two.commands))
		}
		two.done(nil, collector.Commit{Index: 5, Revision: 6}, nil)
		results := []registry.Result{{Beats: []registry.BeatResult{{TTL: 1}, {TTL: 2}}}, {Code: core.NotFound}}
		if a := mustReceive(t, second); a.err != nil || a.at != (collector.Commit{Index: 5, Revision: 6}) {
			t.Errorf("barrier: %+v", a)
		}
		one.done(results, collector.Commit{Index: 4, Revision: 3}, nil)
		if a := mustReceive(t, first); a.err != nil || a.at.Index != 4 || !reflect.DeepEqual(a.results, results) {
			t.Errorf("batch: %+v", a)
		}
	})
}

// TestForwardRefusals: an error of the leader's collector reaches the caller on the
// follower as the same kind of error.
func TestForwardRefusals(t *testing.T) {
	broken := errors.New("broken")
	for _, test := range []struct {
		err                           error
		notSent, noLeader, overloaded bool
	}{
		{fmt.Errorf("why: %w", collector.ErrNotSent), true, true, false},
		{fmt.Errorf("why: %w", collector.ErrNoLeader), false, true, false},
		{collector.ErrOverloaded, false, false, true},
		{broken, false, false, false},
	} {
		linkBubble(t, func(t *testing.T, l *linkedPair) {
			answer := l.sendBatch()
			mustReceive(t, l.leader.batches).done(nil, collector.Commit{}, test.err)
			err := mustReceive(t, answer).err
			if err == nil || !strings.Contains(err.Error(), test.err.Error()) {
				t.Errorf("%v came as %v", test.err, err)
			}
			for sentinel, want := range map[error]bool{
				collector.ErrNotSent: test.notSent, collector.ErrNoLeader: test.noLeader, collector.ErrOverloaded: test.overloaded,
			} {
				if errors.Is(err, sentinel) != want {
					t.Errorf("%v came as %v", test.err, err)
				}
			}
		})
	}
}

// TestForwardCut: after a cut the outcome of requests that were sent is unknown, later
// requests are not sent, and no caller goes on waiting.
func TestForwardCut(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		batch := l.sendBatch()
		held := mustReceive(t, l.leader.batches)
		read, asked := make(chan error, 1), make(chan error, 1)
		go func() { _, err := l.ReadIndex(t.Context(), true); read <- err }()
		l.leader.asked = func(ctx context.Context, _ string, _ []byte) (any, error) { <-ctx.Done(); return nil, ctx.Err() }
		go func() { asked <- l.Ask(t.Context(), "q", nil, nil) }()
		synctest.Wait()
		_ = l.stream.Close()
		for _, err := range []error{mustReceive(t, batch).err, mustReceive(t, read), mustReceive(t, asked)} {
			if !errors.Is(err, collector.ErrNoLeader) || errors.Is(err, collector.ErrNotSent) {
				t.Errorf("got %v", err)
			}
		}
		if err := mustReceive(t, l.sendBatch()).err; !errors.Is(err, collector.ErrNotSent) {
			t.Errorf("got %v", err)
		}
		held.done(nil, collector.Commit{}, nil) // the follower is gone
		if _, err := l.ReadIndex(t.Context(), true); !errors.Is(err, collector.ErrNotSent) {
			t.Errorf("got %v", err)
		}
	})
}

func TestForwardSilence(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		for range 3 {
			<-time.After(LeaderSilence - time.Millisecond)
			l.leader.SendPulse([]byte("here"), time.Now())
			mustReceive(t, l.leader.acks)
		}
		batch := l.sendBatch()
		<-time.After(LeaderSilence)
		if err := mustReceive(t, batch).err; !errors.Is(err, collector.ErrNoLeader) || !strings.Contains(err.Error(), "silent") {
			t.Errorf("got %v", err)
		}
	})
}

func TestForwardPulses(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		l.leader.SendPulse([]byte("one"), time.Now())
		if got := mustReceive(t, l.leader.acks); got != "n2/00 ack one" {
			t.Errorf("got %q", got)
		}
		l.leader.SendPulse(nil, time.Now()) // malformed: the follower ends the stream
		synctest.Wait()
		if err := mustReceive(t, l.sendBatch()).err; !errors.Is(err, collector.ErrNotSent) || !errors.Is(err, ErrFrame) {
			t.Errorf("got %v", err)
		}
		l.leader.mu.Lock()
		defer l.leader.mu.Unlock()
		if n := len(l.leader.each); n != 0 {
			t.Errorf("%d followers are left", n)
		}
	})
}

// TestPulseWaitsForNobody: a follower that does not read delays no other follower. When it
// reads again, it gets the newest pulse.
func TestPulseWaitsForNobody(t *testing.T) {
	f := &follower{pulses: make(chan queuedPulse, 1)}
	var all Followers
	left := all.add(f)
	for i := range 10 {
		all.SendPulse([]byte{byte(i)}, time.Now())
	}
	if got := (<-f.pulses).payload; got[0] != 9 {
		t.Errorf("got pulse %d", got[0])
	}
	left()
	all.SendPulse([]byte{10}, time.Now())
	if len(f.pulses) != 0 {
		t.Error("a follower that has left got a pulse")
	}
}

// TestReadsShare: at most two requests for a read index are in flight. Later reads share
// the next request, never one that was sent before they began.
func TestReadsShare(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		answers := make([]chan uint64, 6)
		for i := range answers {
			answers[i] = make(chan uint64, 1)
			go func() {
				index, err := l.ReadIndex(t.Context(), true)
				if err != nil && !errors.Is(err, collector.ErrNotSent) {
					t.Errorf("read %d: %v", i, err)
				}
				answers[i] <- index
			}()
			synctest.Wait()
		}
		first, second := mustReceive(t, l.leader.reads), mustReceive(t, l.leader.reads)
		if len(l.leader.reads) != 0 || !first.linearizable {
			t.Errorf("%d more questions", len(l.leader.reads))
		}
		second.answer <- 0
		shared := mustReceive(t, l.leader.reads)
		shared.answer <- 9
		synctest.Wait()
		first.answer <- 5
		for i, want := range []uint64{5, 0, 9, 9, 9, 9} {
			if got := mustReceive(t, answers[i]); got != want {
				t.Errorf("read %d got %d, want %d", i, got, want)
			}
		}
		go func() { _, _ = l.ReadIndex(t.Context(), false) }()
		if r := mustReceive(t, l.leader.reads); r.linearizable {
			t.Error("the mode was lost")
		} else {
			r.answer <- 1
		}
		synctest.Wait()
		if l.reads[readLeader].busy != 0 || l.reads[readLinearizable].busy != 0 {
			t.Error("a question is still counted")
		}
	})
}

func TestAsk(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		l.leader.asked = func(_ context.Context, method string, body []byte) (any, error) {
			if method == "bad" {
				return nil, errors.New("cannot")
			}
			return map[string]string{"method": method, "body": string(body)}, nil
		}
		var answer struct{ Method, Body string }
		if err := l.Ask(t.Context(), "cluster", []int{1}, &answer); err != nil || answer.Method != "cluster" || answer.Body != "[1]" {
			t.Errorf("%+v, %v", answer, err)
		}
		if err := l.Ask(t.Context(), "bad", nil, &answer); err == nil || !strings.Contains(err.Error(), "cannot") {
			t.Errorf("got %v", err)
		}
		if err := l.Ask(t.Context(), strings.Repeat("x", 256), nil, nil); err == nil {
			t.Error("a method of 256 letters was sent")
		}
	})
}

// TestAskGivenUp: a caller that gives up makes room for another question.
func TestAskGivenUp(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		release := make(chan struct{})
		l.leader.asked = func(context.Context, string, []byte) (any, error) { <-release; return nil, nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.Ask(ctx, "q", nil, nil); !errors.Is(err, collector.ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if len(l.calls) != 0 {
			t.Errorf("%d calls are left", len(l.calls))
		}
		close(release)
		synctest.Wait() // the late answer is dropped
		l.leader.SendPulse([]byte("x"), time.Now())
		mustReceive(t, l.leader.acks)
	})
}

// TestQuestionsHoldNobodyUp: questions wait until the leader can work on them, and beyond
// asksMax they are refused. Batches and reads go on meanwhile.
func TestQuestionsHoldNobodyUp(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		release := make(chan struct{})
		l.leader.asked = func(context.Context, string, []byte) (any, error) { <-release; return 1, nil }
		answered := make(chan error, asksMax)
		for range asksMax {
			go func() { answered <- l.Ask(ctx, "q", nil, nil) }()
		}
		synctest.Wait()
		if err := l.Ask(ctx, "q", nil, nil); !errors.Is(err, collector.ErrOverloaded) {
			t.Errorf("got %v", err)
		}
		answer := l.sendBatch()
		mustReceive(t, l.leader.batches).done(nil, collector.Commit{Index: 7}, nil)
		if a := mustReceive(t, answer); a.err != nil || a.at.Index != 7 {
			t.Errorf("%+v", a)
		}
		go func() { _, _ = l.ReadIndex(ctx, true) }()
		mustReceive(t, l.leader.reads)
		close(release)
		for range asksMax {
			if err := <-answered; err != nil {
				t.Error(err)
			}
		}
	})
}

// TestALeaderRefusesQuestionsBeyondItsOwn: it goes on reading the other
// frames of a follower that sends too many questions.
func TestALeaderRefusesQuestionsBeyondItsOwn(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		l.leader.asked = func(ctx context.Context, _ string, _ []byte) (any, error) { <-ctx.Done(); return nil, ctx.Err() }
		for range followerQuestions {
			go func() { _, _ = l.roundTrip(ctx, frameAsk, appendAsk(nil, "q", nil), frameAnswer) }()
		}
		synctest.Wait()
		if _, err := l.roundTrip(ctx, frameAsk, appendAsk(nil, "q", nil), frameAnswer); !errors.Is(err, collector.ErrOverloaded) {
			t.Errorf("got %v", err)
		}
	})
}

// mute is the stream of a leader that reads but never answers.
type mute struct {
	err     error
	written atomic.Int64
}

func (m *mute) Write(byte, uint64, []byte) error {
	m.written.Add(1)
	return m.err
}

func (*mute) Read() (byte, uint64, []byte, error) { select {} }

func (*mute) Close() error { return nil }

// TestQuestionsAreBounded: if too many questions wait for a silent leader, further ones are
// refused. Batches are still sent.
func TestQuestionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := new(mute)
		f := NewLink(to, nil)
		ctx, cancel := context.WithCancel(t.Context())
		for range asksMax {
			go func() { _ = f.Ask(ctx, "q", nil, nil) }()
		}
		synctest.Wait()
		if err := f.Ask(ctx, "q", nil, nil); !errors.Is(err, collector.ErrOverloaded) {
			t.Errorf("got %v", err)
		}
		f.Send(new(collector.Batch), func(_ []registry.Result, _ collector.Commit, err error) { t.Errorf("the batch: %v", err) })
		if n := to.written.Load(); n != asksAtOnce+1 {
			t.Errorf("%d frames were written", n)
		}
		cancel()
		synctest.Wait()
		if f.asks != 0 {
			t.Errorf("%d questions are left", f.asks)
		}
	})
}

// TestABatchThatIsTooLargeIsRefused: sending it again would fail again.
func TestABatchThatIsTooLargeIsRefused(t *testing.T) {
	for _, tt := range []struct{ of, want error }{{peer.ErrTooLarge, collector.ErrOverloaded}, {io.ErrClosedPipe, collector.ErrNotSent}} {
		f := NewLink(&mute{err: tt.of}, nil)
		f.Send(new(collector.Batch), func(_ []registry.Result, _ collector.Commit, err error) {
			if !errors.Is(err, tt.want) {
				t.Errorf("%v became %v", tt.of, err)
			}
		})
	}
}

// TestBackPressure: with too many batches in progress the leader stops reading the
// follower's stream, until one of them is answered.
func TestBackPressure(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		var answers []<-chan sinkAnswer
		for range followerBatches + 3 {
			answers = append(answers, l.sendBatch())
		}
		if n := len(l.leader.batches); n != followerBatches {
			t.Errorf("the leader took %d batches", n)
		}
		for i, answer := range answers {
			mustReceive(t, l.leader.batches).done(nil, collector.Commit{Index: uint64(i)}, nil)
			if a := mustReceive(t, answer); a.err != nil || a.at.Index != uint64(i) {
				t.Errorf("batch %d: %+v", i, a)
			}
		}
	})
}

// TestMalformed: at a malformed frame either side ends the stream with a reason, and all
// waiting callers get an error.
func TestMalformed(t *testing.T) {
	toLeader := map[string]memFrame{
		"unknown":        {99, 1, nil},
		"an answer":      {frameResults, 1, nil},
		"batch":          {frameBatch, 1, []byte{7}},
		"empty batch":    {frameBatch, 1, nil},
		"barrier and":    {frameBatch, 1, []byte{batchBarrier, 0}},
		"no commands":    {frameBatch, 1, registry.AppendCommands([]byte{0}, nil)},
		"torn commands":  {frameBatch, 1, appendBatch(nil, collector.Batch{Commands: []registry.Command{&registry.Check{}}})[:4]},
		"mode":           {frameReadIndex, 1, []byte{readModes}},
		"no mode":        {frameReadIndex, 1, nil},
		"method":         {frameAsk, 1, []byte{5, 'x'}},
		"without method": {frameAsk, 1, nil},
	}
	for name, f := range toLeader {
		t.Run("to leader/"+name, func(t *testing.T) {
			linkBubble(t, func(t *testing.T, l *linkedPair) {
				_ = l.Link.stream.Write(f.typ, f.id, f.payload)
				if err := mustReceive(t, l.served); !errors.Is(err, ErrFrame) {
					t.Errorf("got %v", err)
				}
				l.served <- nil
			})
		})
	}
	toFollower := map[string]memFrame{
		"unknown":         {99, 1, nil},
		"a question":      {frameAsk, 1, nil},
		"short results":   {frameResults, 1, make([]byte, 15)},
		"results":         {frameResults, 1, make([]byte, 17)},
		"another answer":  {frameReadAnswer, 1, make([]byte, 8)},
		"refusal":         {frameRefused, 1, []byte{0}},
		"unknown refusal": {frameRefused, 1, []byte{causeFailed + 1}},
		"empty refusal":   {frameRefused, 1, nil},
	}
	for name, f := range toFollower {
		t.Run("to follower/"+name, func(t *testing.T) {
			linkBubble(t, func(t *testing.T, l *linkedPair) {
				batch := l.sendBatch()
				_ = l.stream.Write(f.typ, f.id, f.payload)
				if err := mustReceive(t, l.ran); !errors.Is(err, ErrFrame) {
					t.Errorf("got %v", err)
				}
				if a := mustReceive(t, batch); !errors.Is(a.err, collector.ErrNoLeader) || errors.Is(a.err, collector.ErrNotSent) {
					t.Errorf("got %v", a.err)
				}
				if len(batch) != 0 {
					t.Error("answered twice")
				}
				l.ran <- nil
			})
		})
	}
}

// TestStrayAnswer: an answer without a waiting caller is ignored.
func TestStrayAnswer(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		_ = l.stream.Write(frameReadAnswer, 77, make([]byte, 8))
		batch := l.sendBatch()
		mustReceive(t, l.leader.batches).done(nil, collector.Commit{Index: 1}, nil)
		if a := mustReceive(t, batch); a.err != nil {
			t.Error(a.err)
		}
	})
}

// FuzzFrames sends both ends arbitrary frames. They must not crash, and a frame that they
// accept must be the same after parsing and encoding.
func FuzzFrames(f *testing.F) {
	renew := &registry.Renew{NS: "n", Beats: registry.Beats(nil).Append(1, 2)}
	f.Add(frameBatch, appendBatch(nil, collector.Batch{Commands: []registry.Command{renew}}))
	f.Add(frameBatch, appendBatch(nil, collector.Batch{Commands: []registry.Command{renew}, Background: true}))
	f.Add(frameBatch, appendBatch(nil, collector.Batch{}))
	f.Add(frameResults, appendResults(nil, []registry.Result{{Revision: 3, Beats: make([]registry.BeatResult, 2)}}, collector.Commit{Index: 1, Revision: 2}))
	f.Add(frameRefused, appendRefused(nil, collector.ErrOverloaded))
	f.Add(frameReadIndex, appendReadIndex(nil, readLinearizable))
	f.Add(frameReadAnswer, appendReadAnswer(nil, 12))
	f.Add(frameAsk, appendAsk(nil, "cluster", []byte("null")))
	f.Fuzz(func(t *testing.T, typ byte, b []byte) {
		again, err := reencode(typ, b)
		if err != nil {
			if !errors.Is(err, ErrFrame) {
				t.Errorf("type %d: %v", typ, err)
			}
			return
		}
		if third, err := reencode(typ, again); err != nil || !bytes.Equal(again, third) {
			t.Errorf("type %d: %x became %x, then %x (%v)", typ, b, again, third, err)
		}
	})
}

// reencode parses a frame and encodes it again.
func reencode(typ byte, b []byte) ([]byte, error) {
	switch typ {
	case frameBatch:
		batch, err := parseBatch(b)
		return appendBatch(nil, batch), err
	case frameResults:
		results, at, err := parseResults(b)
		return appendResults(nil, results, at), err
	case frameRefused:
		_, err := parseRefused(b)
		return b, err
	case frameReadIndex:
		_, err := parseReadIndex(b)
		return b, err
	case frameReadAnswer:
		index, err := parseReadAnswer(b)
		return appendReadAnswer(nil, index), err
	case frameAsk:
		method, body, err := parseAsk(b)
		return appendAsk(nil, method, body), err
	}
	return nil, ErrFrame
}
