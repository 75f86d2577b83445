package ops

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/registry"
)

// recorder is a node that records the ids of the commands that it gets.
type recorder struct {
	*backendtest.Node
	ids []string
}

func (r *recorder) Do(_ context.Context, cmd registry.Command, opts backend.CommitOptions) (registry.Result, error) {
	r.ids = append(r.ids, cmd.(*registry.Leave).ID)
	opts.OnQueued()
	return registry.Result{}, nil
}

func TestCommandsAreCommittedInTheOrderOfTheirTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &recorder{Node: backendtest.New(0)}
		s, err := New(Config{Node: node})
		if err != nil {
			t.Fatal(err)
		}
		first := NextTurn(nil)
		failed := NextTurn(first) // never commits
		last := NextTurn(failed)
		commit := func(turn *Turn, id string) { _, _ = s.Commit(WithTurn(t.Context(), turn), &registry.Leave{ID: id}) }
		go commit(last, "last")
		go failed.End()
		synctest.Wait()
		commit(first, "first")
		if synctest.Wait(); !slices.Equal(node.ids, []string{"first", "last"}) {
			t.Errorf("committed %v", node.ids)
		}
	})
}
