package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// crash restarts the follower from a copy of its open directory.
func (f *scriptedFollower) crash() {
	crashed := f.t.TempDir()
	must(f.t, os.CopyFS(crashed, os.DirFS(f.path)))
	f.path = crashed
	f.restart()
}

func TestOpenReplaysOnlyWhatIsKnownToBeCommitted(t *testing.T) {
	for name, c := range map[string]struct {
		note    func(*appliedNote) []byte
		applied uint64
		all     bool
	}{
		"crash":            {nil, 4, true},
		"reboot":           {func(a *appliedNote) []byte { return a.encode(logPosition{3, 2}, a.boot+1) }, 3, false},
		"reboot, no tail":  {func(a *appliedNote) []byte { return a.encode(logPosition{6, 2}, a.boot+1) }, 6, true},
		"another term":     {func(a *appliedNote) []byte { return a.encode(logPosition{5, 3}, a.boot) }, 0, false},
		"beyond the log":   {func(a *appliedNote) []byte { return a.encode(logPosition{7, 2}, a.boot) }, 0, false},
		"of another node":  {func(a *appliedNote) []byte { return new(appliedNote).encode(logPosition{5, 2}, a.boot) }, 0, false},
		"without checksum": {func(a *appliedNote) []byte { return a.encode(logPosition{5, 2}, a.boot)[:60] }, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, func(t *testing.T, f *scriptedFollower) {
				f.append(0, 4, grantEntries(1, 6, 2))
				if c.note != nil {
					must(t, os.WriteFile(filepath.Join(f.path, appliedName), c.note(&f.cfg.Dir.applied), 0o600))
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
