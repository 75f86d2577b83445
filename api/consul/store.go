package consul

import (
	"context"

	"github.com/rollcall/rollcall/internal/catalog"
)

// sharedStore has the records of the shared node, which are in the registry.
type sharedStore struct{ *Server }

func (s sharedStore) Update(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	return s.updateRecord(ctx, key, func(u *update) error { return change(&u.Edit) })
}

func (s sharedStore) Put(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	return s.putRecord(ctx, key, func(u *update) error { return change(&u.Edit) })
}

func (s sharedStore) FindCheckKey(id string) string { return s.findCheckKey("", id) }
