package outbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

func TestWhatWaitsIsSentInOrder(t *testing.T) {
	run(t, Config{}, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(always(errAway))
		put(t, o, "a", 1)
		put(t, o, "b", 2)
		put(t, o, "a", 3)
		if err := o.Put(t.Context(), "a", clientsdk.Message{Binary: []byte("four")}); err != nil {
			t.Fatal(err)
		}
		pass(time.Hour)
		if n := o.Counts(); n.Pending != 4 || n.Bytes == 0 || len(c.arrived()) != 0 {
			t.Errorf("%+v, arrived %v", n, c.arrived())
		}
		c.say(nil)
		pass(time.Minute)
		want(t, c.arrived(), "a 1", "b 2", "a 3", "a four")
		if n := o.Counts(); n != (Counts{}) {
			t.Errorf("%+v", n)
		}
		put(t, o, "a", 5) // messages are now sent at once
		pass(0)
		want(t, c.arrived()[4:], "a 5")
	})
}

func TestEveryTryHasTheSameUUID(t *testing.T) {
	run(t, Config{}, func(t *testing.T, o *Outbox, c *cluster) {
		ids := map[string]int{}
		c.say(func(_ string, m clientsdk.Message) error { ids[m.ID]++; return nil })
		c.after = errLost // the message arrives, but its answer is lost
		put(t, o, "a", 1)
		pass(time.Minute)
		c.mu.Lock()
		c.after = nil
		c.mu.Unlock()
		pass(time.Minute)
		want(t, c.arrived(), "a 1")
		if len(ids) != 1 || o.Counts().Pending != 0 {
			t.Errorf("%v, %+v", ids, o.Counts())
		}
	})
}

func TestTheLogSaysWhyMessagesWait(t *testing.T) {
	for _, cause := range []error{errAway, errLost, errFull, clientsdk.ErrClosed} {
		var lines bytes.Buffer
		run(t, Config{Logger: slog.New(slog.NewTextHandler(&lines, nil))}, func(t *testing.T, o *Outbox, c *cluster) {
			c.say(always(cause))
			put(t, o, "a", 1, 2)
			pass(time.Hour)
			if n := strings.Count(lines.String(), "the outbox cannot send a message"); n != 1 || !strings.Contains(lines.String(), cause.Error()) {
				t.Errorf("%v: logged %d times: %s", cause, n, &lines)
			}
		})
	}
}

func TestPausesGrowAndAreBounded(t *testing.T) {
	run(t, Config{Pause: time.Second, MaxPause: time.Minute}, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(always(errAway))
		put(t, o, "a", 1)
		put(t, o, "b", 2)
		pass(6 * time.Hour)
		for i, at := range c.tries[1:] {
			gap := at.Sub(c.tries[i])
			most := min(time.Second<<min(i, 10), time.Minute)
			if gap < most/2 || gap > most {
				t.Fatalf("pause %d is %v, want half of %v to all of it", i, gap, most)
			}
		}
		if o.Counts().SetAside != 0 {
			t.Error("nobody refused it, and it was set aside")
		}
	})
}

func TestRefusedTooOftenIsSetAside(t *testing.T) {
	var mu sync.Mutex
	var told []Entry
	config := Config{MaxTries: 3, OnSetAside: func(e Entry) {
		mu.Lock()
		defer mu.Unlock()
		told = append(told, e)
		panic("is contained")
	}}
	run(t, config, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(func(to string, m clientsdk.Message) error {
			if to == "bad" && fmt.Sprintf("%s", m.Body) == "2" {
				return errBad
			}
			return nil
		})
		put(t, o, "bad", 1, 2, 3)
		put(t, o, "good", 4)
		pass(0)
		want(t, c.arrived(), "bad 1", "good 4") // only the queue of "bad" waits
		pass(time.Hour)
		want(t, c.arrived(), "bad 1", "good 4", "bad 3")
		if c.tried() != 3+3 {
			t.Errorf("%d tries", c.tried())
		}
		list, err := o.SetAside()
		if err != nil || len(list) != 1 || list[0].Tries != 3 || list[0].To != "bad" || list[0].Err == "" {
			t.Fatalf("%+v, %v", list, err)
		}
		if len(told) != 1 || told[0].Message.ID != list[0].Message.ID {
			t.Errorf("told %+v", told)
		}
		if n := o.Counts(); n.SetAside != 1 || n.Pending != 0 || n.Bytes == 0 {
			t.Errorf("%+v", n)
		}

		c.say(nil)
		if err := o.Retry(list[0].Message.ID); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		want(t, c.arrived()[3:], "bad 2")
		if n := o.Counts(); n != (Counts{}) {
			t.Errorf("%+v", n)
		}
	})
}

