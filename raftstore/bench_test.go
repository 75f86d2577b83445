package raftstore

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/registry"
)

// BenchmarkApply applies an entry with so many renewals of 10,000 leases, from its
// encoded form to its outcome.
func BenchmarkApply(b *testing.B) {
	const leases = 10_000
	m := newMachine(b)
	epochs := make([]uint64, leases)
	index := uint64(0)
	for i := range epochs {
		index++
		epochs[i] = m.apply(b, index, grant(fmt.Sprint("lease-", i))).Results[0].Lease.Epoch
	}
	seq, at := uint64(1), 0
	for _, batch := range []int{16, 1000, 8000} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r := new(registry.Renew)
				for range batch {
					r.Beats = r.Beats.Append(epochs[at], seq)
					if at++; at == leases {
						at, seq = 0, seq+1
					}
				}
				index++
				m.apply(b, index, r)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(batch), "ns/beat")
		})
	}
}

// BenchmarkPropose proposes an entry in a cluster of one and waits for its outcome. It
// includes the log, the disk and the state machine.
func BenchmarkPropose(b *testing.B) {
	for _, batch := range []int{1, 1000, 8000} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			s := openSingle(b, b.TempDir())
			epoch := propose(b, s, grant("web-1")).Results[0].Lease.Epoch
			r := new(registry.Renew)
			for range batch {
				r.Beats = r.Beats.Append(epoch, 1)
			}
			b.ReportAllocs()
			for b.Loop() {
				propose(b, s, r)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(batch), "ns/beat")
		})
	}
}
