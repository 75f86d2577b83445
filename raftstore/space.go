package raftstore

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/lib/steady"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
)

const (
	// stateCopies is how often the state may be on the disk at once: state.db, the snapshot, and
	// two of the next snapshot, a backup and a compaction. A snapshot that is being installed
	// counts as two.
	stateCopies = 4
	// logCopies is the size of raft.db in multiples of the snapshot threshold: the entries that
	// stay after a snapshot, those up to the next one, and those that arrive while it is taken.
	logCopies = 3
	// maxHeadroom bounds the space that mail leaves free for leases.
	maxHeadroom = 256 << 20
	// maxMargin bounds the space that stays free beyond what the node needs for its files.
	maxMargin          = 64 << 20
	minSlack, maxSlack = 1 << 20, 16 << 20 // see diskSize.slack
	// steadyAllowances is the least StateSpace.SteadyCapacity, in multiples of StateSpace.Allowance. Tombstones
	// get an eighth of that capacity, which leaves a quarter of the allowance for pending mail.
	steadyAllowances = 6
)

// diskSize is the size of a disk in bytes; 0 if it is unknown. Its methods are the limits that
// depend on it.
type diskSize uint64

// slack is the amount of space that is too small to matter.
func (d diskSize) slack() uint64 {
	if d == 0 {
		return maxSlack
	}
	return min(maxSlack, max(minSlack, uint64(d)/64))
}

// margin is the space that stays free for the writes between two measurements. usable is the part of the
// disk that other files leave.
func (d diskSize) margin(usable uint64) uint64 { return max(d.slack(), min(usable/20, maxMargin)) }

// headroom is the part of the usable space that mail leaves free for leases.
func headroom(usable uint64) uint64 { return min(usable/16, maxHeadroom) }

// maxSnapshotThreshold bounds the log between two snapshots, so that it fits into d, which is the
// part of a disk that other files leave.
func (d diskSize) maxSnapshotThreshold() uint64 {
	if d == 0 {
		return math.MaxUint64
	}
	return max(uint64(d)/16, minSlack)
}

// StateSpace compares the state of a node with its disk. All sizes are in bytes.
type StateSpace struct {
	Size, Free uint64 // of the disk
	OtherFiles uint64 // what is neither free nor this node's

	// Used is the size of state.db without its free pages, and with the changes that wait for it.
	Used uint64
	// Written is Used without those changes.
	Written uint64
	// Limit is the size up to which the disk has space for the state, its log, its snapshot and one more
	// copy, which is a compaction or the next snapshot. It is never 0.
	Limit uint64
	// Capacity is the size up to which the disk also has space for a backup, and for more leases.
	Capacity uint64
	// HistoryCapacity is Capacity without its dips: while a backlog has enlarged the node's files, or another
	// program has filled the disk for a short time. It is never 0.
	HistoryCapacity uint64
	// SteadyCapacity is the same for tombstones, whose loss would repeat messages. See steadyAllowances.
	SteadyCapacity uint64
	// Allowance is how much mail is too little to matter on this disk, whatever the capacity. It is
	// 0 while the log cannot be cut, because then every message takes space, even after its ack.
	Allowance uint64
	// MaxRestore is the size of the largest backup that the free space lets this node restore.
	MaxRestore uint64
}

// StateSpace returns the present size of the state, and the capacity as of the last measurement,
// which is at most 5 s old. ok is false if the free space is unknown.
func (s *Store) StateSpace() (space StateSpace, ok bool) {
	if last := s.space.last.Load(); last != nil {
		space = *last
	}
	space.Written = s.stateDB.Usage().Live
	space.Used = space.Written + s.stateDB.UnwrittenBytes()
	if !s.space.logOvergrown.Load() {
		space.Allowance = diskSize(space.Size).slack()
	}
	return space, space.Size != 0
}

// measuredSpace is the last measurement of the disk.
type measuredSpace struct {
	last         atomic.Pointer[StateSpace] // without Used, Written and Allowance; nil before the first one
	snapshot     atomic.Uint64              // size of the snapshot
	logOvergrown atomic.Bool                // the log is far larger than snapshots would leave it
	steady       steady.Capacity
}

func (m *measuredSpace) diskSize() diskSize {
	if last := m.last.Load(); last != nil {
		return diskSize(last.Size)
	}
	return 0
}

// usable returns the part of the disk that other files leave; 0 if it is unknown.
func (m *measuredSpace) usable() diskSize {
	if last := m.last.Load(); last != nil && last.Size != 0 {
		return diskSize(max(1, last.Size-last.OtherFiles))
	}
	return 0
}

