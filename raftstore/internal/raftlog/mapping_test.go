package raftlog

import (
	"io"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// TestReadPagesAreLetGo: pages that were read no longer count as memory of this process
// after unmap, and can still be read.
func TestReadPagesAreLetGo(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("pages are let go on Linux only")
	}
	dir := t.TempDir()
	s := openLog(t, dir)
	const entries, pieces = 50, 16
	for i := range uint64(entries) {
		must(t, s.StoreLog(storetest.Large(i+1, pieces)))
	}
	read := func() {
		s.cache = window{}
		for i := range uint64(entries) {
			must(t, s.GetLog(i+1, new(raft.Log)))
		}
	}
	read()
	before := storetest.Mapped(t, FileName, "Rss:")
	must(t, s.Unmap())
	after := storetest.Mapped(t, FileName, "Rss:")
	if before < entries*pieces*format.LogPiece/1000/2 || after > before/10 {
		t.Errorf("%d kB were mapped after reading, %d after letting go", before, after)
	}
	read()
}

func TestACopyDoesNotMapTheWholeFile(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("pages are released on Linux only")
	}
	s := openLog(t, t.TempDir())
	for i := range uint64(4 * boltfile.MinUnmapStep / (16 * format.LogPiece)) {
		must(t, s.StoreLog(storetest.Large(i+1, 16)))
	}
	must(t, s.Unmap())
	must(t, s.view(func(tx *bolt.Tx) error {
		c, err := boltfile.Pack(tx, t.Context().Err)
		must(t, err)
		_, err = c.WriteTo(io.Discard)
		if kb := storetest.Mapped(t, FileName, "Rss:"); c.Size() < 3*boltfile.MinUnmapStep || kb > 2*boltfile.MinUnmapStep>>10 {
			t.Errorf("%d kB are mapped after a copy of %d bytes", kb, c.Size())
		}
		return err
	}))
}
