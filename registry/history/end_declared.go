package history

import "github.com/rollcall/rollcall/registry/core"

// From FleetRules on, the newest end record of a declared id is pinned when it would be forgotten. It
// stays in its list, but counts towards no limit and is in no queue. It goes when the id ends again or
// the declaration is deleted, so the limit of declarations also bounds the pinned records.

func (k *endTable) pin(list *endList, c *End) {
	k.uncount(list, c)
	k.core.Sum -= c.digest()
	c.pinned, k.pinned[c.identity()] = true, list
	k.core.Sum += c.digest()
	k.pinnedBytes += c.textSize()
	if !c.dirty {
		k.unflushed.endAdded(c)
	}
}

// ForgetPinned drops the pinned end record of an id, if it has one. Call it when its declaration is deleted.
func (s *Store) ForgetPinned(who core.Identity) {
	if list := s.ends.pinned[who]; list != nil {
		s.ends.forget(list, list.newest[who])
	}
}
