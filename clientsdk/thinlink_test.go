package clientsdk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// filler is the content of large messages. Nothing else has it, so it shows what has crossed a link.
const filler = '~'

// fill puts n messages of this size into the mailbox of web-1.
func (b *bench) fill(n, size int) {
	b.with(func(c *cluster) {
		for range n {
			c.put("web-1", fmt.Sprintf(`{"id":%q,"body":%q}`, call.NewUUID(), strings.Repeat(string(filler), size)))
		}
	})
}

// drained is how an inbox fared with a backlog.
type drained struct {
	took    time.Duration
	invalid bool // Lease.Valid was false at some time
}

// drain runs an inbox until n messages are acknowledged. Each must be handled once, in order and in one epoch.
func (b *bench) drain(t *testing.T, l *Lease, n int, handling time.Duration) (d drained) {
	t.Helper()
	got, began, epoch := new(journal[uint64]), time.Now(), l.Epoch()
	stop, ended := b.open(t, l, InboxConfig{}, func(ctx context.Context, m Received) error {
		got.add(m.Offset)
		return backoff.Wait(ctx, handling)
	})
	defer func() { stop(); <-ended }()

	for pass(time.Millisecond); slices.Contains(b.states("web-1"), "pending") && time.Since(began) < 10*time.Minute; pass(100 * time.Millisecond) {
		d.invalid = d.invalid || !l.Valid()
	}
	d.took = time.Since(began)

	if list := got.all(); len(list) != n || !slices.IsSorted(list) || l.Epoch() != epoch {
		t.Errorf("handled %d of %d in %v; epoch %d, then %d", len(list), n, d.took, epoch, l.Epoch())
	}
	return d
}

// overThinLink runs f with a client behind a thin link. The sessions of the model have no window.
func overThinLink(t *testing.T, session bool, kbits int, f func(*testing.T, *bench, *thinLink)) {
	t.Helper()
	run := func(t *testing.T, b *bench, s *sessions) {
		b.fill(3, 0) // as in a real mailbox, the first pending offset is not 1
		b.with(func(c *cluster) {
			for _, m := range c.mail["web-1"].messages {
				m.state = "acked"
			}
		})
		f(t, b, b.throttle(s, kbits))
		_ = b.client.Close()
		pass(time.Minute) // for the packets in flight
	}
	if session {
		inSession(t, run)
	} else {
		bubble(t, func(t *testing.T, b *bench) { run(t, b, nil) })
	}
}

func withDefaultTTL(r *Registration) { r.TTL = 0 }

func TestBacklogCrossesAThinLinkOnce(t *testing.T) {
	const size, envelope = 1100, 150
	for name, c := range map[string]struct {
		session        bool
		dropsPageBytes bool
		kbits, n       int
		handling       time.Duration
		slack          float64
	}{
		"HTTP":                  {kbits: 64, n: 400, slack: 1.3},
		"HTTP, header dropped":  {dropsPageBytes: true, kbits: 64, n: 400, slack: 1.3},
		"HTTP, 16 kbit/s":       {kbits: 16, n: 100, slack: 2},
		"session":               {session: true, kbits: 64, n: 400, slack: 1.3},
		"session, slow handler": {session: true, kbits: 64, n: 400, handling: 400 * time.Millisecond, slack: 3},
	} {
		t.Run(name, func(t *testing.T) {
			overThinLink(t, c.session, c.kbits, func(t *testing.T, b *bench, link *thinLink) {
				b.with(func(cluster *cluster) {
					cluster.dropsPageBytes = c.dropsPageBytes
					cluster.expiresIn = time.Hour
				})
				b.fill(c.n, size)
				l := b.register(t, withDefaultTTL)
				pass(500 * time.Millisecond) // the first pushes come before the inbox

				d := b.drain(t, l, c.n, c.handling)
				ratio := d.took.Seconds() / link.timeOf(c.n*(size+envelope)).Seconds()
				t.Logf("%.2f times the link's time, %d checks", ratio, len(b.record(http.MethodHead)))
				if ratio > c.slack || d.invalid {
					t.Errorf("%+v, %.2f times the link's time", d, ratio)
				}
				if reads := b.record(http.MethodGet); c.session && len(reads) > 0 && reads[0].at.Before(time.Now().Add(-time.Second)) {
					t.Errorf("requested %s besides the pushes", reads[0].path)
				}
				if crossed := link.count(filler) / size; crossed != c.n {
					t.Errorf("%d messages crossed the link, want %d", crossed, c.n)
				}
			})
		})
	}
}

