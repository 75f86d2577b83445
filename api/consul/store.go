package consul

import (
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// flushWithin is how long a write to an agent waits for the cluster.
const flushWithin = time.Second

// editFunc is Put or Update of a catalog.Store.
type editFunc func(ctx context.Context, key string, change func(*catalog.Edit) error) error

// editRecord changes a record of the node that /v1/agent describes. An agent then waits briefly for
// the cluster, so that the client finds its change in the catalog. The write succeeds in any case,
// because the agent keeps trying.
func (s *Server) editRecord(r *request, edit editFunc, key string, change func(*catalog.Edit) error) error {
	if s.agent == nil {
		return edit(r.Context(), key, change)
	}
	changed := false
	err := edit(r.Context(), key, func(e *catalog.Edit) error {
		err := change(e)
		changed = !e.Record.EqualButOutput(e.Stored)
		return err
	})
	if changed {
		s.mirror.syncOwn()
	}
	if leader, _, _ := s.agent.Link.Contact(); err != nil || leader && !changed {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), flushWithin)
	defer cancel()
	if err := s.agent.Link.Flush(ctx); err != nil {
		if ctx.Err() != nil {
			err = fmt.Errorf("no response within %v", flushWithin)
		}
		r.warn("the agent has the change, but the cluster has not accepted it: " + err.Error())
	}
	return nil
}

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
