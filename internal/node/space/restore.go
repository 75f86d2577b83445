package space

import (
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// CheckRestore returns raftstore.ErrNoRoom if another voter has reported too little free space
// for a backup. That node would stop, because it cannot skip entries of the log.
func (t *Tracker) CheckRestore(bytes uint64) error {
	for _, d := range t.runningDisks(t.readState(nil)) {
		if d.Server != t.cfg.ServerID && d.MaxRestore < bytes {
			return fmt.Errorf("%w: the backup has %d bytes, and %s can restore at most %d: free some space there, or stop that node",
				raftstore.ErrNoRoom, bytes, peer.NodeOf(d.Server), d.MaxRestore)
		}
	}
	return nil
}

// fullestDisk returns the known disk with the least space for a restore; nil if none is known.
func (t *Tracker) fullestDisk(s *state) (fullest *nodeSpace) {
	for _, d := range t.runningDisks(s) {
		if fullest == nil || d.MaxRestore < fullest.MaxRestore {
			fullest = d
		}
	}
	return fullest
}

// runningDisks returns the voters whose free space is known and up to date.
func (t *Tracker) runningDisks(s *state) []*nodeSpace {
	return slices.DeleteFunc(t.voterSpaces(s), func(n *nodeSpace) bool { return n.NoDisk || n.silent })
}