func TestWhatIsSetAsideCanBeDiscarded(t *testing.T) {
	run(t, Config{MaxTries: 1, MaxMessages: 1}, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(always(errBad))
		put(t, o, "a", 1)
		pass(0)
		if err := o.Put(t.Context(), "a", clientsdk.Message{}); !errors.Is(err, ErrFull) {
			t.Errorf("what is set aside does not count: %v", err)
		}
		list, _ := o.SetAside()
		for _, wanted := range []error{nil, ErrNotFound} {
			if err := o.Discard(list[0].Message.ID); !errors.Is(err, wanted) {
				t.Errorf("got %v, want %v", err, wanted)
			}
		}
		if err := o.Retry("nobody"); !errors.Is(err, ErrNotFound) {
			t.Errorf("got %v", err)
		}
		if n := o.Counts(); n != (Counts{}) {
			t.Errorf("%+v", n)
		}
		put(t, o, "a", 2)
	})
}

func TestWhatCountsAsATry(t *testing.T) {
	for _, e := range []struct {
		err    error
		all    bool
		counts bool
	}{
		{errBad, false, true},
		{&wire.Problem{Status: 403, Code: wire.CodeForbidden, Subcode: wire.SubcodeForeignSender}, false, true},
		{&wire.Problem{Status: 403, Code: wire.CodeForbidden, Subcode: wire.SubcodeBoundToIDs}, false, false},
		{&wire.Problem{Status: 400, Code: wire.CodeInvalidRequest, Field: "a", Subcode: wire.SubcodeRepeatedKey}, false, true},
		{&wire.Problem{Status: 400, Code: wire.CodeInvalidRequest, Field: "body", Subcode: wire.SubcodeIncompleteBody}, false, false},
		{wire.NewProblem(wire.CodeForbidden, ""), false, false},
		{&wire.Problem{Status: 403, Code: "blocked_by_proxy"}, false, false},
		{&transport.StatusError{Status: 403}, false, false},
		{&transport.StatusError{Status: 413}, false, true},
		{wire.NewProblem(wire.CodeTooLarge, ""), false, true},
		{wire.NewProblem(wire.CodeUnauthenticated, ""), false, false},
		{wire.NewProblem(wire.CodeNoLeader, ""), false, false},
		{wire.NewProblem(wire.CodeInternal, ""), false, false},
		{wire.NewProblem(wire.CodeRateLimited, ""), false, false},
		{wire.NewProblem(wire.CodeQuotaExceeded, ""), false, false},
		{&wire.Problem{Status: 400, Code: wire.CodeInvalidRequest, Reason: wire.ReasonPlainText}, false, false},
		{errFull, false, false},
		{errAway, false, false},
		{&transport.StatusError{Status: 404}, false, false},
		{errAway, true, true},
		{errFull, true, true},
	} {
		run(t, Config{MaxTries: 3, CountAll: e.all}, func(t *testing.T, o *Outbox, c *cluster) {
			c.say(always(e.err))
			put(t, o, "a", 1)
			pass(time.Hour)
			if aside := o.Counts().SetAside == 1; aside != e.counts || c.tried() < 3 {
				t.Errorf("%v: set aside %v after %d tries", e.err, aside, c.tried())
			}
		})
	}
}

func TestAFullMailboxHoldsUpNobodyElse(t *testing.T) {
	run(t, Config{}, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(func(to string, _ clientsdk.Message) error {
			if to == "full" {
				return errFull
			}
			return nil
		})
		put(t, o, "full", 1, 2)
		put(t, o, "a", 3, 4)
		pass(time.Hour)
		want(t, c.arrived(), "a 3", "a 4")
		c.say(nil)
		pass(time.Minute)
		want(t, c.arrived(), "a 3", "a 4", "full 1", "full 2")
	})
}

func TestRunIsOnlyOnce(t *testing.T) {
	run(t, Config{}, func(t *testing.T, o *Outbox, c *cluster) {
		pass(0)
		if err := o.Run(t.Context()); !errors.Is(err, ErrRunning) {
			t.Errorf("a second run: %v", err)
		}
	})
	o := open(t, newPath(t), Config{})
	if err := o.Run(t.Context()); !errors.Is(err, errNoSender) {
		t.Errorf("without a sender: %v", err)
	}
	_ = o.Close()
	if err := o.Run(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("after the end: %v", err)
	}
}

