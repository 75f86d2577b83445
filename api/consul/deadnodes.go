package consul

import (
	"net/http"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// The records of a node with KeepDead are children of a hidden lease, its anchor, instead of the
// agent's lease. The anchor has the longer TTL, and every request with the node's record renews it.
// So the state machine removes a dead node, too.

func (u *update) anchorOf(node string) core.Identity {
	return u.hidden(catalog.TimerPrefix + "anchor/" + node)
}

// anchoring is the anchor of a node as it is, and as it shall be.
type anchoring struct {
	core.Identity
	lease *lease.Lease // nil if there is none
	ttl   uint32       // in milliseconds; 0 if there shall be none
}

func (n *nodeUpdate) readAnchoring(fence *update) anchoring {
	a := anchoring{Identity: fence.anchorOf(n.name)}
	a.lease = fence.readLease(a.Identity)
	switch node, named := n.records[catalog.NodeKey(n.name)]; {
	case !named && a.lease != nil:
		a.ttl = a.lease.TTL
	case node == nil:
	case node.KeepDead > 0:
		a.ttl = uint32(node.KeepDead/time.Millisecond) + fence.readLease(core.Identity{NS: n.cfg.Namespace, ID: n.machine.ID}).TTL
	}
	return a
}

func (a anchoring) isMissing() bool { return a.lease == nil && a.ttl > 0 }

// parent returns the anchor if it can have the records, and otherwise the zero value.
func (a anchoring) parent() lease.Parent {
	if a.lease == nil || a.lease.TTL != a.ttl {
		return lease.Parent{}
	}
	return lease.Parent{ID: a.ID, Epoch: a.lease.Epoch}
}

// plan grants, replaces or ends the anchor. The children of an old one end with it.
func (a anchoring) plan(fence *update) {
	if a.ttl == 0 {
		fence.endLease(a.Identity)
		return
	}
	fence.ensureLease(&registry.Grant{NS: a.NS, ID: a.ID, TTL: a.ttl, Spec: lease.Spec{Service: registry.AnchoredService}}, false)
}

// planRemoval removes the records of a node whose agent is about to leave.
func (n *nodeUpdate) planRemoval(p *nodePlan) error {
	key := catalog.NodeKey(n.name)
	if l := p.fence.readLease(p.fence.hidden(key)); len(n.records) > 1 || l != nil && l.Spec.Parent.ID != p.anchor.ID {
		return problem.Invalid("records", "records: %q: only a service can be removed: the node ends with the lease of its agent", key)
	}
	p.Keys = []string{}
	p.anchor.plan(p.fence)
	return nil
}

// forceLeave removes the node of an agent, also one whose death the cluster has yet to notice.
func (s *Server) forceLeave(r *request) error {
	node := strings.ToLower(r.name)
	if err := s.admitWrite(r, access.PermissionToEnd(r.Context()), catalog.MachineID(node)); err != nil {
		return err
	}

	if !byAgent(s.beginUpdateIn(s.cfg.configFor(r.Context()), catalog.NodeKey(node)).Stored) {
		return refuse(http.StatusNotFound, "No agent has the node %.64q: see /v1/agent/members", r.name)
	}
	return s.endAgent(r.Context(), node)
}
