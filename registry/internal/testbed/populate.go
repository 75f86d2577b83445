package testbed

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Populate grants n leases of typical size and returns their epochs in random
// order.
func Populate(b testing.TB, r *registry.Replica, n int, ttl uint32) []uint64 {
	epochs := make([]uint64, 0, n)
	const batch = 1000
	for i := 0; i < n; i += batch {
		e := registry.Entry{Wall: 1, Proposer: "n1"}
		for j := range min(batch, n-i) {
			e.Commands = append(e.Commands, TypicalGrant(i+j, ttl))
		}
		out := r.Apply(registry.Position{Index: r.Index() + 1, Term: 1}, &e, 0)
		for k := range out.Results {
			epochs = append(epochs, out.Results[k].Lease.Epoch)
		}
	}
	rand.New(rand.NewPCG(1, 1)).Shuffle(n, func(i, j int) { epochs[i], epochs[j] = epochs[j], epochs[i] })
	return epochs
}

// TypicalGrant is a lease with an id of 40 bytes, a service, an address, two tags
// and a meta pair.
func TypicalGrant(i int, ttl uint32) *registry.Grant {
	return &registry.Grant{NS: "default", ID: fmt.Sprintf("%08x-aaaa-bbbb-cccc-dddddddd-%012d", uint32(i)*2654435761, i)[:40], TTL: ttl, Spec: lease.Spec{
		Service: "web", Address: "10.0.0.5", Port: 8080, Tags: []string{"v2", "eu"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}},
	}}
}

// Sizes runs a benchmark on replicas with different numbers of leases. Each replica is
// filled once for all benchmarks that f runs. Short runs leave out those that take
// seconds to fill.
func Sizes(b *testing.B, f func(b *testing.B, l *Populated)) {
	for _, n := range []int{1_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("leases=%d", n), func(b *testing.B) {
			if testing.Short() && n > 1_000 {
				b.Skip("seconds to fill")
			}
			f(b, NewPopulated(b, n))
		})
	}
}

// Populated is a replica with leases of typical size whose grants were flushed.
type Populated struct {
	*registry.Replica
	Epochs []uint64 // in random order
	Seq    uint64   // of the next round over all of them
	At     int      // in epochs
}

func NewPopulated(b testing.TB, n int) *Populated {
	b.Helper()
	l := &Populated{Replica: registry.NewReplica("n1"), Seq: 1}
	l.Epochs = Populate(b, l.Replica, n, 10_000)
	l.FlushAll()
	return l
}

func (l *Populated) FlushAll() { l.Flush(func(record.Kind, []byte, []byte) {}) }

// Commit applies commands as the next entry.
func (l *Populated) Commit(commands ...registry.Command) registry.Outcome {
	return l.Apply(registry.Position{Index: l.Index() + 1, Term: 1}, &registry.Entry{Wall: 1, Proposer: "n1", Commands: commands}, 0)
}

// ReportPerItem reports the time of an operation divided by n.
func ReportPerItem(b *testing.B, n int, name string) {
	b.Helper()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/"+name)
}

func Heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
