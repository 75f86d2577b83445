package clientsdk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestRegisterKeepsAliveForHours(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		epoch := l.Epoch()
		pass(6 * time.Hour)
		if !l.Valid() || l.Epoch() != epoch || l.currentStatus().State != Connected {
			t.Fatalf("after six quiet hours: valid %v, epoch %d (was %d), %v", l.Valid(), l.Epoch(), epoch, l.currentStatus())
		}
		beats := len(b.record("POST"))
		if want := int(6 * time.Hour / (testTTL / 3 * 95 / 100)); beats < want*98/100 || beats > want*102/100 {
			t.Errorf("%d heartbeats in six hours, want about %d, one every T/3 less a twentieth", beats, want)
		}
	})
}

func TestHeartbeatsAreJittered(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.register(t, nil)
		pass(10 * time.Minute)
		beats := b.record("POST")
		early, late := 0, 0
		for i := range beats[1:] {
			gap := beats[i+1].at.Sub(beats[i].at)
			if gap < testTTL/3*9/10 || gap > testTTL/3 {
				t.Fatalf("gap of %v, want T/3, or up to a tenth less", gap)
			}
			if gap < testTTL/3*95/100 {
				early++
			} else {
				late++
			}
		}
		if early < 30 || late < 30 {
			t.Errorf("%d short gaps and %d long ones, want both", early, late)
		}
	})
}

func TestRegisterReturnsDefiniteRefusals(t *testing.T) {
	for _, a := range []struct {
		status int
		code   wire.Code
	}{
		{400, wire.CodeInvalidRequest},
		{401, wire.CodeUnauthenticated},
		{403, wire.CodeForbidden},
		{404, wire.CodeNotFound},
		{405, wire.CodeMethodNotAllowed},
		{412, wire.CodeIDTaken},
		{413, wire.CodeTooLarge},
		{415, wire.CodeUnsupportedMediaType},
	} {
		bubble(t, func(t *testing.T, b *bench) {
			b.all(func(n *modelNode) { n.script = []answer{problem(a.status, a.code)} })
			start := time.Now()
			l, err := b.client.Register(t.Context(), Registration{ID: "web-1"})
			if transport.CodeOf(err) != a.code || l != nil {
				t.Errorf("%d %s: got lease %v, error %v", a.status, a.code, l, err)
			}
			if time.Since(start) != 0 {
				t.Errorf("%s came only after %v", a.code, time.Since(start))
			}
		})
	}
}

func TestRegisterReturnsWhatAProxyRefuses(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.script = []answer{{404, "<h1>nginx</h1>"}} })
		_, err := b.client.Register(t.Context(), Registration{ID: "web-1"})
		if s, ok := errors.AsType[*transport.StatusError](err); !ok || s.Status != 404 {
			t.Errorf("got %v, want the proxy's 404", err)
		}
	})
}

func TestRegisterOutlastsEverythingElse(t *testing.T) {
	faults := map[string]struct{ begin, end func(*modelNode) }{
		"refused":   {func(n *modelNode) { n.down = true }, func(n *modelNode) { n.down = false }},
		"silent":    {func(n *modelNode) { n.silent = true }, func(n *modelNode) { n.silent = false }},
		"no leader": {func(n *modelNode) { n.noLeader = true }, func(n *modelNode) { n.noLeader = false }},
		"internal":  {func(n *modelNode) { n.script = slices.Repeat([]answer{problem(500, wire.CodeInternal)}, 1e5) }, clearScript},
		"overload":  {func(n *modelNode) { n.script = slices.Repeat([]answer{problem(503, wire.CodeOverloaded)}, 1e5) }, clearScript},
		"limited":   {func(n *modelNode) { n.script = slices.Repeat([]answer{problem(429, wire.CodeRateLimited)}, 1e5) }, clearScript},
		"gateway":   {func(n *modelNode) { n.script = slices.Repeat([]answer{{502, "bad gateway"}}, 1e5) }, clearScript},
		"portal":    {func(n *modelNode) { n.script = slices.Repeat([]answer{{200, "log in here"}}, 1e5) }, clearScript},
		"empty":     {func(n *modelNode) { n.script = slices.Repeat([]answer{{200, struct{}{}}}, 1e5) }, clearScript},
	}
	outage := 3 * time.Hour
	if !testenv.Full() {
		outage = 15 * time.Minute
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				b.all(fault.begin)
				l := b.client.Start(t.Context(), Registration{ID: "web-1", TTL: testTTL})
				pass(outage)
				if s := l.currentStatus(); done(l) || s.State != Connecting || s.Err == nil || l.Valid() || l.Epoch() != 0 {
					t.Fatalf("after %v: %v, valid %v, epoch %d", outage, s, l.Valid(), l.Epoch())
				}
				b.all(fault.end)
				pass(10 * time.Second)
				if !l.Valid() || l.currentStatus().State != Connected {
					t.Fatalf("10 s after it ended: %v, valid %v", l.currentStatus(), l.Valid())
				}
			})
		})
	}
}

