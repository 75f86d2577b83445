package collector

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

// heaviest returns commands of the largest size for the lengths of their texts and
// lists.
func heaviest() []registry.Command {
	ns, id, text := strings.Repeat("n", 64), strings.Repeat("i", 128), strings.Repeat("t", 512)
	state, port := lease.Draining, uint16(math.MaxUint16)
	tags, meta := []string{text, ""}, []lease.Pair{{Key: text, Value: text}, {}}
	messages := make([]mail.MessageID, 1000)
	expirations := make([]expiry.Expiration, 200)
	for i := range expirations {
		expirations[i] = expiry.Expiration{Epoch: math.MaxUint64, Seq: math.MaxUint64, AgeMS: math.MaxUint32}
	}
	spec := lease.Spec{Service: ns, Address: text, Port: port, Tags: tags, Meta: meta}
	return []registry.Command{
		&registry.Grant{NS: ns, ID: id, Key: text, TTL: math.MaxUint32, Spec: spec},
		&registry.Patch{NS: ns, ID: id, Epoch: math.MaxUint64, State: &state, Address: &text, Port: &port, Tags: &tags, Meta: &meta},
		&registry.Renew{Beats: registry.Beats(nil).Append(math.MaxUint64, math.MaxUint64)},
		&registry.RenewNamed{NS: ns, ID: id, Epoch: math.MaxUint64, Seq: math.MaxUint64},
		&registry.Leave{NS: ns, ID: id, Epoch: math.MaxUint64},
		&registry.Evict{NS: ns, ID: id, By: text},
		&registry.CreateToken{Token: policy.Token{
			ID: id, Name: text, Role: text, Namespaces: tags, IDs: tags, CreatedBy: id,
			CreatedAt: math.MaxInt64, ExpiresAt: math.MaxInt64, RevokedAt: math.MaxInt64,
		}},
		&registry.RevokeToken{ID: id, FirstTokens: make([][32]byte, 8)},
		&registry.SetQuotas{Quotas: policy.Quotas{Leases: math.MaxUint32, MailBytes: math.MaxUint64}},
		&registry.Expire{Term: math.MaxUint64, StallMS: math.MaxUint32, Expirations: expirations},
		&registry.Serve{Term: math.MaxUint64, ClusterID: ns, Retention: registry.Retention{
			History: history.Limits{EndMS: math.MaxUint64, EndMax: math.MaxUint32, EventMS: math.MaxUint64, EventMax: math.MaxUint32, EventBytes: math.MaxUint64},
			Mail: mail.Limits{
				Messages: math.MaxUint32, Bytes: math.MaxUint64, TotalBytes: math.MaxUint64, MaxAttempts: math.MaxUint32, Tombstones: math.MaxUint32,
				TombstoneMS: math.MaxUint64, Dead: math.MaxUint32, DeadMS: math.MaxUint64, Idle: math.MaxUint32,
			},
		}},
		&registry.Check{},
		&registry.Hold{Term: math.MaxUint64, NS: ns, Service: ns, Reason: text, MaxMS: math.MaxUint64, RestMS: math.MaxUint64, Expirations: expirations},
		&registry.Release{NS: ns, Service: ns},
		&registry.Send{NS: ns, ID: id, TTL: math.MaxUint64, Body: mail.Body{From: text, Binary: true, Data: make([]byte, 1<<20), Wall: math.MaxInt64}},
		&registry.Ack{NS: ns, ID: id, Epoch: math.MaxUint64, UpTo: math.MaxUint64, Messages: messages},
		&registry.Nack{NS: ns, ID: id, Epoch: math.MaxUint64, Messages: messages, Attempt: math.MaxUint32, Reason: text},
		&registry.Requeue{NS: ns, ID: id},
		&registry.Redeliver{NS: ns, ID: id, Deliveries: slices.Repeat([]mail.Delivery{{Offset: math.MaxUint64, Attempts: math.MaxUint32}}, 1000)},
	}
}

