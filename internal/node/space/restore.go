package space

import (
	"fmt"

	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// CheckRestore returns raftstore.ErrNoRoom if another voter has reported too little free space
// for a backup. That node would stop, because it cannot skip entries of the log.
func (t *Tracker) CheckRestore(bytes uint64) error {
	for d := range t.knownSpaces {
		if d.Server != t.cfg.ServerID && d.MaxRestore < bytes {
			return fmt.Errorf("%w: the backup has %d bytes, and %s can restore at most %d: free some space there, or stop that node",
				raftstore.ErrNoRoom, bytes, peer.NodeOf(d.Server), d.MaxRestore)
		}
	}
	return nil
}

// fullestSpace returns the known disk with the least space for a restore; nil if none is known.
func (t *Tracker) fullestSpace() (fullest *diskSpace) {
	for d := range t.knownSpaces {
		if fullest == nil || d.MaxRestore < fullest.MaxRestore {
			fullest = d
		}
	}
	return fullest
}
