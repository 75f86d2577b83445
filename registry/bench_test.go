package registry_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// appendBeats appends the next n renewals to dst. It renews all leases in turn.
func appendBeats(l *testbed.Populated, dst Beats, n int) Beats {
	for range n {
		dst = dst.Append(l.Epochs[l.At], l.Seq)
		if l.At++; l.At == len(l.Epochs) {
			l.At, l.Seq = 0, l.Seq+1
		}
	}
	return dst
}

// BenchmarkApplyBeats applies an entry of renewals that are spread over all leases. Every
// node does this for every heartbeat.
func BenchmarkApplyBeats(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		for _, batch := range []int{1, 16, 1000, 8000} {
			b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
				beats := make(Beats, 0, batch*BeatSize)
				b.ReportAllocs()
				for b.Loop() {
					beats = appendBeats(l, beats[:0], batch)
					out := l.Commit(&Renew{Beats: beats})
					if c := out.Results[0].Beats[0].Code; c != core.OK && c != core.Duplicate {
						b.Fatalf("code %d", c)
					}
				}
				testbed.ReportPerItem(b, batch, "beat")
			})
		}
	})
}

// round is how many leases are granted or expired between two stops of the benchmark's
// timer. It is large, since stopping the timer takes longer than an entry.
const round = 2048

// BenchmarkApplyGrant applies an entry that grants new ids. They end while the timer is
// stopped.
func BenchmarkApplyGrant(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		grants, ends := newGrants(len(l.Epochs), round)
		for _, batch := range []int{1, 64, 1024} {
			b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
				b.ReportAllocs()
				for i := 0; b.Loop(); i += batch {
					if i%round == 0 {
						b.StopTimer()
						l.Commit(ends...)
						l.FlushAll()
						b.StartTimer()
					}
					l.Commit(grants[i%round:][:batch]...)
				}
				testbed.ReportPerItem(b, batch, "grant")
			})
		}
		l.Commit(ends...)
	})
}

// newGrants returns commands that grant n new ids, and commands that end them.
func newGrants(beyond, n int) (grants, ends []Command) {
	for i := range n {
		g := testbed.TypicalGrant(beyond+i, 10_000)
		grants = append(grants, g)
		ends = append(ends, &Evict{NS: g.NS, ID: g.ID})
	}
	return grants, ends
}

// BenchmarkApplyTakeOver is an entry of one grant of an id that is alive.
func BenchmarkApplyTakeOver(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		grants, _ := newGrants(len(l.Epochs), 1024)
		l.Commit(grants...)
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			l.Commit(grants[i%len(grants)])
			if l.FlushSize() > 8<<20 {
				l.FlushAll()
			}
		}
	})
}

// BenchmarkApplyExpire applies an entry that expires leases, with their end records and
// events. They are granted again while the timer is stopped.
func BenchmarkApplyExpire(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		grants, _ := newGrants(len(l.Epochs), round)
		for _, batch := range []int{1, 64, 2048} {
			b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
				var doomed []expiry.Expiration
				b.ReportAllocs()
				for i := 0; b.Loop(); i += batch {
					if i%round == 0 {
						b.StopTimer()
						doomed = grantSilent(l, grants)
						b.StartTimer()
					}
					out := l.Commit(&Expire{Term: 1, Expirations: doomed[i%round:][:batch]})
					if out.Results[0].Affected != batch {
						b.Fatalf("%d of %d expired", out.Results[0].Affected, batch)
					}
				}
				testbed.ReportPerItem(b, batch, "expiration")
			})
		}
	})
}

// grantSilent grants leases and returns the expirations that end them.
func grantSilent(l *testbed.Populated, grants []Command) (expirations []expiry.Expiration) {
	for _, r := range l.Commit(grants...).Results {
		expirations = append(expirations, expiry.Expiration{Epoch: r.Lease.Epoch, AgeMS: 10_100, OverdueMS: 100})
	}
	l.FlushAll()
	return expirations
}

