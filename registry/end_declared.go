package registry

import (
	"strings"

	"github.com/rollcall/rollcall/internal/tableid"
	"github.com/rollcall/rollcall/registry/core"
)

// From FleetRules on, the newest end record of a declared id is pinned when it would be forgotten. It
// stays in its list, but counts towards no limit and is in no queue. It goes when the id ends again or
// the declaration is deleted, so the limit of declarations also bounds the pinned records.

// ExpectationTable is the table of declarations among the records of WriteIncidents.
const ExpectationTable = tableid.Expectations

// declaredPrefix comes before the id in the name of a declared instance, machine or job.
const declaredPrefix = "instance/"

func (s *State) isDeclared(ns, id string) bool {
	return s.core.Rules >= core.FleetRules && s.incidents.Version(ExpectationTable) != 0 &&
		s.incidents.Get(IncidentKey{Table: ExpectationTable, NS: ns, Name: declaredPrefix + id}) != ""
}

// forgetUndeclared drops the pinned end records of the ids whose declarations a write has deleted.
func (s *State) forgetUndeclared(written []IncidentRecord) {
	for _, r := range written {
		if id, ofID := strings.CutPrefix(r.Name, declaredPrefix); ofID && r.Table == ExpectationTable && !s.isDeclared(r.NS, id) {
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
