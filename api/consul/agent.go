package consul

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// LocalStore has the records of an agent's node.
type LocalStore interface {
	catalog.Store
	Snapshot() catalog.Snapshot
}

// Link connects an agent to the cluster.
type Link interface {
	// Follow passes the catalog to apply until ctx ends: everything with replace, and then its
	// changes. apply is called by one goroutine at a time, and never with a part of a transaction.
	Follow(ctx context.Context, apply func(c wire.Catalog, replace bool))
	// CatchUp returns when apply has had every write that was acknowledged before the call.
	CatchUp(ctx context.Context, linearizable bool) error
	// Flush returns when the cluster has the records of the LocalStore, and apply has had them.
	Flush(ctx context.Context) error
	// Contact tells whether the link reaches a node that has a leader, and how old the catalog may
	// be. known is false until apply has had a catalog.
	Contact() (leader bool, staleness time.Duration, known bool)
	// Relay sends a request to the cluster, and returns when apply has had what it changed.
	Relay(ctx context.Context, r wire.Relay) (wire.RelayResult, error)
}

// AgentConfig configures the Server of an agent.
type AgentConfig struct {
	Name  string // of the agent's node
	Local LocalStore
	Link  Link
}