// BenchmarkApplyMixed applies a typical entry under load: 1,000 renewals, 16 take-overs,
// 4 changes of a lease, 4 messages and their acknowledgements.
func BenchmarkApplyMixed(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		grants, _ := newGrants(len(l.Epochs), 1024)
		held := l.Commit(grants...).Results
		beats := make(Beats, 0, 1000*BeatSize)
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			beats = appendBeats(l, beats[:0], 1000)
			commands := []Command{&Renew{Beats: beats}}
			at := i * 16 % len(grants)
			commands = append(commands, grants[at:at+16]...)
			for j := range 4 {
				k := (at + 16 + j) % len(grants)
				id := testbed.MessageID(4*i + j)
				commands = append(commands, draining(&held[k]),
					&Send{NS: "default", ID: held[k].Lease.ID, Message: id, TTL: 3_600_000, Body: mail.Body{Data: make([]byte, 200)}},
					&Ack{NS: "default", ID: held[k].Lease.ID, Messages: []mail.MessageID{id}})
			}
			out := l.Commit(commands...)
			for j := range 16 {
				held[at+j] = out.Results[1+j]
			}
			if l.FlushSize() > 8<<20 {
				l.FlushAll()
			}
		}
	})
}

// draining returns the Patch that drains a lease.
func draining(r *Result) *Patch {
	return &Patch{NS: r.Lease.NS, ID: r.Lease.ID, Epoch: r.Lease.Epoch, State: new(lease.Draining)}
}

// BenchmarkTick is a tick of the tracker while 1 lease in 500 fires, because it
// was renewed since it was last looked at.
func BenchmarkTick(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		random := rand.New(rand.NewPCG(1, 1))
		mono := time.Duration(0)
		l.Expiry().Tick(0)
		b.ReportAllocs()
		for b.Loop() {
			mono += expiry.TickEvery
			l.Expiry().BeginEntry(mono, false)
			for range max(1, len(l.Epochs)/500) {
				slot, _ := l.Leases().FindEpoch(l.Epochs[random.IntN(len(l.Epochs))])
				l.Expiry().Renew(slot, 10_000)
			}
			l.Expiry().Tick(mono)
		}
	})
}

// BenchmarkFlush flushes the leases and events of 1,000 grants.
func BenchmarkFlush(b *testing.B) {
	l := testbed.NewPopulated(b, 1_000)
	grants, ends := newGrants(1_000, 1_000)
	written := 0
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		l.Commit(ends...)
		l.FlushAll()
		l.Commit(grants...)
		b.StartTimer()
		l.Flush(func(_ record.Kind, key, value []byte) { written += len(key) + len(value) })
	}
	b.ReportMetric(float64(written)/float64(b.N)/1000, "B/grant")
	testbed.ReportPerItem(b, 1000, "grant")
}

// BenchmarkPackRenewals packs and loads the renewals of all leases, as for a snapshot.
func BenchmarkPackRenewals(b *testing.B) {
	testbed.Sizes(b, func(b *testing.B, l *testbed.Populated) {
		for range (len(l.Epochs) + 7999) / 8000 {
			l.Commit(&Renew{Beats: appendBeats(l, nil, min(8000, len(l.Epochs)))})
		}
		packed := l.Renewals()
		b.Run("way=pack", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				packed = l.Renewals()
			}
			b.ReportMetric(float64(len(packed))/float64(len(l.Epochs)), "B/lease")
			testbed.ReportPerItem(b, len(l.Epochs), "lease")
		})
		b.Run("way=load", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := l.LoadRenewals(packed); err != nil {
					b.Fatal(err)
				}
			}
			testbed.ReportPerItem(b, len(l.Epochs), "lease")
		})
	})
}

// BenchmarkLoad loads a whole state DB, as a node does when it starts or installs a
// snapshot.
func BenchmarkLoad(b *testing.B) {
	if testing.Short() {
		b.Skip("seconds to fill")
	}
	const n = 200_000
	r := NewReplica("n1")
	testbed.Populate(b, r, n, 10_000)
	type stored struct {
		kind       record.Kind
		key, value []byte
	}
	var records []stored
	bytes := 0
	r.Flush(func(kind record.Kind, key, value []byte) {
		records = append(records, stored{kind, key, value})
		bytes += len(key) + len(value)
	})
	b.ReportAllocs()
	for b.Loop() {
		again := NewReplica("n1")
		for _, rec := range records {
			if err := again.Load(rec.kind, rec.key, rec.value); err != nil {
				b.Fatal(err)
			}
		}
		if err := again.Loaded(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(bytes)/n, "B/lease")
	testbed.ReportPerItem(b, n, "lease")
}
