package node

import (
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/raftstore"
)

// FenceRemedy tells the operator what to do with a fenced node.
const FenceRemedy = membership.FenceRemedy

// FencedBy describes the peer that has fenced the node with this data directory, or returns "".
// See membership.Fence.
func FencedBy(dataDir string) (string, error) {
	origin, err := raftstore.ReadOrigin(dataDir)
	if err != nil || origin.ClusterID == "" { // without a cluster of its own the node can still join
		return "", err
	}
	return origin.FencedBy, nil
}

// bootstrapIntent returns what the settings say about running alone. It needs them before
// withDefaults, which hides whether BootstrapExpect was set.
func bootstrapIntent(c Config) membership.Intent {
	expect := c.BootstrapExpect
	c.withDefaults()
	switch {
	case c.joinsOthers() || expect > 1:
		return membership.WithOthers
	case expect == 1:
		return membership.ExplicitlyAlone
	}
	return membership.ImplicitlyAlone
}

// openFence runs before the node contacts others, so that a fenced node in a restart loop does
// not disturb them.
func (n *Node) openFence() (err error) {
	n.fence, err = membership.OpenFence(n.dir, n.intent)
	return err
}
