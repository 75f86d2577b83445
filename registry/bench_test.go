package registry

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// populate grants n leases of typical size and returns their epochs in random
// order.
func populate(b testing.TB, r *Replica, n int, ttl uint32) []uint64 {
	epochs := make([]uint64, 0, n)
	const batch = 1000
	for i := 0; i < n; i += batch {
		e := Entry{Wall: 1, Proposer: "n1"}
		for j := range min(batch, n-i) {
			e.Commands = append(e.Commands, typicalGrant(i+j, ttl))
		}
		out := r.Apply(Position{Index: r.Index() + 1, Term: 1}, &e, 0)
		for k := range out.Results {
			epochs = append(epochs, out.Results[k].Lease.Epoch)
		}
	}
	rand.New(rand.NewPCG(1, 1)).Shuffle(n, func(i, j int) { epochs[i], epochs[j] = epochs[j], epochs[i] })
	return epochs
}

// typicalGrant is a lease with an id of 40 bytes, a service, an address, two tags
// and a meta pair.
func typicalGrant(i int, ttl uint32) *Grant {
	return &Grant{NS: "default", ID: fmt.Sprintf("%08x-aaaa-bbbb-cccc-dddddddd-%012d", uint32(i)*2654435761, i)[:40], TTL: ttl, Spec: lease.Spec{
		Service: "web", Address: "10.0.0.5", Port: 8080, Tags: []string{"v2", "eu"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}},
	}}
}

// sizes runs a benchmark on replicas with different numbers of leases. Each replica is
// filled once for all benchmarks that f runs. Short runs leave out those that take
// seconds to fill.
func sizes(b *testing.B, f func(b *testing.B, l *loaded)) {
	for _, n := range []int{1_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("leases=%d", n), func(b *testing.B) {
			if testing.Short() && n > 1_000 {
				b.Skip("seconds to fill")
			}
			f(b, load(b, n))
		})
	}
}

// loaded is a replica with leases of typical size whose grants were flushed.
type loaded struct {
	*Replica
	epochs []uint64 // in random order
	seq    uint64   // of the next round over all of them
	at     int      // in epochs
}

func load(b testing.TB, n int) *loaded {
	b.Helper()
	l := &loaded{Replica: NewReplica("n1"), seq: 1}
	l.epochs = populate(b, l.Replica, n, 10_000)
	l.flush()
	return l
}

func (l *loaded) flush() { l.Flush(func(record.Kind, []byte, []byte) {}) }

// apply applies commands as the next entry.
func (l *loaded) apply(commands ...Command) Outcome {
	return l.Apply(Position{Index: l.Index() + 1, Term: 1}, &Entry{Wall: 1, Proposer: "n1", Commands: commands}, 0)
}

// beats appends the next n renewals to dst. It renews all leases in turn.
func (l *loaded) beats(dst Beats, n int) Beats {
	for range n {
		dst = dst.Append(l.epochs[l.at], l.seq)
		if l.at++; l.at == len(l.epochs) {
			l.at, l.seq = 0, l.seq+1
		}
	}
	return dst
}

// reportPerItem reports the time of an operation divided by n.
func reportPerItem(b *testing.B, n int, name string) {
	b.Helper()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/"+name)
}

// A lease takes at most 300 bytes of live heap, with all indexes and its deadline.
func TestLeasesAreSmall(t *testing.T) {
	const n = 20_000
	r := NewReplica("n1")
	r.Apply(Position{1, 1}, &Entry{Commands: []Command{&Serve{Term: 1, Retention: Retention{History: history.Limits{EventMax: 1}}}}}, 0)
	before := heap()
	populate(t, r, n, 10_000)
	r.Flush(func(record.Kind, []byte, []byte) {})
	each := (heap() - before) / n
	t.Logf("%d bytes a lease", each)
	if each > 300 {
		t.Errorf("a lease costs %d bytes", each)
	}
	runtime.KeepAlive(r)
}

