package peer

import (
	"fmt"
	"sync"
)

// Rules says which rules levels of the replicated state a node's program knows
// (core.LatestRules), and which one its replica follows. A node of the first
// release sends neither, which means level 0.
type Rules struct {
	Knows   uint32 `json:"knows_rules,omitempty"`
	Follows uint32 `json:"follows_rules,omitempty"`
	Holds   bool   `json:"holds_rules,omitempty"` // the level must not rise by itself
	// FixedLease is always true. Without it, a node of 868c2b80 commits an entry for each leader read.
	FixedLease bool `json:"fixed_lease,omitempty"`
}

// rulesBook remembers which rules levels other nodes know, from their last hellos.
type rulesBook struct {
	own func() Rules
	min uint32 // see Config.MinRules

	mu    sync.Mutex
	known map[string]Rules // by server id
}

// rulesMost is how many servers a rulesBook remembers. A node whose data directory was
// emptied has a new server id, so the number could grow without a limit. When it is
// reached, all levels are forgotten until the next hellos.
const rulesMost = 1024

func (b *rulesBook) noteRules(from Identity, r Rules) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.known) >= rulesMost {
		clear(b.known)
	}
	b.known[from.ServerID()] = r
}

// KnownRules returns the highest rules level that a server's program knows. said is
// false if that server has not connected since this node started.
func (p *Port) KnownRules(serverID string) (level uint32, said bool) {
	r, said := p.RulesOf(serverID)
	return r.Knows, said
}

// RulesOf returns the Rules that a server sent when it last connected, if it has.
func (p *Port) RulesOf(serverID string) (r Rules, said bool) {
	p.rules.mu.Lock()
	defer p.rules.mu.Unlock()
	r, said = p.rules.known[serverID]
	return r, said
}

// HoldsRules says whether a server held the rules level when it last connected.
func (p *Port) HoldsRules(serverID string) bool {
	r, _ := p.RulesOf(serverID)
	return r.Holds
}

// mismatch returns why this node and another must not be connected, or "" if they may.
func (b *rulesBook) mismatch(self, other Identity, theirs Rules) string {
	own := b.own()
	switch {
	case theirs.Knows < own.Follows:
		return olderProgram(other, self, own.Follows)
	case own.Knows < theirs.Follows:
		return olderProgram(self, other, theirs.Follows)
	case theirs.Knows < b.min:
		return fmt.Sprintf("%s runs a version of rollcall that knows only rules level %d, and %s needs level %d: "+
			"stop all nodes, then start them with the new version", other.ServerID(), theirs.Knows, self.ServerID(), b.min)
	}
	return ""
}

// fault returns faultOldVersion for a node that knows too low a level, and otherwise "".
func (b *rulesBook) fault(theirs Rules) fault {
	if theirs.Knows < b.min {
		return faultOldVersion
	}
	return ""
}

func olderProgram(older, newer Identity, level uint32) string {
	return fmt.Sprintf("%s runs a version of rollcall that cannot read the data of %s, which follow rules level %d: upgrade %s",
		older.ServerID(), newer.ServerID(), level, older.Node)
}
