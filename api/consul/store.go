package consul

import (
	"context"

	"github.com/rollcall/rollcall/internal/catalog"
)

// editFunc is Put or Update of a catalog.Store.
type editFunc func(ctx context.Context, key string, change func(*catalog.Edit) error) error

// sharedStore has the records of the shared node, which are in the registry.
type sharedStore struct{ *Server }

func (s sharedStore) Update(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	return s.edit(ctx, s.updateRecord, key, change)
}

func (s sharedStore) Put(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	return s.edit(ctx, s.putRecord, key, change)
}

// edit shows change the latest outputs, and defers them if nothing else changes.
func (s sharedStore) edit(ctx context.Context, commit func(context.Context, string, func(*update) error) error, key string, change func(*catalog.Edit) error) error {
	var reports map[checkRef]deferredOutput
	err := commit(ctx, key, func(u *update) error {
		s.outputs.restore(u, true)
		err := change(&u.Edit)
		reports = s.outputs.withhold(u)
		return err
	})
	if err == nil {
		for ref, o := range reports {
			s.outputs.put(ref, o)
		}
	}
	return err
}

func (s sharedStore) FindCheckKey(id string) string { return s.findCheckKey("", id) }