func TestLargestMessageCrossesAThinLinkOnce(t *testing.T) {
	const size = wire.MaxMessage - 2
	for _, session := range []bool{false, true} {
		for _, kbits := range []int{64, 16} {
			t.Run(fmt.Sprint(session, kbits), func(t *testing.T) {
				overThinLink(t, session, kbits, func(t *testing.T, b *bench, link *thinLink) {
					began := time.Now()
					b.fill(1, size)
					b.drain(t, b.register(t, withDefaultTTL), 1, 0)
					late := func(h hit) bool { return h.at.Sub(began) > link.timeOf(size) }
					if checks := slices.DeleteFunc(b.record(http.MethodHead), late); len(checks) > 1 {
						t.Errorf("%d checks wait behind the message", len(checks))
					}
					if crossed := link.count(filler); crossed > size+100 { // some headers of frames have that byte too
						t.Errorf("%d bytes crossed the link, want %d", crossed, size)
					}
				})
			})
		}
	}
}

func TestLateInboxRequestsOnlyThePushesThatItMissed(t *testing.T) {
	overThinLink(t, true, 64, func(t *testing.T, b *bench, link *thinLink) {
		b.fill(300, 1100)
		l := b.register(t, withDefaultTTL)
		pass(10 * time.Second)
		missed := link.count(filler) / 1100

		b.drain(t, l, 300, 0)
		if crossed := link.count(filler) / 1100; crossed > 300+missed {
			t.Errorf("%d messages crossed the link, of which %d before the inbox", crossed, missed)
		}
	})
}

// The push of a nacked message does not show that the session will bring the rest of the backlog.
func TestNackDoesNotStallALateInbox(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, _ *sessions) {
		const n = 300
		b.fill(n, 1)
		l := b.register(t, nil)
		pass(2 * maxEarlyAge)

		stop, ended := b.open(t, l, InboxConfig{Batch: 10}, func(ctx context.Context, m Received) error {
			if m.Offset == 2 && m.Attempts == 0 {
				return errors.New("not yet")
			}
			return backoff.Wait(ctx, 20*time.Millisecond)
		})
		pass(10 * time.Second)
		b.wantStates(t, map[string]int{"acked": n})
		stop()
		<-ended
	})
}

func TestInboxSkipsEarlyPushesThatWereAcknowledged(t *testing.T) {
	for _, own := range []bool{true, false} {
		inSession(t, func(t *testing.T, b *bench, _ *sessions) {
			b.fill(3, 1)
			l, reader := b.register(t, nil), b.client
			if pass(time.Millisecond); !own {
				reader = b.dial(t, endpoints...)
				pass(maxEarlyAge)
			}
			if _, err := (caller{reader}).Ack(t.Context(), "web-1", wire.Ack{UpTo: 2}); err != nil {
				t.Fatal(err)
			}
			b.drain(t, l, 1, 0)
		})
	}
}

func TestInboxRequestsEarlyPushesThatDidNotFit(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, _ *sessions) {
		b.fill(2*maxEarlyCount, 1)
		l := b.register(t, nil)
		pass(time.Second)
		if d := b.drain(t, l, 2*maxEarlyCount, 0); d.took > time.Second {
			t.Errorf("took %v", d.took)
		}
	})
}

func TestGapBeforeThePushesIsReported(t *testing.T) {
	overThinLink(t, true, 64, func(t *testing.T, b *bench, _ *thinLink) {
		b.with(func(c *cluster) { c.mail["web-1"].gap = &wire.Gap{From: 1, To: 3} })
		b.fill(10, 1000)
		gaps := new(journal[wire.Gap])
		stop, ended := b.open(t, b.register(t, nil), InboxConfig{OnGap: gaps.add}, func(context.Context, Received) error { return nil })
		if pass(10 * time.Second); len(gaps.all()) != 1 {
			t.Errorf("reported %v", gaps.all())
		}
		stop()
		<-ended
	})
}