func clearScript(n *modelNode) { n.script = nil }

func TestHeartbeatOutlastsEverything(t *testing.T) {
	answers := []answer{
		problem(400, wire.CodeInvalidRequest), problem(401, wire.CodeUnauthenticated), problem(403, wire.CodeForbidden),
		problem(404, wire.CodeNotFound), problem(405, wire.CodeMethodNotAllowed), problem(413, wire.CodeTooLarge),
		problem(429, wire.CodeRateLimited), problem(500, wire.CodeInternal), problem(503, wire.CodeNoLeader),
		problem(503, wire.CodeOverloaded), problem(503, wire.CodeTooStale),
		{404, "nginx"},
		{200, "log in here"},
		{302, "elsewhere"},
		{200, struct{}{}},
	}
	for _, a := range answers {
		bubble(t, func(t *testing.T, b *bench) {
			lost := new(journal[*LostError])
			l := b.register(t, func(r *Registration) { r.OnLost = lost.add })
			first := l.Epoch()
			b.all(func(n *modelNode) { n.script = slices.Repeat([]answer{a}, 1e5) })
			pass(20 * time.Minute)
			if done(l) || l.Valid() || l.Epoch() != first || l.currentStatus().State != Reconnecting {
				t.Fatalf("%v: valid %v, epoch %d (was %d), %v", a, l.Valid(), l.Epoch(), first, l.currentStatus())
			}
			if len(lost.all()) != 0 {
				t.Errorf("%v: lost without a word of the cluster's: %v", a, lost.all())
			}
			b.all(clearScript)
			pass(testTTL)
			if !l.Valid() || l.Epoch() <= first || len(lost.all()) != 1 {
				t.Errorf("%v: not taken up again: %v, lost %v", a, l.currentStatus(), lost.all())
			}
		})
	}
}

func TestTriesAndRotation(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		end := time.Now().Add(testTTL)
		b.forgetHits()
		b.all(func(n *modelNode) { n.silent = true })
		for l.Valid() {
			pass(50 * time.Millisecond)
		}
		beats := b.record("POST")
		if len(beats) < 4 {
			t.Fatalf("%d tries before T had run out, want 4 or more", len(beats))
		}
		for i, h := range beats[1:] {
			if h.node == beats[i].node {
				t.Errorf("try %d went to %s again", i+1, h.node)
			}
			want := min(testTTL/6, end.Sub(beats[i].at)/3)
			if gap := h.at.Sub(beats[i].at); gap < want {
				t.Errorf("try %d came after %v, want T/6 or a third of the time left: %v", i+1, gap, want)
			}
		}
		first := seqs(t, beats[:heartbeatTries])
		if first[0] != first[1] || first[1] != first[2] {
			t.Errorf("the tries of one heartbeat carry seqs %v, want one", first)
		}
		if next := seqs(t, beats[3:4]); next[0] != first[0]+1 {
			t.Errorf("the next heartbeat has seq %d after %d", next[0], first[0])
		}
	})
}

// seqs returns the seqs of all heartbeats.
func seqs(t *testing.T, beats []hit) []uint64 {
	t.Helper()
	list := make([]uint64, len(beats))
	for i, h := range beats {
		var hb wire.Heartbeat
		if err := json.Unmarshal([]byte(h.body), &hb); err != nil {
			t.Fatalf("heartbeat %q: %v", h.body, err)
		}
		list[i] = hb.Seq
	}
	return list
}

func TestOneNodeOfThreeCarriesTheLease(t *testing.T) {
	for _, fault := range []func(*modelNode){
		func(n *modelNode) { n.down = true },
		func(n *modelNode) { n.silent = true },
		func(n *modelNode) { n.noLeader = true },
	} {
		bubble(t, func(t *testing.T, b *bench) {
			lost := new(journal[*LostError])
			l := b.register(t, func(r *Registration) { r.OnLost = lost.add })
			for round := range 60 { // whichever node answers
				for i, name := range []string{"n1", "n2", "n3"} {
					b.node(name, func(n *modelNode) {
						*n = modelNode{}
						if i != round%3 {
							fault(n)
						}
					})
				}
				for range 20 {
					pass(time.Second)
					if !l.Valid() {
						t.Fatalf("round %d: invalid while a node answers: %v", round, l.currentStatus())
					}
				}
			}
			if len(lost.all()) > 0 {
				t.Fatalf("lost %v", lost.all())
			}
		})
	}
}

