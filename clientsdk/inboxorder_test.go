package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/call"
)

var errDatabase = errors.New("the database is down")

// orderBench has a lease whose messages are ordered, and records the calls of its handler.
type orderBench struct {
	*bench

	sessions *sessions // nil over HTTP
	holder   *Lease
	calls    journal[uint64]
}

// inOrder runs a test over HTTP and over a session, each with and without Config.LowTraffic.
func inOrder(t *testing.T, test func(t *testing.T, o *orderBench)) {
	t.Helper()
	for _, lowTraffic := range []bool{false, true} {
		run := func(t *testing.T, b *bench, s *sessions) {
			b.client.config.LowTraffic = lowTraffic
			b.with(func(c *cluster) { c.ordered = true })
			holder := b.register(t, func(r *Registration) {
				r.Reclaim = true
				if lowTraffic {
					r.TTL = meteredTTL
				}
			})
			test(t, &orderBench{bench: b, sessions: s, holder: holder})
		}

		t.Run(fmt.Sprint("HTTP, low traffic ", lowTraffic), func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) { run(t, b, nil) })
		})
		t.Run(fmt.Sprint("session, low traffic ", lowTraffic), func(t *testing.T) { inSession(t, run) })
	}
}

// read starts an inbox with one worker. stop waits for its end.
func (o *orderBench) read(t *testing.T, handler func(context.Context, Received) error) (stop func()) {
	t.Helper()
	cancel, ended := o.open(t, o.holder, InboxConfig{}, func(ctx context.Context, m Received) error {
		o.calls.add(m.Offset)
		return handler(ctx, m)
	})
	return func() {
		cancel()
		<-ended
	}
}

// failing returns a handler that fails some times for the message at an offset. Its first failure
// takes a second, so that the inbox has fetched ahead by then.
func failing(offset uint64, times int) func(context.Context, Received) error {
	return func(ctx context.Context, m Received) error {
		if m.Offset != offset || m.Attempts >= times {
			return nil
		}
		if m.Attempts == 0 {
			backoff.Sleep(ctx, time.Second)
		}
		return errDatabase
	}
}

const forever = 1 << 30

func (o *orderBench) wantCalls(t *testing.T, want ...uint64) {
	t.Helper()
	if got := o.calls.all(); !slices.Equal(got, want) {
		t.Errorf("got the calls %v, want %v", got, want)
	}
}

// wantOrder is wantCalls, but counts the retries of a message as one call.
func (o *orderBench) wantOrder(t *testing.T, want ...uint64) {
	t.Helper()
	if got := slices.Compact(o.calls.all()); !slices.Equal(got, want) {
		t.Errorf("got the order %v, want %v", got, want)
	}
}

// endMessages changes the state of messages, as an operator or their TTL would.
func (o *orderBench) endMessages(state string, offsets ...int) {
	o.with(func(c *cluster) {
		for _, offset := range offsets {
			c.mail["web-1"].messages[offset-1].state = state
		}
		close(c.sent)
		c.sent = make(chan struct{})
	})
}

func TestFailureHoldsBackWhatWasFetchedAhead(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		defer o.read(t, failing(2, 3))()
		o.post(t, 4)

		pass(time.Second + 1400*time.Millisecond) // the first failure and three pauses
		o.wantCalls(t, 1, 2, 2, 2, 2, 3, 4)
		o.wantStates(t, map[string]int{"acked": 4})
	})
}

func TestHeldBackMessageCanBeCancelled(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		defer o.read(t, failing(1, 8))()
		o.post(t, 3)
		pass(10 * time.Second)

		o.endMessages("expired", 2)
		pass(2 * time.Minute)
		o.wantOrder(t, 1, 3)
	})
}

func TestInboxContinuesAtOnceWhenAnOperatorEndsTheFailedMessage(t *testing.T) {
	for _, sentInHold := range []bool{false, true} {
		inOrder(t, func(t *testing.T, o *orderBench) {
			defer o.read(t, failing(1, forever))()
			o.post(t, 1)
			if sentInHold {
				pass(time.Minute)
			}
			o.post(t, 2)
			pass(time.Hour)
			o.wantOrder(t, 1)

			o.endMessages("dead", 1)
			pass(time.Millisecond)
			o.wantOrder(t, 1, 2, 3)
		})
	}
}

func TestSecondInboxGetsWhatTheFirstHasForgotten(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		stop := o.read(t, failing(1, forever))
		o.post(t, 3)
		pass(time.Minute)
		stop()

		defer o.read(t, failing(1, forever))()
		pass(5 * time.Second)
		o.endMessages("dead", 1)
		pass(time.Millisecond)
		o.wantOrder(t, 1, 2, 3)
	})
}

