package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// crash restarts the follower from a copy of its open directory.
func (f *scriptedFollower) crash() {
	crashed := f.t.TempDir()
	must(f.t, os.CopyFS(crashed, os.DirFS(f.path)))
	f.path = crashed
	f.restart()
}

// appliedNote is the content of the file "applied", and a way to damage it.
type appliedNote struct {
	index, term uint64
	boot        uint32
	incarnation string
	cutOff      bool
}

// editNote rewrites the file "applied" in a data directory.
func editNote(t *testing.T, dir string, edit func(*appliedNote)) {
	t.Helper()
	path := filepath.Join(dir, "applied")
	text, err := os.ReadFile(path)
	must(t, err)
	var n appliedNote
	_, err = fmt.Sscanf(string(text), "%x %x %x %s", &n.index, &n.term, &n.boot, &n.incarnation)
	must(t, err)

	edit(&n)
	text = fmt.Appendf(nil, "%016x %016x %08x %s", n.index, n.term, n.boot, n.incarnation)
	text = fmt.Appendf(text, " %08x\n", crc32.Checksum(text, format.Castagnoli))
	if n.cutOff {
		text = text[:60]
	}
	must(t, os.WriteFile(path, text, 0o600))
}

func TestOpenReplaysOnlyWhatIsKnownToBeCommitted(t *testing.T) {
	for name, c := range map[string]struct {
		note    func(*appliedNote) // edits a note of entry 4 in term 2
		applied uint64
		all     bool
	}{
		"crash":            {nil, 4, true},
		"reboot":           {func(n *appliedNote) { n.index, n.boot = 3, n.boot+1 }, 3, false},
		"reboot, no tail":  {func(n *appliedNote) { n.index, n.boot = 6, n.boot+1 }, 6, true},
		"another term":     {func(n *appliedNote) { n.index, n.term = 5, 3 }, 0, false},
		"beyond the log":   {func(n *appliedNote) { n.index = 7 }, 0, false},
		"of another node":  {func(n *appliedNote) { n.index, n.incarnation = 5, "" }, 0, false},
		"without checksum": {func(n *appliedNote) { n.index, n.cutOff = 5, true }, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, func(t *testing.T, f *scriptedFollower) {
				f.append(0, 4, grantEntries(1, 6, 2))
				if c.note != nil {
					editNote(t, f.path, c.note)
				}
				for range 2 { // Raft's repetition of the first entries must not lower the note
					if f.crash(); max(f.stateIndex(), 1) != max(c.applied, 1) || f.ReplayedAll() != c.all {
						t.Fatalf("at %d, replayed all: %v", f.stateIndex(), f.ReplayedAll())
					}
					f.append(0, 1, grantEntries(1, 1, 2))
				}
				if c.applied > 1 {
					if _, err := f.machine.Snapshot(); !errors.Is(err, errReplaying) {
						t.Errorf("a snapshot ahead of Raft: %v", err)
					}
				}
				if f.append(2, 7, grantEntries(7, 7, 2)); f.Applied() != 7 || f.machine.replica.Leases().Len() != 7 {
					t.Errorf("%d leases at %d", f.machine.replica.Leases().Len(), f.Applied())
				}
			})
		})
	}
}
