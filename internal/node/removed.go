package node

import (
	"context"

	"github.com/rollcall/rollcall/registry"
)

// removalLog keeps the servers that the operator has removed in the replica.
type removalLog struct{ node *Node }

// Removed implements membership.RemovalLog. A leader has applied the entries of its
// predecessors when it serves, and a cluster that has never served has none.
func (l removalLog) Removed() (ids []string, current bool) {
	current = l.node.serving.Load() != 0 || !l.node.isFounded()
	return readReplica(l.node, (*registry.Replica).RemovedServers), current
}

// Record implements membership.RemovalLog.
func (l removalLog) Record(ctx context.Context, id string) (bool, error) {
	if l.node.store.Rules() < registry.RemovalRules {
		return false, nil
	}
	_, err := l.node.Do(ctx, &registry.RecordRemoval{Server: id}, func() {})
	return err == nil, err
}