func TestInboxPollsWhileASessionDoesNotPush(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		s.with(func() { s.noPush = true })
		b.fill(300, 100)
		if d := b.drain(t, b.register(t, nil), 300, 0); d.took > time.Second {
			t.Errorf("took %v", d.took)
		}
	})
}

func TestFastLinkGetsLargePages(t *testing.T) {
	overThinLink(t, false, 100_000, func(t *testing.T, b *bench, _ *thinLink) {
		b.fill(1000, 1100)
		b.drain(t, b.register(t, nil), 1000, 0)
		if n := len(b.record(http.MethodGet)); n > 14 {
			t.Errorf("%d requests for 10 batches", n)
		}
	})
}

func TestMessageThatExpiresOnTheLinkIsNotHandled(t *testing.T) {
	for _, session := range []bool{false, true} {
		overThinLink(t, session, 64, func(t *testing.T, b *bench, _ *thinLink) {
			b.with(func(c *cluster) { c.expiresIn = 5 * time.Second })
			b.fill(1, 60_000)
			l := b.register(t, func(r *Registration) { r.TTL = time.Hour })
			stop, ended := b.open(t, l, InboxConfig{}, func(context.Context, Received) error {
				t.Errorf("session %v: the message was handled", session)
				return nil
			})
			pass(time.Minute)
			stop()
			<-ended
		})
	}
}

func TestPartsAreJoined(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		l, got := b.register(t, nil), new(journal[string])
		stop, ended := b.open(t, l, InboxConfig{}, func(_ context.Context, m Received) error {
			got.add(string(m.Body))
			return nil
		})
		frame, _ := json.Marshal(wire.PushedMessage{Op: wire.OpMessage, To: "web-1", Message: wire.Message{ID: "m", Offset: 1, Body: []byte(`"é\""`)}})
		for _, r := range string(frame) { // heartbeats are answered in between
			s.last().out <- wire.Part{Op: wire.OpPart, Text: string(r), More: true}
			pass(time.Second)
		}
		s.last().out <- wire.Part{Op: wire.OpPart}
		pass(time.Millisecond)
		if !slices.Equal(got.all(), []string{`"é\""`}) || len(b.record(http.MethodGet)) > 1 || b.overHTTP() > 0 {
			t.Errorf("handled %q, with %d reads and %d writes over HTTP", got.all(), len(b.record(http.MethodGet)), b.overHTTP())
		}
		stop()
		<-ended
	})
}

// trickle writes text at 2 KB/s.
func trickle(ctx context.Context, w io.Writer, text string) {
	for piece := range slices.Chunk([]byte(text), 1000) {
		_, _ = w.Write(piece)
		backoff.Sleep(ctx, 500*time.Millisecond)
	}
}

func TestSlowSnapshotIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		snapshot, _ := json.Marshal(wire.Snapshot{Revision: 9, Leases: make([]wire.Lease, 1000)})
		opened := new(journal[string])
		c := dialReal(t, Config{Endpoints: endpoints, Transport: streams(func(w http.ResponseWriter, r *http.Request) {
			opened.add(r.URL.Path)
			w.Header().Set("Content-Type", wire.TypeEvents)
			trickle(r.Context(), w, "event: snapshot\ndata: "+string(snapshot)+"\n\n")
		})})

		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for change, err := range c.Watch(ctx, WatchQuery{}) {
			if err != nil || len(change.Leases) != 1000 || len(opened.all()) != 1 || time.Since(began) < maxSilence {
				t.Errorf("after %v and %d requests: %v", time.Since(began), len(opened.all()), err)
			}
			break
		}
	})
}

func TestOrdinaryReadKeepsItsDeadlineOnAThinLink(t *testing.T) {
	overThinLink(t, false, 64, func(t *testing.T, b *bench, _ *thinLink) {
		b.fill(1, 60_000)
		b.client.transport.Retry.Tries = 1
		began := time.Now()
		_, err := b.client.messages(t.Context(), "web-1", call.MessagesQuery{Limit: 1})
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != transport.DefaultRequestTimeout {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if n := len(b.record(http.MethodHead)); n != 0 {
			t.Errorf("%d checks of a node whose bytes arrive", n)
		}
	})
}