// TestNothingIsLargerThanItsSize: registry.CommandSize is never less than the size of
// the encoded command.
func TestNothingIsLargerThanItsSize(t *testing.T) {
	for _, c := range heaviest() {
		if n := len(registry.AppendCommands(nil, []registry.Command{c})); n > registry.CommandSize(c) {
			t.Errorf("%T: %d bytes count as %d", c, n, registry.CommandSize(c))
		}
	}
}

// TestMessagesFillTheRoomForBytes: for messages, the limits in bytes decide how many
// wait and how many are sent.
func TestMessagesFillTheRoomForBytes(t *testing.T) {
	var cfg Config
	cfg.withDefaults()
	var waiting load
	n := 0
	for u := newUnit(&registry.Send{Body: mail.Body{Data: make([]byte, 64<<10)}}); cfg.hasRoom(waiting, u.load); n++ {
		waiting.add(u.load)
	}
	if n > 256 || n < 250 {
		t.Errorf("%d messages of 64 KiB wait in 16 MiB", n)
	}
}

// shed fills a collector, and checks which requests are refused.
type shed struct {
	*bench
	log    hand
	seq    uint64
	flying []sent
	wrong  string
}

// renewals has all the ways to send a renewal.
var renewals = map[string]func(*shed, int) <-chan answer{
	"beat":  func(s *shed, _ int) <-chan answer { return s.beat(1, s.next()) },
	"named": func(s *shed, _ int) <-chan answer { return s.named("x", 1, s.next()) },
	"group": func(s *shed, n int) <-chan answer { return s.group("n", span(1, n)) },
	"frame": func(s *shed, n int) <-chan answer { return s.forward(&registry.Renew{Beats: span(1, n)}) },
	"frame of named": func(s *shed, _ int) <-chan answer {
		return s.forward(&registry.RenewNamed{ID: "x", Epoch: 1, Seq: s.next()})
	},
}

// others has all the ways to send another request.
var others = map[string]func(*shed) <-chan answer{
	"grant":             func(s *shed) <-chan answer { return s.do(s.ctx, grant("a")) },
	"send":              func(s *shed) <-chan answer { return s.do(s.ctx, &registry.Send{ID: "a"}) },
	"barrier":           func(s *shed) <-chan answer { return s.await(s.ctx) },
	"frame of commands": func(s *shed) <-chan answer { return s.forward(grant("b")) },
}

func (s *shed) next() uint64 {
	s.seq++
	return s.seq
}

// refused says whether a call was refused at once.
func refused(c <-chan answer) bool {
	synctest.Wait()
	select {
	case a := <-c:
		return errors.Is(a.err, ErrOverloaded)
	default:
		return false
	}
}

// collect receives the batches that were sent.
func (s *shed) collect() {
	synctest.Wait()
	for len(s.log) > 0 {
		s.flying = append(s.flying, <-s.log)
	}
}

// take runs one step: a renewal, another request, or the end of a batch.
func (s *shed) take(what string, n int) {
	if renew, ok := renewals[what]; ok {
		if refused(renew(s, n)) {
			s.allRefused(what)
		}
	} else if other, ok := others[what]; ok {
		other(s)
	} else if s.collect(); len(s.flying) > 0 {
		s.land()
	}
}

// land ends the oldest batch, so that waiting requests can be sent.
func (s *shed) land() {
	s.flying[0].commit(s.next())
	s.flying = s.flying[1:]
	synctest.Wait()
}

// allRefused checks that all other requests are refused if a renewal was.
func (s *shed) allRefused(renewal string) {
	if !s.ShedsCommands() {
		s.wrong = fmt.Sprintf("%s was refused, and nothing presses", renewal)
		return
	}
	for name, other := range others {
		waits := name == "barrier" && s.waitsForBarrier() // joining a waiting barrier needs no room
		if !waits && !refused(other(s)) {
			s.wrong = fmt.Sprintf("%s was refused and then %s was taken", renewal, name)
		}
	}
}

