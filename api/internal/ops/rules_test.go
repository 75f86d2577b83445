package ops

import (
	"context"
	"errors"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// follower is a node that learns the rules level of its leader in Await.
type follower struct {
	*backendtest.Node
	leaderLevel uint32 // 0 if there is no leader
}

func (f *follower) Await(context.Context, backend.Consistency) error {
	if f.leaderLevel == 0 {
		return backend.ErrNoLeader
	}
	f.Apply(&registry.SetRules{Level: f.leaderLevel})
	return nil
}

func TestRequireRulesRefusesOnlyBelowTheLevelOfTheLeader(t *testing.T) {
	const needed = core.LatestRules
	node := &follower{Node: backendtest.New(0)}
	node.Replica = registry.NewReplica("n1")
	s, err := New(Config{Node: node})
	if err != nil {
		t.Fatal(err)
	}
	require := func(leaderLevel uint32) error {
		node.leaderLevel = leaderLevel
		return s.RequireRules(t.Context(), needed, "color")
	}

	if err := require(0); !errors.Is(err, backend.ErrNoLeader) {
		t.Errorf("without a leader: got %v, want %v", err, backend.ErrNoLeader)
	}

	p, ok := errors.AsType[*wire.Problem](require(needed - 1))
	if !ok || p.Code != wire.CodeInvalidRequest || p.Subcode != wire.SubcodeRulesLevel || p.Field != "color" {
		t.Errorf("below the level: got %#v, want a refusal of color with the subcode %s", p, wire.SubcodeRulesLevel)
	}

	if err := require(needed); err != nil {
		t.Errorf("behind a leader that has the level: got %v, want nil", err)
	}
	if err := require(0); err != nil {
		t.Errorf("at the level, without a leader: got %v, want nil", err)
	}
}
