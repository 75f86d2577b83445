package node

import (
	"fmt"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/collector"
)

const frozenDetail = "the disk of the only voter does not respond, so nothing was changed: " +
	"try again later; no lease expires meanwhile, and reads work unless they are linearizable"

var errFrozen = fmt.Errorf("%w: %s", collector.ErrNotSent, frozenDetail)

// WaitsForDisk reports whether this node is the sole voter and its disk hangs. A restart would not help.
func (n *Node) WaitsForDisk() bool { return n.store.WaitsForDisk() }

// refuseWhileFrozen is the collector's Refusal.
func (n *Node) refuseWhileFrozen() error {
	if n.WaitsForDisk() {
		return errFrozen
	}
	return nil
}

// frozenProblem is errFrozen for the API. Its code is that of a lost quorum, which clients outlast.
func frozenProblem() error {
	return apiError{wire.NewProblem(wire.CodeNoLeader, frozenDetail), api.ErrNoLeader}
}