func (s *shed) waitsForBarrier() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Collector.barrier != nil
}

// TestRenewalsAreShedLast: with requests in any order, nothing else is accepted while a
// renewal is refused.
func TestRenewalsAreShedLast(t *testing.T) {
	what := []string{"commit", "commit"}
	what = slices.AppendSeq(what, maps.Keys(renewals))
	what = slices.AppendSeq(what, maps.Keys(others))
	slices.Sort(what) // so that the same seed makes the same choices
	refusals := 0
	rapid.Check(t, func(rt *rapid.T) {
		cfg := Config{
			MaxSingles: rapid.SampledFrom([]int{8, 20}).Draw(rt, "singles"), MaxGroupBeats: 100,
			MaxCommands: rapid.IntRange(1, 50).Draw(rt, "commands"), MaxBatchBeats: 40, MaxBatchCommands: 4,
		}
		script := rapid.SliceOfN(rapid.SampledFrom(what), 40, 120).Draw(rt, "script")
		sizes := rapid.SliceOfN(rapid.IntRange(1, 50), len(script), len(script)).Draw(rt, "sizes")
		var wrong string
		bubble(t, cfg, func(t *testing.T, b *bench) {
			s := &shed{bench: b, log: newHand()}
			b.Attach(s.log, true)
			for i := range script {
				if s.take(script[i], sizes[i]); s.wrong != "" {
					break
				}
			}
			if !b.Evidence().Commits {
				refusals++
			}
			wrong = s.wrong
			s.end()
		})
		if wrong != "" {
			rt.Fatal(wrong)
		}
	})
	if refusals == 0 {
		t.Error("no renewal was ever refused: nothing was tested")
	}
}

// end lets all waiting requests end.
func (s *shed) end() {
	for s.collect(); len(s.flying) > 0; s.collect() {
		s.land()
	}
}

// TestOrderOfShedding runs through all states once: everything is accepted, only
// renewals are, nothing is, and everything is again.
func TestOrderOfShedding(t *testing.T) {
	bubble(t, Config{MaxSingles: 100, MaxGroupBeats: 1000, MaxInFlight: 1}, func(t *testing.T, b *bench) {
		s := &shed{bench: b, log: newHand()}
		b.Attach(s.log, true)
		b.await(b.ctx) // fills the sink, so that all further requests wait
		s.collect()
		check := func(when string, renewalsRefused, othersRefused bool) {
			t.Helper()
			if got := refused(s.beat(1, s.next())); got != renewalsRefused {
				t.Errorf("%s: beat refused is %v", when, got)
			}
			for name, other := range others {
				if got := refused(other(s)); got != othersRefused {
					t.Errorf("%s: %s refused is %v", when, name, got)
				}
			}
		}
		fill := func(upTo int) {
			for b.Stats().Singles < upTo {
				b.beat(1, s.next())
			}
		}
		check("with room", false, false)
		s.end()
		b.await(b.ctx)
		s.collect()
		fill(50)
		check("with half the room", false, true)
		fill(100)
		check("with none", true, true)
		if b.Evidence().Commits {
			t.Error("the judge is not told")
		}
		s.end()
		if b.Evidence(); !b.Evidence().Commits {
			t.Error("the judge is not told that it is over")
		}
		check("afterwards", false, false)
		s.end()
	})
}

