package membership

import "context"

// RemovalLog is the replicated list of the servers that the operator has removed. They are never added again.
type RemovalLog interface {
	// Removed returns their ids. current is false if this node may lack the newest ones.
	Removed() (ids []string, current bool)
	// Record commits a removal.
	Record(ctx context.Context, id string) error
}

// removedServers returns the ids of the log as a set, and whether they are current.
func removedServers(log RemovalLog) (ids map[string]bool, current bool) {
	recorded, current := log.Removed()
	ids = make(map[string]bool, len(recorded))
	for _, id := range recorded {
		ids[id] = true
	}
	return ids, current
}