func TestLongHoldNeedsFewRequests(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		defer o.read(t, failing(1, forever))()
		o.post(t, 500)
		pass(time.Minute)

		o.forgetHits()
		pass(time.Hour)
		const retries = 120
		if got := len(o.record(http.MethodGet)); got > 3*retries {
			t.Errorf("got %d requests in an hour, want at most 3 for each of %d retries", got, retries)
		}
		o.wantOrder(t, 1)
	})
}

func TestSessionStopsPollingWhenTheForgottenMessagesHaveEnded(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		defer o.read(t, failing(1, forever))()
		o.post(t, 3)
		pass(time.Minute)
		o.endMessages("dead", 1, 2, 3)
		pass(meteredTTL)

		o.forgetHits()
		pass(time.Hour)
		if got := len(o.record(http.MethodGet)); got > 0 && o.sessions != nil && o.client.config.LowTraffic {
			t.Errorf("got %d requests in an idle hour, want none", got)
		}

		o.post(t, 1)
		pass(time.Millisecond)
		o.wantOrder(t, 1, 4)
	})
}

func TestLatePushesBreakNoOrder(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		b.with(func(c *cluster) { c.ordered = true })
		o := &orderBench{bench: b, holder: b.register(t, nil)}
		push := func(offset int, attempts uint32) {
			b.with(func(c *cluster) {
				m := c.mail["web-1"].messages[offset-1].Message
				m.Attempts = attempts
				m.Blocking = attempts > 0
				s.last().out <- wire.PushedMessage{Op: wire.OpMessage, To: "web-1", Message: m}
			})
		}
		defer o.read(t, failing(1, 8))()
		o.post(t, 1)
		pass(10 * time.Second)

		o.post(t, 1)
		push(2, 0) // from before the nack
		pass(2 * time.Minute)
		o.wantOrder(t, 1, 2)

		push(1, 8) // from before the ack
		pass(time.Minute)
		o.wantOrder(t, 1, 2)
	})
}

func TestOrderOutlastsAnOutageAndTheLease(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		epoch := o.holder.Epoch()
		defer o.read(t, func(ctx context.Context, m Received) error {
			backoff.Sleep(ctx, time.Second)
			return failing(2, 1)(ctx, m)
		})()
		o.post(t, 4)
		pass(time.Second / 2)

		o.all(func(n *modelNode) { n.noLeader = true })
		pass(3 * meteredTTL)
		o.wantCalls(t, 1, 2)

		o.all(func(n *modelNode) { n.noLeader = false })
		pass(meteredTTL)
		o.wantCalls(t, 1, 2, 2, 3, 4)
		o.wantStates(t, map[string]int{"acked": 4})
		if got := o.holder.Epoch(); got <= epoch {
			t.Errorf("got epoch %d, want one after %d", got, epoch)
		}
	})
}

func TestOnlyTheClusterLetsAnOrderedMessageExpire(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		o.post(t, 1)
		o.with(func(c *cluster) { c.expiresIn = time.Second })
		o.post(t, 2)
		o.with(func(c *cluster) { c.expiresIn = 0 })
		o.post(t, 1)
		defer o.read(t, func(ctx context.Context, m Received) error {
			if m.Offset == 1 {
				return backoff.Wait(ctx, 2*time.Second)
			}
			return nil
		})()

		pass(time.Second)
		o.endMessages("expired", 2) // the cluster's time stands still before the next one expires
		pass(time.Minute)
		o.wantCalls(t, 1, 3, 4)
	})
}

func TestUnsentNackHoldsBackAfterAReclaim(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		defer o.read(t, func(_ context.Context, m Received) error {
			if m.Offset != 1 || m.Attempts > 0 {
				return nil
			}
			time.Sleep(time.Second / 2) // until all messages are sent and fetched
			o.all(func(n *modelNode) { n.noLeader = true })
			return errDatabase
		})()
		o.post(t, 3)

		// The eviction comes after the handler has returned, because an inbox ignores an error after its end.
		pass(time.Second)
		o.wantCalls(t, 1)
		o.with(func(c *cluster) { c.end(c.leases["web-1"], wire.CauseEvicted) })
		o.all(func(n *modelNode) { n.noLeader = false })

		pass(2 * meteredTTL)
		o.wantCalls(t, 1, 1, 2, 3)
	})
}