func TestLinesKeepTheOrderOfEachMailbox(t *testing.T) {
	l := mailboxQueues{byTo: map[string]*mailboxQueue{}}
	for i := range 1000 {
		l.add(fmt.Sprint(i%7), uint64(i+1))
	}
	now := time.Now()
	l.pauseOf("3").until = now.Add(time.Minute)
	var got []uint64
	for {
		key, again := l.nextKey(now)
		if key == 0 {
			if !again.Equal(now.Add(time.Minute)) {
				t.Errorf("again at %v", again)
			}
			break
		}
		got = append(got, key)
		l.remove(fmt.Sprint((key-1)%7), key)
	}
	if len(got) != 1000-143 || !slices.IsSorted(got) {
		t.Errorf("%d, in order: %v", len(got), slices.IsSorted(got))
	}
	if key, _ := l.nextKey(now.Add(time.Hour)); key != 4 {
		t.Errorf("the oldest of the line that rested is %d", key)
	}
}

// TestWaitingCountsAgainstTheTTL: the TTL of a message begins with Put. A message whose TTL
// has run out is not sent.
func TestWaitingCountsAgainstTheTTL(t *testing.T) {
	told := make(chan Entry, 1)
	run(t, Config{OnSetAside: func(e Entry) { told <- e }}, func(t *testing.T, o *Outbox, c *cluster) {
		ttls := map[string]time.Duration{}
		c.say(always(errAway))
		for body, ttl := range map[string]time.Duration{"open the valve now": 2 * time.Second, "invoice": time.Hour, "note": 0} {
			if err := o.Put(t.Context(), body, clientsdk.Message{Body: body, TTL: ttl}); err != nil {
				t.Fatal(err)
			}
		}
		pass(8 * time.Second)
		c.say(func(to string, m clientsdk.Message) error { ttls[to] = m.TTL; return nil })
		pass(time.Minute)
		if len(ttls) != 2 || ttls["note"] != 0 || ttls["invoice"] > time.Hour-8*time.Second || ttls["invoice"] < 59*time.Minute-8*time.Second {
			t.Errorf("sent with %v", ttls)
		}
		if e := <-told; e.To != "open the valve now" || !strings.Contains(e.Err, "expired in the outbox") || o.Counts().SetAside != 1 {
			t.Errorf("set aside %+v, %+v", e, o.Counts())
		} else if err := o.Retry(e.Message.ID); err != nil {
			t.Error(err)
		}
		pass(time.Second)
		if ttls["open the valve now"] != 2*time.Second {
			t.Errorf("sent with %v after a retry", ttls)
		}
	})
}

// TestAgeOfARecord: the wall clock can be set, and the machine can be restarted.
func TestAgeOfARecord(t *testing.T) {
	const hour = time.Hour
	ago := func(d time.Duration) int64 { return time.Now().Add(-d).UnixMilli() }
	for name, test := range map[string]struct {
		record  record
		inexact bool
		want    time.Duration
	}{
		"just so":                                {record: record{QueuedMS: ago(hour), Boot: "this", UptimeMS: 9 * 3_600_000}, want: hour},
		"wall clock set ahead":                   {record: record{QueuedMS: ago(500 * hour), Boot: "this", UptimeMS: 9 * 3_600_000}, want: hour},
		"wall clock set back":                    {record: record{QueuedMS: ago(-5 * hour), Boot: "this", UptimeMS: 9 * 3_600_000}, want: hour},
		"before the machine's start":             {record: record{QueuedMS: ago(30 * hour), Boot: "other", UptimeMS: 1}, want: 30 * hour},
		"before the start, wall clock set back":  {record: record{QueuedMS: ago(-5 * hour), Boot: "other", UptimeMS: 1}, want: 10 * hour},
		"of an earlier version":                  {record: record{QueuedMS: ago(hour)}, want: hour},
		"of an earlier version, clock set back":  {record: record{QueuedMS: ago(-hour)}, want: 0},
		"the machine slept, no clock counted it": {record: record{QueuedMS: ago(3 * hour), Boot: "this", UptimeMS: 9 * 3_600_000}, inexact: true, want: 3 * hour},
	} {
		c := clock{boot: "this", exact: !test.inexact, uptime: func() time.Duration { return 10 * hour }}
		if got := c.ageOf(&test.record).Round(time.Minute); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
	c := newClock()
	r := new(record)
	if c.stampRecord(r); r.Boot == "" || c.ageOf(r) > time.Minute {
		t.Errorf("just put away: %+v is %v old", r, c.ageOf(r))
	}
}

// TestAMessageThatAlwaysFailsHoldsUpItsMailboxOnly: the connection breaks whenever this
// message is sent, or a proxy refuses it, while the cluster works.
func TestAMessageThatAlwaysFailsHoldsUpItsMailboxOnly(t *testing.T) {
	for _, failure := range []error{
		errLost, &transport.StatusError{Status: 502}, wire.NewProblem(wire.CodeInternal, ""), errors.New("who knows"),
	} {
		run(t, Config{}, func(t *testing.T, o *Outbox, c *cluster) {
			c.say(func(to string, _ clientsdk.Message) error {
				if to == "bad" {
					return failure
				}
				return nil
			})
			put(t, o, "bad", 1, 2)
			for i := range 100 {
				put(t, o, "good", i)
				pass(time.Second)
				if n := len(c.arrived()); n != i+1 {
					t.Fatalf("%v: %d of %d arrived", failure, n, i+1)
				}
			}
			pass(time.Hour)
			put(t, o, "good", 100)
			pass(0)
			c.say(nil)
			pass(time.Minute)
			want(t, c.arrived()[100:], "good 100", "bad 1", "bad 2")
		})
	}
}

// A Sender that panics delays only the mailbox of that message, and Run goes on.
func TestASenderMayPanic(t *testing.T) {
	run(t, Config{MaxPause: time.Second}, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(func(to string, _ clientsdk.Message) error {
			if to == "a" {
				panic("in Send")
			}
			return nil
		})
		put(t, o, "a", 1)
		put(t, o, "b", 2)
		pass(5 * time.Second)
		want(t, c.arrived(), "b 2")
		c.say(nil)
		pass(5 * time.Second)
		want(t, c.arrived(), "b 2", "a 1")
	})
}

