package membership

import (
	"context"
	"fmt"
	"maps"
	"sync"
)

// RemovalLog is the replicated list of the servers that the operator has removed.
type RemovalLog interface {
	// Removed returns their ids. current is false if this node may lack the newest ones.
	Removed() (ids []string, current bool)
	// Record commits a removal. It returns false, and no error, while the cluster's rules level
	// has no such list.
	Record(ctx context.Context, id string) (bool, error)
}

// noRemovalLog is a RemovalLog that records nothing.
type noRemovalLog struct{}

func (noRemovalLog) Removed() ([]string, bool)                    { return nil, true }
func (noRemovalLog) Record(context.Context, string) (bool, error) { return false, nil }

// unrecordedMax is how many removals a leader remembers that the log could not record.
const unrecordedMax = 1024

// removals knows which servers the operator has removed. They are never added again.
type removals struct {
	log RemovalLog

	mu         sync.Mutex
	unrecorded map[string]bool // by server id; kept while this node leads
}

// add records a removal, in memory if the log cannot.
func (r *removals) add(ctx context.Context, id string) error {
	recorded, err := r.log.Record(ctx, id)
	if err != nil {
		return fmt.Errorf("record the removal of %s: %w", id, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if recorded {
		delete(r.unrecorded, id)
		return nil
	}
	if len(r.unrecorded) >= unrecordedMax && !r.unrecorded[id] {
		clear(r.unrecorded)
	}
	r.unrecorded[id] = true
	return nil
}

// flush moves the removals from memory to the log, once the rules level has risen.
func (r *removals) flush(ctx context.Context) error {
	for id := range r.copyUnrecorded() {
		if err := r.add(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// forgetUnrecorded is called while another node leads, which may add those servers again.
func (r *removals) forgetUnrecorded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.unrecorded)
}

func (r *removals) copyUnrecorded() map[string]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.unrecorded)
}

// all returns the ids of the removed servers, and whether they are current.
func (r *removals) all() (ids map[string]bool, current bool) {
	ids = r.copyUnrecorded()
	recorded, current := r.log.Removed()
	for _, id := range recorded {
		ids[id] = true
	}
	return ids, current
}
