package rest

import (
	"context"
	"sync"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Peers is a node that knows the other nodes of its cluster.
type Peers interface {
	// AddTokenUses adds the last uses on the other nodes, and reports whether every node has responded.
	AddTokenUses(ctx context.Context, used map[string]wire.Time) (complete bool)
	// AnyDiskFull reports whether the disk of some node is nearly full. It does not block.
	AnyDiskFull() bool
	// WaitsForDisk reports whether this node is the sole voter and its disk hangs.
	WaitsForDisk() bool
	// Shortages returns what the cluster lacks, the worst first. It does not wait for other nodes.
	Shortages() []wire.Shortage
}

// Admin serves the routes for operators: the cluster, backups and tokens.
type Admin struct {
	*ops.Service
	Peers Peers // may be nil

	backups, restores sync.Mutex // held during the one of each that may run at a time
}

// GetCluster describes the cluster.
func (s *Admin) GetCluster(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, backend.WriteTimeout)
	defer cancel()
	c, err := s.Node.Cluster(ctx)
	c.Protection = r.Caller.VisibleProtection(c.Protection)
	if c.Nodes == nil {
		c.Nodes = []wire.Node{}
	}
	return exchange.OK(c), err
}

// DeleteNode takes a node out of the cluster.
func (s *Admin) DeleteNode(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	err := s.Node.RemoveNode(ctx, r.ID)
	r.Audit("remove_node", err, "subject", r.ID)
	return exchange.OK(wire.NodeRemoved{ID: r.ID}), err
}

// PostTransfer hands the leadership to another voter.
func (s *Admin) PostTransfer(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	to := r.Query.Text(params.To, params.IsName)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	err := s.Node.Transfer(ctx, to)
	r.Audit("transfer", err, "to", to)
	if err != nil {
		return exchange.Response{}, err
	}
	return exchange.OK(wire.Transferred{Leader: s.Node.Status().Leader}), nil
}

// PostRelease ends holds: who is held is buried as others are.
func (s *Admin) PostRelease(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	service := r.Query.Text(params.Service, params.IsService)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	result, err := s.Commit(ctx, &registry.Release{NS: r.NS, Service: service})
	r.Audit("release", err, "ns", r.NS, "service", service)
	return exchange.OK(wire.Released{Released: result.Affected, Revision: result.Revision}), err
}
