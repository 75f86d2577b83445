package consul

import (
	"context"
	"net"
	"strconv"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// apiVersion is the version of Consul that the agent reports. Clients choose features by it.
const apiVersion = "1.16.0"

// memberStatus has Consul's number for each state of gossip.
var memberStatus = map[string]int{"alive": 1, "suspect": 1, "left": 3, "dead": 4}

func showAgent(_ *request, v *view) (result, error) {
	n := v.shared
	return result{value: map[string]any{
		"Config": map[string]any{
			"Datacenter": n.Datacenter, "PrimaryDatacenter": n.Datacenter, "NodeName": n.Node, "NodeID": n.ID,
			"Server": true, "Version": apiVersion,
		},
		"Member": member{Name: n.Node, Addr: n.Address, Tags: map[string]string{"dc": n.Datacenter}, Status: memberStatus["alive"]},
		"Meta":   n.Meta,
	}}, nil
}

// serveCluster answers with what show makes of the cluster.
func (s *Server) serveCluster(r *request, permission string, show func(wire.Cluster) any) error {
	if err := s.authorize(r, permission, anyID); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), writeWithin)
	defer cancel()
	cluster, err := s.node.Cluster(ctx)
	if err != nil {
		return err
	}
	index, _ := s.mirror.watchTopic(topicNothing)
	r.setReadHeaders(index, s.cluster.Status(), "stale")
	return r.writeJSON(show(cluster))
}

// getLeader names no leader until this node can answer queries, since clients wait for one
// before they begin.
func (s *Server) getLeader(r *request) error {
	return s.serveCluster(r, api.PermissionFind, func(c wire.Cluster) any {
		for _, n := range c.Nodes {
			if n.ID == c.Leader && s.cluster.Status().CheckDiscovery(true) == nil {
				return n.RaftAddr
			}
		}
		return ""
	})
}

func (s *Server) getPeers(r *request) error {
	return s.serveCluster(r, api.PermissionFind, func(c wire.Cluster) any {
		peers := []string{}
		for _, n := range c.Nodes {
			if n.Role == "leader" || n.Role == "voter" {
				peers = append(peers, n.RaftAddr)
			}
		}
		return peers
	})
}

func (s *Server) getMembers(r *request) error {
	return s.serveCluster(r, api.PermissionReadCluster, func(c wire.Cluster) any {
		members := []member{}
		for _, n := range c.Nodes {
			host, portText, _ := net.SplitHostPort(n.GossipAddr) // a node without gossip has neither
			port, _ := strconv.ParseUint(portText, 10, 16)
			tags := map[string]string{"dc": s.cfg.Datacenter, "role": "consul"}
			members = append(members, member{Name: n.ID, Addr: host, Port: uint16(port), Tags: tags, Status: memberStatus[n.Gossip]})
		}
		return members
	})
}