func TestStaleSequenceGoesOn(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		epoch := l.Epoch()
		b.with(func(c *cluster) { c.leases["web-1"].seq = 500 })
		b.forgetHits()
		pass(testTTL/3*11/10 + testTTL/24)
		if got := seqs(t, b.record("POST")); !slices.Equal(got, []uint64{1, 501}) && !slices.Equal(got, []uint64{1, 501, 502}) {
			t.Errorf("seqs sent %v, want 1 and then 501", got)
		}
		pass(time.Hour)
		if !l.Valid() || l.Epoch() != epoch {
			t.Errorf("valid %v, epoch %d, was %d", l.Valid(), l.Epoch(), epoch)
		}
	})
}

// Another process with the same epoch may have used the seq, or the cluster was restored to
// an earlier state.
func TestHeartbeatFindsTheSeq(t *testing.T) {
	for name, seqs := range map[string][2]uint64{"the same": {1, 1}, "set back": {2_000_000, 3}} {
		bubble(t, func(t *testing.T, b *bench) {
			l := b.register(t, nil)
			epoch := l.Epoch()
			if seqs[0] > 1 {
				b.with(func(c *cluster) { c.leases["web-1"].seq = seqs[0] })
				pass(testTTL / 2)
			}
			b.with(func(c *cluster) { c.leases["web-1"].seq = seqs[1] })
			for range 100 {
				pass(testTTL / 10)
				if lease := b.lease("web-1"); !lease.live || lease.epoch != epoch || lease.deadline.Before(l.deadline()) || !l.Valid() {
					t.Fatalf("%s: the holder counts to %v, the cluster has %+v", name, l.deadline(), lease)
				}
			}
		})
	}
}

func TestLossesThatAreMended(t *testing.T) {
	cases := map[string]func(*cluster){
		wire.CauseExpired: func(c *cluster) { c.end(c.leases["web-1"], wire.CauseExpired) },
		causeUnknown: func(c *cluster) {
			c.end(c.leases["web-1"], wire.CauseExpired)
			clear(c.ended)
		},
	}
	for cause, end := range cases {
		bubble(t, func(t *testing.T, b *bench) {
			lost := new(journal[*LostError])
			states := new(journal[Status])
			l := b.register(t, func(r *Registration) { r.OnLost, r.OnState = lost.add, states.add })
			first := l.Epoch()
			b.with(end)
			pass(testTTL / 2)
			if !l.Valid() || l.Epoch() <= first {
				t.Errorf("%s: epoch %d after %d, valid %v", cause, l.Epoch(), first, l.Valid())
			}
			got := lost.all()
			if len(got) != 1 || got[0].cause != cause || got[0].Epoch != first || got[0].Final {
				t.Fatalf("%s: reported %v", cause, got)
			}
			if (got[0].Certificate != nil) != (cause == wire.CauseExpired) {
				t.Errorf("%s: certificate %v", cause, got[0].Certificate)
			}
			if !errors.Is(got[0], causeErrors[cause]) {
				t.Errorf("%v is not %v", got[0], causeErrors[cause])
			}
			if s := statesOf(states.all()); !slices.Equal(s, []State{Connecting, Connected, Reconnecting, Connected}) {
				t.Errorf("%s: states %v", cause, s)
			}
		})
	}
}

func statesOf(list []Status) []State {
	states := make([]State, len(list))
	for i, s := range list {
		states[i] = s.State
	}
	return states
}

