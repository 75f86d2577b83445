package raftlog

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
)

// BenchmarkStoreLogs stores so many entries at a time, as leaders and followers do.
// Each call waits for the disk. The log is cut as after snapshots.
func BenchmarkStoreLogs(b *testing.B) {
	for _, entries := range []int{1, 64} {
		for _, size := range []int{16, 1 << 10, 16 << 10, 128 << 10} {
			if testing.Short() && entries*size > 1<<20 {
				continue
			}
			b.Run(fmt.Sprintf("entries=%d/bytes=%d", entries, size), func(b *testing.B) {
				b.SetBytes(int64(entries * size))
				storeLogs(b, entries, size)
			})
		}
	}
}

// keptBytes is how much of the log a benchmark keeps: as much as a node does.
const keptBytes = 64 << 20

func storeLogs(b *testing.B, entries, size int) {
	s := openLog(b, b.TempDir())
	logs := make([]*raft.Log, entries)
	for i := range logs {
		logs[i] = &raft.Log{Term: 1, Type: raft.LogCommand, Data: bytes.Repeat([]byte{'x'}, size)}
	}
	next, kept := uint64(1), uint64(keptBytes/size)
	b.ReportAllocs()
	for b.Loop() {
		for i := range logs {
			logs[i].Index = next + uint64(i)
		}
		must(b, s.StoreLogs(logs))
		next += uint64(entries)
		if first, last := s.Bounds(); last-first > kept {
			must(b, s.DeleteRange(first, last-kept/2))
		}
	}
}

// BenchmarkGetLog reads entries as a leader does that sends them: from the window in
// memory, and from the disk.
func BenchmarkGetLog(b *testing.B) {
	const entries = 4000
	s := openLog(b, b.TempDir())
	logs := make([]*raft.Log, entries)
	for i := range logs {
		logs[i] = &raft.Log{Index: uint64(i) + 1, Term: 1, Data: make([]byte, 1000)}
	}
	for i := 0; i < entries; i += 100 {
		must(b, s.StoreLogs(logs[i:i+100]))
	}
	for name, first := range map[string]uint64{"from=disk": 1, "from=memory": entries - 10} {
		b.Run(name, func(b *testing.B) {
			var l raft.Log
			b.ReportAllocs()
			for i := uint64(0); b.Loop(); i++ {
				must(b, s.GetLog(first+i%10, &l))
			}
		})
	}
}
