package advice

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// BootstrapRisk says what is wrong with a node that has wire.Node.BootstrapsAlone. It follows the node's name.
const BootstrapRisk = "would bootstrap a second cluster if it lost its disk"

// BootstrapCure says which flags make such a node safe.
func BootstrapCure(node string) string {
	return "restart " + node + " with --join naming the other nodes, and without --bootstrap-expect 1"
}

// UnsafeNodes returns the ids of the nodes whose settings could split the cluster, or keep it from
// growing. A node that has only edges beside it is safe, because no cluster outlasts its disk.
func UnsafeNodes(c *wire.Cluster) []string {
	var unsafe []string
	couldVote := 0
	for _, n := range c.Nodes {
		mayBeEdge := n.Role == "joining" && n.Gossip != "alive" // only gossip tells an edge from a spare
		if n.Role != "edge" && !mayBeEdge {
			couldVote++
		}
		if n.BootstrapsAlone {
			unsafe = append(unsafe, n.ID)
		}
	}

	if couldVote < 2 {
		return nil
	}
	return unsafe
}

// WaitingNodes returns the ids of the running nodes that get no vote until the node first has safe
// settings; see wire.Node.AdmitsNoVoter.
func WaitingNodes(c *wire.Cluster) (waiting []string, first string) {
	for _, n := range c.Nodes {
		switch {
		case n.AdmitsNoVoter:
			first = n.ID
		case n.Role == "joining" && n.Gossip == "alive":
			waiting = append(waiting, n.ID)
		}
	}

	if first == "" || len(waiting) == 0 {
		return nil, ""
	}
	return waiting, first
}

// UnsafeNode says what follows from the settings of one of the UnsafeNodes.
func UnsafeNode(c *wire.Cluster, id string) string {
	problem := id + " " + BootstrapRisk
	if waiting, first := WaitingNodes(c); first == id {
		return problem + ", so these nodes wait to be admitted: " + strings.Join(waiting, ", ")
	}
	return problem + ", and a lock could then have two holders"
}
