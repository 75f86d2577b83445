package raftstore

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// state.db is older than the replica, and Raft applies the log only when a leader says what is
// committed. So the store notes each batch before readers see it, and Open replays the log up to there.

const appliedName = "applied"

// logPosition is the index and the term of an entry.
type logPosition struct{ index, term uint64 }

// appliedNote is the file with the position of the last applied entry. It is never synced, so it
// may be outdated after the machine has restarted. Even then it names a committed entry.
type appliedNote struct {
	file        *os.File // nil if it cannot be opened, as on a full disk; its methods then fail
	incarnation string
	boot        uint32 // identifies this boot of the machine; 0 except on Linux
	// doubtful is the end of the log at the start, if an earlier process may have applied more than
	// the file says; else 0. The file stays as it is until the replica is there.
	doubtful uint64
}

func (a *appliedNote) encode(at logPosition, boot uint32) []byte {
	text := fmt.Appendf(nil, "%016x %016x %08x %s", at.index, at.term, boot, a.incarnation)
	return fmt.Appendf(text, " %08x\n", crc32.Checksum(text, format.Castagnoli))
}

// open returns the noted position, which is zero if the file is missing or damaged.
func (a *appliedNote) open(d *Dir) (at logPosition, sameBoot bool) {
	path := filepath.Join(d.path, appliedName)
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	a.incarnation, a.boot = d.Identity().Incarnation, crc32.ChecksumIEEE(id)
	a.file, _ = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	b, _ := os.ReadFile(path)
	var boot uint32
	if _, err := fmt.Sscanf(string(b), "%x %x %x", &at.index, &at.term, &boot); err != nil || string(b) != string(a.encode(at, boot)) {
		_ = a.file.Truncate(0)
		return logPosition{}, false
	}
	return at, boot == a.boot && len(id) > 0 && a.file != nil
}

func (a *appliedNote) write(at logPosition) {
	if at.index < a.doubtful {
		return
	}
	if _, err := a.file.WriteAt(a.encode(at, a.boot), 0); err != nil {
		_ = a.file.Truncate(0) // the next start must not rely on it
	}
}

// replay applies the entries that this node is known to have applied before. Raft does not run yet.
func (s *Store) replay() {
	m, note := s.machine, &s.cfg.Dir.applied
	at, exact := note.open(s.cfg.Dir)
	var l raft.Log
	if stored := s.stateIndex(); at.index < stored || s.log.GetLog(at.index, &l) != nil || l.Term != at.term {
		at.index, exact = stored, false
	}
	for i := m.applied.Load() + 1; i <= at.index && s.log.GetLog(i, &l) == nil; i++ {
		if l.Type == raft.LogCommand || l.Type == raft.LogConfiguration {
			m.Apply(&l)
			m.replayed = i
			m.replica.Tick(m.monotonicNow()) // or a long replay would count as a stall
		}
	}
	if _, last := s.log.Bounds(); !exact && s.log.SkipInternalEntries(m.applied.Load(), last) < last {
		note.doubtful = last
	}
	m.onCommitted = func(at logPosition) {
		s.progress.NoteCommitted(at.index, at.term)
		s.disk.Time("note "+appliedName, func() { note.write(at) })
	}
}

// ReplayedAll reports whether Open has applied every entry that this node had applied before. After
// a power failure that is unknown, and the replica may be older until it catches up with a leader.
func (s *Store) ReplayedAll() bool { return s.cfg.Dir.applied.doubtful == 0 }
