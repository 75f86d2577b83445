package consul

import (
	"context"
	"errors"
	"net/http"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/core"
)

// tiedService is the service of the leases in the record namespace that end with an agent's
// lease. They need no upkeep, and this name lets the registry count them.
const tiedService = "tied"

// checkOwner refuses a change on the node of an agent, unless it comes from that agent. Consul
// takes such a change, and its agent undoes it.
func (u *update) checkOwner() error {
	owned := u.Stored
	if !byAgent(owned) && u.Record != nil && u.Record.Service != nil {
		owned = u.readNode()
	}
	if u.agentNode != nil || !byAgent(owned) {
		return nil
	}
	return refuse(http.StatusConflict, "Node %q belongs to a rollcall agent: change its services and checks under /v1/agent on that machine", owned.OnNode)
}

// byAgent tells whether a record is the copy of what an agent has. r may be nil.
func byAgent(r *catalog.Record) bool { return r != nil && r.ByAgent }

// hasLostNode tells whether the node of a service is gone, or an agent has taken its name.
func (u *update) hasLostNode() bool {
	node := u.readNode()
	return u.Record.OnNode != "" && (node == nil || node.ByAgent != u.Record.ByAgent)
}

// endAgent ends the lease of a node's agent, and with it all that the node has. An agent that is
// alive registers again, as Consul's does.
func (s *Server) endAgent(ctx context.Context, node string) error {
	for {
		u := s.beginUpdateIn(s.cfg.configFor(ctx), catalog.NodeKey(node))
		if !byAgent(u.Stored) {
			return nil
		}
		u.Record = nil // for the audit log
		u.endLease(core.Identity{NS: u.cfg.Namespace, ID: catalog.MachineID(node)})
		u.endLease(u.anchorOf(node))
		if err := s.commitUpdate(ctx, u); !errors.Is(err, errConflict) || ctx.Err() != nil {
			return err
		}
	}
}
