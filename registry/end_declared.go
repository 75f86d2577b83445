package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/tables"
)

// From FleetRules on, the newest end record of a declared id is pinned when it would be forgotten. It
// stays in its list, but counts towards no limit and is in no queue. It goes when the id ends again or
// the declaration is deleted, so the limit of declarations also bounds the pinned records.

// forgetUndeclared drops the pinned end records of the ids whose declarations a write has deleted.
func (s *State) forgetUndeclared(written []tables.Record) {
	for _, r := range written {
		if id, declares := r.DeclaredID(); declares && !s.tables.IsDeclared(r.NS, id) {
			s.certificates.forgetPinned(core.Identity{NS: r.NS, ID: id})
		}
	}
}

func (k *certificates) pin(list *certificateList, c *certificate) {
	k.uncount(list, c)
	k.core.Sum -= c.digest()
	c.pinned, k.pinned[c.identity()] = true, list
	k.core.Sum += c.digest()
	k.pinnedBytes += c.textSize()
	if !c.dirty {
		k.image.certificateAdded(c)
	}
}

func (k *certificates) forgetPinned(who core.Identity) {
	if list := k.pinned[who]; list != nil {
		k.forget(list, list.newest[who])
	}
}
