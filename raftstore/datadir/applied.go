package datadir

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

const appliedName = "applied"

// Position is the index and the term of an entry.
type Position struct{ Index, Term uint64 }

// AppliedNote is the file with the position of the last applied entry. It is never synced, so it
// may be outdated after the machine has restarted. Even then it names a committed entry.
type AppliedNote struct {
	file        *os.File // nil if it cannot be opened, as on a full disk; its methods then fail
	incarnation string
	boot        uint32 // identifies this boot of the machine; 0 except on Linux
}

// OpenApplied opens the note, which Close closes. Call it once. The position is zero if the file is
// missing or damaged. If sameBoot is true, it is the last position that was written.
func (d *Dir) OpenApplied() (note *AppliedNote, at Position, sameBoot bool) {
	path := filepath.Join(d.path, appliedName)
	bootID, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")

	note = &d.applied
	note.incarnation = d.Identity().Incarnation
	note.boot = crc32.ChecksumIEEE(bootID)
	note.file, _ = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)

	b, _ := os.ReadFile(path)
	var boot uint32
	_, err := fmt.Sscanf(string(b), "%x %x %x", &at.Index, &at.Term, &boot)
	if err != nil || string(b) != string(note.encode(at, boot)) {
		_ = note.file.Truncate(0)
		return note, Position{}, false
	}
	return note, at, boot == note.boot && len(bootID) > 0 && note.file != nil
}

// Write replaces the position. If that fails it empties the file, so that the next start does not
// rely on it.
func (a *AppliedNote) Write(at Position) {
	if _, err := a.file.WriteAt(a.encode(at, a.boot), 0); err != nil {
		_ = a.file.Truncate(0)
	}
}

func (a *AppliedNote) encode(at Position, boot uint32) []byte {
	text := fmt.Appendf(nil, "%016x %016x %08x %s", at.Index, at.Term, boot, a.incarnation)
	return fmt.Appendf(text, " %08x\n", crc32.Checksum(text, format.Castagnoli))
}