// A kept event takes at most 300 bytes of live heap, with its place in the history of its
// id.
func TestEventsAreSmall(t *testing.T) {
	const n = 20_000
	r := NewReplica("n1")
	populate(t, r, n, 10_000)
	r.Flush(func(record.Kind, []byte, []byte) {})
	before := heap()
	for _, state := range []lease.State{lease.Draining, lease.Alive} {
		var e Entry
		for i := range n {
			e.Commands = append(e.Commands, &Patch{NS: "default", ID: typicalGrant(i, 1).ID, Epoch: uint64(i) + 1, State: &state})
		}
		r.Apply(Position{Index: r.Index() + 1, Term: 1}, &e, 0)
		r.Flush(func(record.Kind, []byte, []byte) {})
	}
	each := (heap() - before) / (2 * n)
	t.Logf("%d bytes an event", each)
	if each > 300 || r.events.count != 3*n {
		t.Errorf("an event costs %d bytes, %d are kept", each, r.events.count)
	}
	runtime.KeepAlive(r)
}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkApplyBeats applies an entry of renewals that are spread over all leases. Every
// node does this for every heartbeat.
func BenchmarkApplyBeats(b *testing.B) {
	sizes(b, func(b *testing.B, l *loaded) {
		for _, batch := range []int{1, 16, 1000, 8000} {
			b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
				beats := make(Beats, 0, batch*BeatSize)
				b.ReportAllocs()
				for b.Loop() {
					beats = l.beats(beats[:0], batch)
					out := l.apply(&Renew{Beats: beats})
					if c := out.Results[0].Beats[0].Code; c != core.OK && c != core.Duplicate {
						b.Fatalf("code %d", c)
					}
				}
				reportPerItem(b, batch, "beat")
			})
		}
	})
}

// round is how many leases are granted or buried between two stops of the benchmark's
// timer. It is large, since stopping the timer takes longer than an entry.
const round = 2048

// BenchmarkApplyGrant applies an entry that grants new ids. They end while the timer is
// stopped.
func BenchmarkApplyGrant(b *testing.B) {
	sizes(b, func(b *testing.B, l *loaded) {
		grants, ends := newGrants(len(l.epochs), round)
		for _, batch := range []int{1, 64, 1024} {
			b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
				b.ReportAllocs()
				for i := 0; b.Loop(); i += batch {
					if i%round == 0 {
						b.StopTimer()
						l.apply(ends...)
						l.flush()
						b.StartTimer()
					}
					l.apply(grants[i%round:][:batch]...)
				}
				reportPerItem(b, batch, "grant")
			})
		}
		l.apply(ends...)
	})
}

// newGrants returns commands that grant n new ids, and commands that end them.
func newGrants(beyond, n int) (grants, ends []Command) {
	for i := range n {
		g := typicalGrant(beyond+i, 10_000)
		grants = append(grants, g)
		ends = append(ends, &Evict{NS: g.NS, ID: g.ID})
	}
	return grants, ends
}

// BenchmarkApplyTakeOver is an entry of one grant of an id that is alive.
func BenchmarkApplyTakeOver(b *testing.B) {
	sizes(b, func(b *testing.B, l *loaded) {
		grants, _ := newGrants(len(l.epochs), 1024)
		l.apply(grants...)
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			l.apply(grants[i%len(grants)])
			if l.FlushSize() > 8<<20 {
				l.flush()
			}
		}
	})
}

// BenchmarkApplyExpire applies an entry that buries leases, with their certificates and
// events. They are granted again while the timer is stopped.
func BenchmarkApplyExpire(b *testing.B) {
	sizes(b, func(b *testing.B, l *loaded) {
		grants, _ := newGrants(len(l.epochs), round)
		for _, batch := range []int{1, 64, 2048} {
			b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
				var doomed []expiry.Expiration
				b.ReportAllocs()
				for i := 0; b.Loop(); i += batch {
					if i%round == 0 {
						b.StopTimer()
						doomed = l.grantSilent(grants)
						b.StartTimer()
					}
					out := l.apply(&Expire{Term: 1, Expirations: doomed[i%round:][:batch]})
					if out.Results[0].Affected != batch {
						b.Fatalf("%d of %d buried", out.Results[0].Affected, batch)
					}
				}
				reportPerItem(b, batch, "burial")
			})
		}
	})
}

// grantSilent grants leases and returns the burials that end them.
func (l *loaded) grantSilent(grants []Command) (burials []expiry.Expiration) {
	for _, r := range l.apply(grants...).Results {
		burials = append(burials, expiry.Expiration{Epoch: r.Lease.Epoch, AgeMS: 10_100, OverdueMS: 100})
	}
	l.flush()
	return burials
}

