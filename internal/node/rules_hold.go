package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// A hold is a setting that nodes announce in their hellos, and no replicated state: the release
// to which it keeps the way open could not read that.

// heldRules returns the members that hold the rules level, or nil if there are none or nothing
// to hold. Only the leader knows them all; a member that it has not met blocks the level anyway.
// A new cluster has no earlier release to return to, and begins at the latest level.
func (n *Node) heldRules() *wire.RulesHeld {
	if n.store.Rules() >= registry.LatestRules || !n.isFounded() {
		return nil
	}
	servers, _ := n.store.Servers() // without them, allowedRules allows no rise
	held := wire.RulesHeld{LatestLevel: registry.LatestRules}
	for _, s := range servers {
		if s.ID == n.serverID && n.cfg.HoldRules || s.ID != n.serverID && n.port.HoldsRules(s.ID) {
			held.By = append(held.By, nodeOf(s.ID))
		}
	}
	if len(held.By) == 0 {
		return nil
	}
	slices.Sort(held.By)
	return &held
}

// askRaiseRules is the query by which a follower has the leader raise the rules level.
const askRaiseRules = "raise-rules"

// raisedRules is the leader's response to askRaiseRules.
type raisedRules struct {
	Level    uint32   `json:"level"`
	Blockers []string `json:"blockers,omitempty"` // if there are any, nothing was raised
}

// raiseRules raises the rules level to the latest one despite a hold, and returns it.
func (n *Node) raiseRules(ctx context.Context) (uint32, error) {
	var (
		raised raisedRules
		err    error
	)
	if link := n.link.Load(); link == nil {
		raised, err = n.raiseRulesOnLeader(ctx)
	} else if err = link.Ask(ctx, askRaiseRules, nil, &raised); err != nil {
		leader, _ := n.store.Leader()
		if level, said := n.port.KnownRules(leader); said && level < registry.LatestRules {
			raised.Blockers = []string{nodeOf(leader)} // it does not know the query
		}
	}
	if len(raised.Blockers) > 0 {
		return 0, wire.NewProblem(wire.CodeInvalidRequest, fmt.Sprintf("the rules level cannot rise while nodes have an older or unknown version (%s): "+
			"upgrade them, or remove them with rollcall cluster remove", strings.Join(raised.Blockers, ", ")))
	}
	return raised.Level, toAPIError(err)
}

func (n *Node) raiseRulesOnLeader(ctx context.Context) (raisedRules, error) {
	if n.serving.Load() == 0 {
		return raisedRules{}, apiError{errors.New("no leader serves"), api.ErrNoLeader}
	}
	level, b := n.allowedRules()
	if blockers := slices.Concat(b.Outdated, b.Unreachable); len(blockers) > 0 {
		return raisedRules{Blockers: blockers}, nil
	}
	if rise := n.riseTo(level); rise != nil {
		if _, _, err := n.collector.Propose(ctx, rise); err != nil {
			return raisedRules{}, err
		}
		n.log.Info("the operator has raised the rules level", "level", level)
	}
	return raisedRules{Level: level}, nil
}