func TestNothingPassesAFailureAfterTheEnd(t *testing.T) {
	for range seeds(80) { // the end of the inbox races with the reader
		inOrder(t, func(t *testing.T, o *orderBench) {
			o.post(t, 3)
			ctx, cancel := context.WithCancel(t.Context())
			_ = o.client.Inbox(ctx, o.holder, InboxConfig{}, func(_ context.Context, m Received) error {
				o.calls.add(m.Offset)
				cancel()
				return errDatabase
			})

			o.wantCalls(t, 1)
			o.wantStates(t, map[string]int{"pending": 3})
		})
	}
}

func TestRefusedAckOrNackRepeatsTheLaterMessagesToo(t *testing.T) {
	for name, result := range map[string]error{"ack": nil, "nack": errDatabase, "give up": GiveUp(errDatabase)} {
		t.Run(name, func(t *testing.T) {
			inOrder(t, func(t *testing.T, o *orderBench) {
				var repeated atomic.Bool
				defer o.read(t, func(ctx context.Context, m Received) error {
					if m.Offset != 1 {
						return backoff.Wait(ctx, 10*time.Millisecond)
					}

					first := !repeated.Swap(true)
					o.with(func(c *cluster) { c.refusing = first })
					if first {
						return result
					}
					return nil
				})()
				o.post(t, 3)
				pass(time.Minute)

				if result == errDatabase {
					o.wantCalls(t, 1, 1, 2, 3)
				} else {
					o.wantCalls(t, 1, 2, 3, 1, 2, 3)
				}
				o.wantStates(t, map[string]int{"acked": 3})
			})
		})
	}
}

func TestAcksAndNacksKeepTheOrderOfHandling(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		o := &orderBench{bench: b, holder: b.register(t, nil)}
		o.post(t, 4)
		o.forgetHits()
		o.all(func(n *modelNode) { n.delay = 100 * time.Millisecond }) // so that the results queue up
		defer o.read(t, func(_ context.Context, m Received) error {
			if m.Offset%2 == 0 {
				return GiveUp(errDatabase)
			}
			return nil
		})()
		pass(time.Second)

		var got []string
		for _, h := range o.record(http.MethodPost) {
			got = append(got, h.path)
		}
		ack, nack := call.MailboxPath("web-1")+"/ack", call.MailboxPath("web-1")+"/nack"
		if want := []string{ack, nack, ack, nack}; !slices.Equal(got, want) {
			t.Errorf("got the requests %v, want %v", got, want)
		}
	})
}

func TestSeveralWorkersPassAFailure(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		o.open(t, o.holder, InboxConfig{Workers: 2}, failing(1, forever))
		o.post(t, 1)
		pass(time.Minute)

		o.post(t, 2)
		pass(2 * time.Second)
		o.wantStates(t, map[string]int{"pending": 1, "acked": 2})
	})
}

func TestGiveUpMakesADeadLetterAtOnce(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		defer o.read(t, func(_ context.Context, m Received) error {
			switch m.Offset {
			case 1:
				return fmt.Errorf("book: %w", GiveUp(errDatabase))
			case 2:
				return m.Decode(new(string))
			}
			return GiveUp(nil)
		})()
		o.post(t, 3)
		pass(time.Millisecond)

		o.wantCalls(t, 1, 2, 3)
		o.wantStates(t, map[string]int{"dead": 2, "acked": 1})
		o.with(func(c *cluster) {
			if got, want := c.mail["web-1"].messages[0].Reason, "book: the database is down"; got != want {
				t.Errorf("got the reason %q, want %q", got, want)
			}
		})
	})
}

func TestGiveUpIsSentAfterTheLeaseWasReleased(t *testing.T) {
	inOrder(t, func(t *testing.T, o *orderBench) {
		o.post(t, 2)
		o.with(func(c *cluster) { c.refusing = true }) // until the lease has ended
		_ = o.client.Inbox(t.Context(), o.holder, InboxConfig{}, func(ctx context.Context, m Received) error {
			if m.Offset == 1 {
				return GiveUp(errDatabase)
			}
			_, err := o.holder.Leave(context.WithoutCancel(ctx))
			o.with(func(c *cluster) { c.refusing = false })
			return err
		})

		o.wantStates(t, map[string]int{"dead": 1, "acked": 1})
	})
}

func TestGiveUpKeepsItsCause(t *testing.T) {
	cause := &fs.PathError{Op: "open", Path: "invoice", Err: fs.ErrNotExist}
	err := fmt.Errorf("book: %w", GiveUp(cause))

	if got, _ := errors.AsType[*fs.PathError](err); got != cause || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got the cause %v, want %v", got, cause)
	}
}
