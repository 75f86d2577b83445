package history

import "github.com/rollcall/rollcall/registry/core"

// From FleetRules on, the newest end record of a declared id is pinned when it would be forgotten. It
// stays in its list, but counts towards no limit and is in no queue. It is dropped when the id ends again
// or the declaration is deleted, so the limit of declarations also bounds the pinned records.

func (t *endTable) pin(list *endList, end *End) {
	t.uncount(list, end)

	t.core.Sum -= end.digest()
	end.pinned = true
	t.core.Sum += end.digest()

	t.pinned[end.identity()] = list
	t.pinnedBytes += end.textSize()
	if !end.dirty {
		t.unflushed.endAdded(end)
	}
}

// ForgetPinned drops the pinned end record of an id, if it has one. Call it when its declaration is deleted.
func (s *Store) ForgetPinned(id core.Identity) {
	if list := s.ends.pinned[id]; list != nil {
		s.ends.forget(list, list.newest[id])
	}
}
