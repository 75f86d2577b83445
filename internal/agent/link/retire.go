package link

import (
	"context"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/internal/catalog"
)

// follow makes the cluster agree with a snapshot. A retired instance first gets its last record, so that the update
// ends a lease with catalog.ExitRetired, even if the instance had none.
func (r *replica) follow(ctx context.Context, snapshot catalog.Snapshot) error {
	if err := r.markRetired(ctx, snapshot); err != nil {
		return err
	}
	return r.update(ctx, snapshot.Records)
}

// renamesInPlace reports whether the cluster has an instance that is about to get another service. That change
// retires it by itself. And if the cluster refuses the new name, the instance must keep its traffic.
func (r *replica) renamesInPlace(id string, snapshot catalog.Snapshot) bool {
	key := catalog.ServiceKey(r.node, id)
	_, isStored := r.stored[key]
	return isStored && snapshot.Records[key] != nil
}

// markRetired sends the last record of each retired instance. It does so once, because a second time could
// displace a renamed service.
func (r *replica) markRetired(ctx context.Context, snapshot catalog.Snapshot) error {
	maps.DeleteFunc(r.marked, func(id string, service *catalog.Service) bool { return snapshot.Retired[id] != service })

	if len(r.marked) == len(snapshot.Retired) {
		return nil
	}

	if key := catalog.NodeKey(r.node); r.revision == 0 { // the others need it
		if err := r.send(ctx, []change{{key, snapshot.Records[key]}}); err != nil {
			return err
		}
	}

	var ids []string
	for id := range snapshot.Retired {
		if r.marked[id] == nil && !r.renamesInPlace(id, snapshot) {
			ids = append(ids, id)
		}
	}

	for chunk := range slices.Chunk(ids, maxBatchRecords) {
		var batch []change
		for _, id := range chunk {
			batch = append(batch, change{catalog.ServiceKey(r.node, id), catalog.RetiredRecord(r.node, snapshot.Retired[id])})
		}
		if err := r.send(ctx, batch); err != nil {
			return err
		}

		for _, id := range chunk {
			r.marked[id] = snapshot.Retired[id]
		}
	}
	return nil
}
