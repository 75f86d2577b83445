package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/policy"
)

// Policy is the part of the state that says who may use the cluster, and how much: tokens,
// ticket keys, bans, quotas and removed servers. It outlives a restore; see Restoration.
type Policy struct {
	snapshot policy.Snapshot
	bans     []Ban
}

// Policy returns a copy of the tokens and quotas, for a Restoration.
func (s *State) Policy() *Policy {
	return &Policy{*s.policy.Snapshot(), slices.Collect(s.bans.From(BanKey{}))}
}
