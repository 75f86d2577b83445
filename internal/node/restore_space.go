package node

import (
	"context"
	"fmt"

	"github.com/rollcall/rollcall/raftstore"
)

// checkRestoreSpace returns raftstore.ErrNoRoom if another voter has reported too little free space
// for a backup. That node would stop, because it cannot skip entries of the log.
func (n *Node) checkRestoreSpace(ctx context.Context, bytes uint64) error {
	if link := n.link.Load(); link != nil { // in a new cluster, the last response may lack nodes
		ctx, cancel := context.WithTimeout(ctx, askQuorumWithin)
		defer cancel()
		n.reportDiskOnce(ctx, link)
	}
	for d := range n.knownSpaces {
		if d.Server != n.serverID && d.MaxRestore < bytes {
			return fmt.Errorf("%w: the backup has %d bytes, and %s can restore at most %d: free some space there, or stop that node",
				raftstore.ErrNoRoom, bytes, nodeOf(d.Server), d.MaxRestore)
		}
	}
	return nil
}

// fullestSpace returns the known disk with the least space for a restore; nil if none is known.
func (n *Node) fullestSpace() (fullest *diskSpace) {
	for d := range n.knownSpaces {
		if fullest == nil || d.MaxRestore < fullest.MaxRestore {
			fullest = d
		}
	}
	return fullest
}
