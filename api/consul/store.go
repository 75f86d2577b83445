package consul

import (
	"context"

	"github.com/rollcall/rollcall/internal/catalog"
)

// editFunc is Put or Update of a catalog.Store.
type editFunc func(ctx context.Context, key string, change func(*catalog.Edit) error) error

// sharedStore has the records of the shared node, which are in the registry.
type sharedStore struct{ server *Server }

func (s sharedStore) Update(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	return s.edit(ctx, s.server.updateRecord, key, change)
}

func (s sharedStore) Put(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	return s.edit(ctx, s.server.putRecord, key, change)
}

// edit shows change the latest outputs, and defers them if nothing else changes.
func (s sharedStore) edit(ctx context.Context, commit func(context.Context, string, func(*update) error) error, key string, change func(*catalog.Edit) error) error {
	var reports map[checkRef]deferredOutput
	err := commit(ctx, key, func(u *update) error {
		s.server.outputs.restore(u, true)
		err := change(&u.Edit)
		reports = s.server.outputs.withhold(u)
		return err
	})
	if err == nil {
		for ref, o := range reports {
			s.server.outputs.put(ref, o)
		}
	}
	return err
}

func (s sharedStore) FindCheckKey(id string) string { return s.server.findCheckKey("", id) }