// measureSpace measures the disk and the files, and computes the capacity. The node's own files
// count as available, so the capacity does not change while a copy is written.
func (s *Store) measureSpace() {
	log, copies := s.measureFiles()
	free, size, err := s.cfg.FreeSpace()
	if err != nil {
		return
	}
	disk := diskSize(size)
	stateSize := s.stateDB.Usage().Size
	usable := free + stateSize + log + copies

	// The copies of the state need no reserve here: Limit bounds the part that cannot give way.
	margin := disk.margin(usable)
	s.updateDiskSpace(free, margin+s.logSpace(usable, log)-log, margin)

	whenEmpty := s.capacityOf(disk, size, 0, 0)
	s.space.steady.Note(time.Now(), s.capacityOf(disk, usable, 0, 0), whenEmpty)
	lasting := s.space.steady.Load()

	// A state.db that is too large for the disk can be compacted only once its records fit the free space.
	forHistory := lasting
	if stateSize > lasting/2*3 {
		forHistory = min(lasting, (free+subOrZero(copies, s.space.snapshot.Load()))/2)
	}

	// Three copies would leave no space for the free pages of state.db, nor for the grants between two reports.
	forLeases := subOrZero(usable, margin+s.logSpace(usable, 0))
	s.space.last.Store(&StateSpace{
		Size:            size,
		Free:            free,
		OtherFiles:      subOrZero(size, usable),
		Limit:           max(1, forLeases/stateCopies/4*5),
		Capacity:        s.capacityOf(disk, usable, log, stateSize),
		HistoryCapacity: max(forHistory, disk.slack()),
		SteadyCapacity:  max(lasting, min(whenEmpty, steadyAllowances*disk.slack()), disk.slack()),
		MaxRestore:      free / roomFactor,
	})
}

// logSpace returns how large raft.db gets, if it has that size and the node may use so much of its disk.
func (s *Store) logSpace(usable, log uint64) uint64 {
	return max(log, logCopies*s.thresholdFor(s.stateDB.Usage().Live, diskSize(max(1, usable))))
}

// capacityOf returns the capacity of a disk. usable is its free space plus this node's files, and
// log and stateSize are the sizes of raft.db and state.db.
func (s *Store) capacityOf(disk diskSize, usable, log, stateSize uint64) uint64 {
	available := subOrZero(usable, disk.margin(usable)+headroom(usable))
	available = subOrZero(available, max(log, logCopies*s.thresholdFor(available/stateCopies, diskSize(max(1, usable)))))
	// The free pages of state.db take new records, but no copies.
	return min(available/stateCopies, subOrZero(available, stateSize)/(stateCopies-1))
}

func subOrZero(a, b uint64) uint64 { return a - min(a, b) }

// measureFiles updates what is known of the log and the snapshot. It returns the size of raft.db,
// and the size of all other copies of the state.
func (s *Store) measureFiles() (log, copies uint64) {
	snapshot, copies := sizeOfCopies(s.cfg.Dir.Path())
	s.space.snapshot.Store(snapshot)
	u := s.log.Usage()
	s.space.logOvergrown.Store(u.Live > logCopies*max(s.snapshotThreshold(), s.space.diskSize().slack()))
	return u.Size, copies
}

// sizeOfCopies returns the size of the snapshot in a data directory, and the size of all snapshots
// and spools together, finished or not. Files that cannot be measured count as another program's.
func sizeOfCopies(dir string) (snapshot, all uint64) {
	snapshot, all = snapshots.Sizes(dir)

	files := os.DirFS(dir)
	spools, _ := fs.Glob(files, durable.SpoolPattern) // fails only for a malformed pattern
	for _, name := range spools {
		if info, err := fs.Stat(files, name); err == nil {
			all += uint64(info.Size())
		}
	}
	return snapshot, all
}

// checkFits returns ErrNoRoom if a copy of that size would fill the disk, so that writes to the
// log would fail. Unlike checkRoom it lets the disk become nearly full, because snapshots and
// compactions free space.
func (s *Store) checkFits(bytes uint64) error {
	free, size, err := s.cfg.FreeSpace()
	if need := bytes + min(bytes, diskSize(size).slack()); err == nil && free < need {
		return fmt.Errorf("%w: %d bytes are needed and %d are free", ErrNoRoom, need, free)
	}
	return nil
}
