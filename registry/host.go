package registry

import (
	"slices"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry/lease"
)

// keepHost returns the meta after a patch, with the host from the meta before it. Libraries add that
// key by themselves, so a program that replaces its meta does not mean to remove it. The host is not
// kept if the patch names its key, or if the new meta is full.
func (c *Patch) keepHost(before, after []lease.Pair) []lease.Pair {
	isHost := func(p lease.Pair) bool { return p.Key == hostname.MetaKey }

	host := slices.IndexFunc(before, isHost)
	if host < 0 || slices.ContainsFunc(after, isHost) || len(after) >= lease.MaxMetaPairs {
		return after
	}
	if c.Merge != nil && c.Merge.Names(hostname.MetaKey) {
		return after
	}

	return (&lease.MetaMerge{Set: []lease.Pair{before[host]}}).ApplyTo(after)
}
