package leader

import (
	"context"
	"errors"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry/core"
)

// A hold is a setting that nodes announce in their hellos, and no replicated state: the release
// to which it keeps the way open could not read that.

// HeldRules returns the members that hold the rules level, or nil if there are none or nothing
// to hold. Only the leader knows them all; a member that it has not met blocks the level anyway.
// A new cluster has no earlier release to return to, and begins at the latest level.
func (l *Loop) HeldRules() *wire.RulesHeld {
	if l.cfg.Store.Rules() >= core.LatestRules || !l.cfg.IsFounded() {
		return nil
	}
	servers, _ := l.cfg.Store.Servers() // without them, allowedRules allows no rise
	held := wire.RulesHeld{LatestLevel: core.LatestRules}
	for _, s := range servers {
		if s.ID == l.cfg.ServerID && l.cfg.HoldRules || s.ID != l.cfg.ServerID && l.cfg.Peers.HoldsRules(s.ID) {
			held.By = append(held.By, peer.NodeOf(s.ID))
		}
	}
	if len(held.By) == 0 {
		return nil
	}
	slices.Sort(held.By)
	return &held
}

// AskRaiseRules is the query by which a follower has the leader raise the rules level.
const AskRaiseRules = "raise-rules"

// RaisedRules is the leader's response to AskRaiseRules.
type RaisedRules struct {
	Level    uint32   `json:"level"`
	Blockers []string `json:"blockers,omitempty"` // if there are any, nothing was raised
}

// RaiseRules raises the rules level to the latest one despite a hold, if this node serves.
func (l *Loop) RaiseRules(ctx context.Context) (RaisedRules, error) {
	if l.cfg.Terms.Serving() == 0 {
		return RaisedRules{}, errors.New("no leader serves")
	}
	level, b := l.allowedRules()
	if blockers := slices.Concat(b.Outdated, b.Unreachable); len(blockers) > 0 {
		return RaisedRules{Blockers: blockers}, nil
	}
	if rise := l.riseTo(level); rise != nil {
		if _, _, err := l.cfg.Collector.Propose(ctx, rise); err != nil {
			return RaisedRules{}, err
		}
		l.cfg.Logger.Info("the operator has raised the rules level", "level", level)
	}
	return RaisedRules{Level: level}, nil
}
