package wire

// RiskOfBootstrapsAlone says what is wrong with a node that has Node.BootstrapsAlone. It follows the node's name.
const RiskOfBootstrapsAlone = "would bootstrap a second cluster if it lost its disk"

// CureBootstrapsAlone says which flags make such a node safe.
func CureBootstrapsAlone(node string) string {
	return "restart " + node + " with --join naming the other nodes, and without --bootstrap-expect 1"
}

// UnsafeNodes returns the ids of the nodes whose settings could split the cluster, or keep it from
// growing. A node that has only edges beside it is safe, because no cluster outlasts its disk.
func (c *Cluster) UnsafeNodes() []string {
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
// settings; see Node.AdmitsNoVoter.
func (c *Cluster) WaitingNodes() (waiting []string, first string) {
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