// BenchmarkApplyMixed applies a typical entry under load: 1,000 renewals, 16 take-overs,
// 4 changes of a lease, 4 messages and their acknowledgements.
func BenchmarkApplyMixed(b *testing.B) {
	sizes(b, func(b *testing.B, l *loaded) {
		grants, _ := newGrants(len(l.epochs), 1024)
		held := l.apply(grants...).Results
		beats := make(Beats, 0, 1000*BeatSize)
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			beats = l.beats(beats[:0], 1000)
			commands := []Command{&Renew{Beats: beats}}
			at := i * 16 % len(grants)
			commands = append(commands, grants[at:at+16]...)
			for j := range 4 {
				k := (at + 16 + j) % len(grants)
				id := messageID(4*i + j)
				commands = append(commands, draining(&held[k]),
					&Send{NS: "default", ID: held[k].Lease.ID, Message: id, TTL: 3_600_000, Body: mail.Body{Data: make([]byte, 200)}},
					&Ack{NS: "default", ID: held[k].Lease.ID, Messages: []mail.MessageID{id}})
			}
			out := l.apply(commands...)
			for j := range 16 {
				held[at+j] = out.Results[1+j]
			}
			if l.FlushSize() > 8<<20 {
				l.flush()
			}
		}
	})
}

// draining returns the Patch that drains a lease.
func draining(r *Result) *Patch {
	return &Patch{NS: r.Lease.NS, ID: r.Lease.ID, Epoch: r.Lease.Epoch, State: new(lease.Draining)}
}

// BenchmarkTick is a tick of the judge while 1 lease in 500 fires, because it
// was renewed since it was last looked at.
func BenchmarkTick(b *testing.B) {
	sizes(b, func(b *testing.B, l *loaded) {
		random := rand.New(rand.NewPCG(1, 1))
		mono := time.Duration(0)
		l.Expiry().Tick(0)
		b.ReportAllocs()
		for b.Loop() {
			mono += expiry.TickEvery
			l.Expiry().BeginEntry(mono, false)
			for range max(1, len(l.epochs)/500) {
				slot, _ := l.leases.FindEpoch(l.epochs[random.IntN(len(l.epochs))])
				l.expiry.Renew(slot, 10_000)
			}
			l.Expiry().Tick(mono)
		}
	})
}

// BenchmarkFlush flushes the leases and events of 1,000 grants.
func BenchmarkFlush(b *testing.B) {
	l := load(b, 1_000)
	grants, ends := newGrants(1_000, 1_000)
	written := 0
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		l.apply(ends...)
		l.flush()
		l.apply(grants...)
		b.StartTimer()
		l.Flush(func(_ record.Kind, key, value []byte) { written += len(key) + len(value) })
	}
	b.ReportMetric(float64(written)/float64(b.N)/1000, "B/grant")
	reportPerItem(b, 1000, "grant")
}

// BenchmarkPackRenewals packs and loads the renewals of all leases, as for a snapshot.
func BenchmarkPackRenewals(b *testing.B) {
	sizes(b, func(b *testing.B, l *loaded) {
		for range (len(l.epochs) + 7999) / 8000 {
			l.apply(&Renew{Beats: l.beats(nil, min(8000, len(l.epochs)))})
		}
		packed := l.Renewals()
		b.Run("way=pack", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				packed = l.Renewals()
			}
			b.ReportMetric(float64(len(packed))/float64(len(l.epochs)), "B/lease")
			reportPerItem(b, len(l.epochs), "lease")
		})
		b.Run("way=load", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := l.LoadRenewals(packed); err != nil {
					b.Fatal(err)
				}
			}
			reportPerItem(b, len(l.epochs), "lease")
		})
	})
}

// BenchmarkLoad loads a whole image, as a node does when it starts or installs a
// snapshot.
func BenchmarkLoad(b *testing.B) {
	if testing.Short() {
		b.Skip("seconds to fill")
	}
	const n = 200_000
	r := NewReplica("n1")
	populate(b, r, n, 10_000)
	type stored struct {
		kind       record.Kind
		key, value []byte
	}
	var image []stored
	bytes := 0
	r.Flush(func(kind record.Kind, key, value []byte) {
		image = append(image, stored{kind, key, value})
		bytes += len(key) + len(value)
	})
	b.ReportAllocs()
	for b.Loop() {
		again := NewReplica("n1")
		for _, rec := range image {
			if err := again.Load(rec.kind, rec.key, rec.value); err != nil {
				b.Fatal(err)
			}
		}
		if err := again.Loaded(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(bytes)/n, "B/lease")
	reportPerItem(b, n, "lease")
}