func TestLossesThatEndIt(t *testing.T) {
	cases := map[string]func(*cluster){
		wire.CauseEvicted: func(c *cluster) { c.end(c.leases["web-1"], wire.CauseEvicted) },
		wire.CauseLeft:    func(c *cluster) { c.end(c.leases["web-1"], wire.CauseLeft) },
		wire.CauseReplaced: func(c *cluster) {
			c.end(c.leases["web-1"], wire.CauseReplaced)
			c.revision++
			c.leases["web-1"] = &modelLease{id: "web-1", epoch: c.revision, live: true, deadline: c.now().Add(time.Hour)}
		},
	}
	for cause, end := range cases {
		bubble(t, func(t *testing.T, b *bench) {
			lost := new(journal[*LostError])
			l := b.register(t, func(r *Registration) { r.OnLost = lost.add })
			b.with(end)
			pass(testTTL / 2)
			gone, ok := errors.AsType[*LostError](l.Err())
			if !done(l) || !ok || gone.cause != cause || !gone.Final {
				t.Fatalf("%s: done %v, error %v", cause, done(l), l.Err())
			}
			if l.Valid() || l.Epoch() != 0 || l.currentStatus().State != Disconnected {
				t.Errorf("%s: valid %v, epoch %d, %v", cause, l.Valid(), l.Epoch(), l.currentStatus())
			}
			if len(lost.all()) != 1 {
				t.Errorf("%s: reported %v", cause, lost.all())
			}
			if cause == wire.CauseReplaced && gone.CurrentEpoch == 0 {
				t.Errorf("the new holder's epoch is missing: %v", gone)
			}
			b.forgetHits()
			pass(time.Hour)
			if n := len(b.record("PUT")) + len(b.record("POST")); n != 0 {
				t.Errorf("%s: %d requests after the end", cause, n)
			}
		})
	}
}

func TestRegisterTellsWhatItWaitsFor(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var lines bytes.Buffer
		b.logTo(slog.New(slog.NewTextHandler(&lines, nil)))
		b.all(func(n *modelNode) { n.down = true })
		states := new(journal[Status])
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := b.client.Register(ctx, Registration{ID: "web-1", OnState: states.add})
		if !errors.Is(err, context.DeadlineExceeded) || !transport.IsUnreachable(err) || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("got %v", err)
		}
		synctest.Wait()
		if got := states.all(); len(got) != 3 || got[1].State != Connecting || !transport.IsUnreachable(got[1].Err) {
			t.Errorf("states %+v", got)
		}
		if n := strings.Count(lines.String(), "connection refused"); n != 1 {
			t.Errorf("logged %d times: %s", n, &lines)
		}
	})
}

func TestRegisterTellsThatHealthHoldsItUp(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var lines syncBuffer
		b.logTo(slog.New(slog.NewTextHandler(&lines, nil)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := b.client.Register(ctx, Registration{ID: "web-1", Health: func(context.Context) error { return errSick }})
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, errSick) {
			t.Errorf("got %v", err)
		}
		if n := strings.Count(lines.String(), errSick.Error()); n != 1 {
			t.Errorf("logged %d times: %s", n, lines.String())
		}
	})
}

func TestAFirstHealthThatFailsDelaysLittle(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		asked, began := 0, time.Now()
		b.register(t, func(r *Registration) {
			r.Health = func(context.Context) error {
				if asked++; asked < 3 {
					return errors.New("starting")
				}
				return nil
			}
		})
		if took := time.Since(began); took > 300*time.Millisecond {
			t.Errorf("registered after %v", took)
		}
	})
}

func TestRegisterReturnsWithItsContext(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.silent = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		if _, err := b.client.Register(ctx, Registration{ID: "web-1"}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if time.Since(start) != time.Minute {
			t.Errorf("after %v, want a minute", time.Since(start))
		}
	})
}

func TestRegisterNamesTheNodeThatItWaitedFor(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, "http://n2")
		b.node("n2", func(n *modelNode) { n.silent = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // ctx ends before the first try has failed
		defer cancel()
		_, err := b.client.Register(ctx, Registration{ID: "web-1"})
		if !errors.Is(err, context.DeadlineExceeded) || !transport.IsUnreachable(err) || !strings.Contains(err.Error(), "no response from n2") {
			t.Errorf("got %v", err)
		}
	})
}

// A load balancer sends all connections to a failed node for three tries. The session that was
// opened meanwhile must not use up the rest of the TTL.
func TestALastTryBypassesTheSessionBehindOneAddress(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		b.client = b.dial(t, "http://n1")
		s.join(t, b.client)
		l := b.register(t, nil)

		s.with(func() { s.deaf = true })
		b.node("n1", func(n *modelNode) { n.silent = true })
		pass(testTTL * 3 / 4)
		b.node("n1", func(n *modelNode) { n.silent = false })
		pass(testTTL/4 - time.Millisecond)

		if left := l.remaining(); left < testTTL/2 {
			t.Errorf("the lease was not renewed in time: %v left", left)
		}
	})
}