// TestAFullRoomForCommandsIsNoneOfRenewals: a follower's renewals are accepted even if
// the other commands from that follower are refused.
func TestAFullRoomForCommandsIsNoneOfRenewals(t *testing.T) {
	bubble(t, Config{MaxCommands: 1, MaxInFlight: 1}, func(t *testing.T, follower *bench) {
		stream := newHand()
		follower.Attach(stream, false)
		follower.await(follower.ctx)
		first := stream.next(t)
		a := follower.do(follower.ctx, grant("a"))
		named := follower.named("x", 9, 1)
		beat := follower.beat(1, 1)
		first.commit(1)
		second := stream.next(t)
		checkShape(t, second, "renew()1 named-x ")
		b := follower.beat(2, 1)
		second.commit(2)
		third := stream.next(t)
		checkShape(t, third, "grant-a ")
		third.fail(ErrOverloaded)
		fourth := stream.next(t)
		checkShape(t, fourth, "renew()1 ")
		fourth.commit(3)
		checkBeats(t, got(t, beat), 1, 1)
		checkBeats(t, got(t, b), 2, 1)
		if err := got(t, named).err; err != nil {
			t.Error(err)
		}
		if err := got(t, a).err; !errors.Is(err, ErrOverloaded) {
			t.Errorf("grant: %v", err)
		}
	})
}

// TestOverload: commands are refused first, and single beats and groups later, each at
// its own limit. Evidence reports the refusal at least once.
func TestOverload(t *testing.T) {
	cfg := Config{MaxSingles: 100, MaxGroupBeats: 1000, MaxCommands: 10, MaxCommandBytes: 5000}
	bubble(t, cfg, func(t *testing.T, b *bench) {
		overloaded := func(c <-chan answer) {
			t.Helper()
			if a := got(t, c); !errors.Is(a.err, ErrOverloaded) {
				t.Fatalf("got %v", a.err)
			}
		}
		b.Attach(&straight{}, true)
		b.mu.Lock()
		b.attached.pausedUntil = time.Now().Add(time.Millisecond)
		b.mu.Unlock()
		large := &registry.Grant{ID: string(make([]byte, 5000))}
		alone, leave := context.WithCancel(b.ctx)
		blocked(t, b.do(alone, large))
		leave()
		synctest.Wait()

		gone, cancel := context.WithCancel(b.ctx)
		blocked(t, b.do(gone, grant("a")))
		overloaded(b.do(b.ctx, large))
		for range 9 {
			blocked(t, b.do(gone, grant("a")))
		}
		overloaded(b.do(b.ctx, grant("a")))
		for range 49 {
			b.beat(1, 1)
		}
		if !b.Evidence().Commits {
			t.Error("no renewal was refused yet")
		}
		cancel() // there is room again
		synctest.Wait()
		blocked(t, b.do(b.ctx, grant("a")))
		b.beat(1, 1)
		overloaded(b.do(b.ctx, grant("b"))) // single beats take half of their room
		for range 50 {
			blocked(t, b.beat(1, 1))
		}
		overloaded(b.beat(1, 1))
		overloaded(b.named("x", 1, 1))
		blocked(t, b.group("n", span(1, 1000-16)))
		blocked(t, b.group("n", span(1, 1))) // a group counts as 16 beats at least
		overloaded(b.group("n", span(1, 1)))
		overloaded(b.await(b.ctx))
		for range 2 {
			if b.Evidence().Commits {
				t.Error("renewals are refused, and it does not say so")
			}
		}
		overloaded(b.beat(1, 1))
		<-time.After(time.Second)
		if b.Evidence().Commits || !b.Evidence().Commits {
			t.Error("the refusal since the last call is told once, then it is over")
		}
	})
}

// TestFramesAreBounded: the limits apply to frames of followers as well as to requests
// of clients.
func TestFramesAreBounded(t *testing.T) {
	bubble(t, Config{MaxGroupBeats: 100, MaxCommands: 2, MaxInFlight: 1}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, true)
		b.await(b.ctx)
		h.next(t)
		blocked(t, b.forward(&registry.Renew{Beats: span(1, 40)}, grant("a"), grant("b")))
		for name, c := range map[string]<-chan answer{
			"beats":    b.forward(&registry.Renew{Beats: span(1, 61)}),
			"commands": b.forward(grant("c")),
		} {
			if a := got(t, c); !errors.Is(a.err, ErrOverloaded) {
				t.Errorf("%s: %v", name, a.err)
			}
		}
		blocked(t, b.forward(&registry.Renew{Beats: span(1, 60)}))
	})
}
