package consul

import (
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

// The version of Consul that the agent reports. Clients choose features by it.
const (
	apiVersion  = "1.16.0"
	apiRevision = "rollcall"
)

const raftKeptFor = time.Second

// memberStatus has Consul's number for each state of gossip.
var memberStatus = map[string]int{"alive": 1, "suspect": 1, "left": 3, "dead": 4}

// raftView has Raft addresses.
type raftView struct {
	leader string
	peers  []string
}

// raftCache keeps the answers under /v1/status. They need no token, so anybody could otherwise keep
// the leader busy.
type raftCache struct {
	mu     sync.Mutex // protects all below; held while the cluster is asked
	until  time.Time
	leader string // of the api.Status for which it was asked
	view   raftView
	err    error
}

// viewRaft returns the Raft addresses as they were at most raftKeptFor ago.
func (s *Server) viewRaft(ctx context.Context) (raftView, error) {
	c := &s.raft
	c.mu.Lock()
	defer c.mu.Unlock()
	if leader := s.cluster.Status().Leader; leader != c.leader || !time.Now().Before(c.until) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeWithin) // others wait for it, too
		defer cancel()
		c.view, c.err = s.askRaft(ctx)
		c.leader, c.until = leader, time.Now().Add(raftKeptFor)
	}
	return c.view, c.err
}

func (s *Server) askRaft(ctx context.Context) (v raftView, err error) {
	c, err := s.node.Cluster(ctx)
	for _, n := range c.Nodes {
		if n.ID == c.Leader {
			v.leader = n.RaftAddr
		}
		if n.Role == "leader" || n.Role == "voter" {
			v.peers = append(v.peers, n.RaftAddr)
		}
	}
	return v, err
}

// getLeader names no leader until this node can answer queries, since clients wait for one
// before they begin.
func (s *Server) getLeader(r *request) error {
	v, err := s.viewRaft(r.Context())
	if err != nil {
		return err
	}
	if s.cluster.Status().CheckDiscovery(true) != nil {
		v.leader = ""
	}
	return s.writeStatus(r, v.leader)
}

func (s *Server) getPeers(r *request) error {
	v, err := s.viewRaft(r.Context())
	if err != nil {
		return err
	}
	return s.writeStatus(r, listOrEmpty(v.peers))
}

// getDatacenters needs no token either, as in Consul. It blocks for a caller who may read.
func (s *Server) getDatacenters(r *request) error {
	names := []string{s.cfg.Datacenter}
	if r.params.Has("index") && s.authorize(r, api.PermissionFind, anyID) == nil {
		return s.serveQuery(r, queryRoute{topic: topicNothing, render: func(*request, *view) (result, error) { return result{value: names}, nil }})
	}
	return s.writeStatus(r, names)
}

// writeStatus answers anybody. The Consul port adds the headers of a query, with an index that
// no service moves.
func (s *Server) writeStatus(r *request, value any) error {
	if !s.cfg.NoPort {
		r.setReadHeaders(s.mirror.watchTopic(topicNothing).index, s.cluster.Status(), "stale", false)
	}
	return s.writeJSON(r, value)
}

func memberOf(n catalog.Node, isServer bool) member {
	tags := map[string]string{"dc": n.Datacenter, "id": n.ID, "role": "node", "segment": "", "build": apiVersion + ":" + apiRevision}
	if isServer {
		tags["role"] = "consul"
	}
	return member{Name: n.Node, Addr: n.Address, Tags: tags, Status: memberStatus["alive"]}
}

// getMembers lists the agents, and on a server also the servers.
func (f *frontend) getMembers(r *request) error {
	if err := f.authorize(r, api.PermissionReadCluster, anyID); err != nil {
		return err
	}
	members, err := f.backend.listFirstMembers(r.Context())
	if err != nil {
		return err
	}
	v := f.mirror.viewTopic(r, queryRoute{topic: topicNodes})
	for _, host := range v.hosts {
		if n := host.node; n != nil && n.byAgent && n.shown.Node != f.self && !r.params.Has("wan") {
			agent := memberOf(n.shown, false)
			if n.dead {
				agent.Status = memberStatus["dead"]
			}
			members = append(members, agent)
		}
	}
	r.setReadHeaders(v.index, f.cluster.Status(), "stale", false)
	return f.writeJSON(r, listOrEmpty(members))
}