// t.Fatal in the Sender or in OnSetAside ends only that call, and Run goes on.
func TestCallbacksMayEndTheirGoroutine(t *testing.T) {
	var aside atomic.Int64
	config := Config{MaxTries: 1, MaxPause: time.Second, OnSetAside: func(Entry) { aside.Add(1); runtime.Goexit() }}
	run(t, config, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(func(to string, _ clientsdk.Message) error {
			if to == "a" {
				c.mu.Unlock()
				defer c.mu.Lock() // because Send has deferred Unlock
				runtime.Goexit()
			}
			return errBad
		})
		put(t, o, "a", 1)
		put(t, o, "b", 2, 3)
		pass(5 * time.Second)
		if aside.Load() != 2 || o.Counts().Pending != 1 {
			t.Errorf("%d were set aside, %+v", aside.Load(), o.Counts())
		}
		c.say(nil)
		pass(5 * time.Second)
		want(t, c.arrived(), "a 1")
	})
}

// Each mailbox gets one message after another, and no more than Parallel mailboxes get
// messages at the same time.
func TestMailboxesAreSentToSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowSender{open: map[string]int{}}
		o := open(t, newPath(t), Config{Sender: s, Parallel: 4})
		for i := range 30 {
			put(t, o, fmt.Sprint("box ", i%10), i)
		}
		start := time.Now()
		ended := make(chan error, 1)
		go func() { ended <- o.Run(t.Context()) }()
		pass(8 * time.Second)
		s.mu.Lock()
		if s.most != 4 || len(s.arrived) != 30 || time.Since(start) != 8*time.Second {
			t.Errorf("%d at once, %d arrived", s.most, len(s.arrived))
		}
		last := map[string]int{}
		for _, m := range s.arrived {
			n, _ := strconv.Atoi(content(m.Message))
			if n < last[m.To] {
				t.Errorf("%d arrived after %d in %s", n, last[m.To], m.To)
			}
			last[m.To] = n
		}
		s.mu.Unlock()
		put(t, o, "box 1", 30)
		synctest.Wait()
		if err := o.Close(); err != nil { // waits for the sender, and notes that its message was sent
			t.Error(err)
		}
		<-ended
		if o.Counts().Pending != 0 {
			t.Errorf("%+v", o.Counts())
		}
	})
}

// slowSender needs a second for each message, even if its context has ended.
type slowSender struct {
	mu      sync.Mutex
	open    map[string]int // by mailbox
	most    int
	arrived []Entry
}

func (s *slowSender) Send(_ context.Context, to string, m clientsdk.Message) (*wire.Sent, error) {
	s.mu.Lock()
	s.open[to]++
	s.most = max(s.most, len(s.open))
	if s.open[to] > 1 {
		panic("two messages to " + to + " at once")
	}
	s.mu.Unlock()
	pause := time.NewTimer(time.Second)
	<-pause.C
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, to)
	s.arrived = append(s.arrived, Entry{To: to, Message: m})
	return &wire.Sent{ID: m.ID}, nil
}

func TestAnOutboxThatOpenDidNotMakeSaysSo(t *testing.T) {
	for name, o := range map[string]*Outbox{"zero": new(Outbox), "nil": nil} {
		_, listed := o.SetAside()
		for i, err := range []error{
			listed, o.Put(t.Context(), "a", clientsdk.Message{}), o.Run(t.Context()), o.Retry("a"), o.Discard("a"), o.Close(),
		} {
			if !errors.Is(err, errNotOpened) || o.Counts() != (Counts{}) {
				t.Errorf("call %d of a %s outbox: %v", i, name, err)
			}
		}
	}
}
