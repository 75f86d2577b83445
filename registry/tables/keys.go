package tables

import (
	"strings"

	"github.com/rollcall/rollcall/registry/core"
)

// KeepsDrain reports whether an id has a kept drain. Then its leases are drained, if lease.Spec.ObeysKeptDrain says so.
func (r *Reader) KeepsDrain(ns, id string) bool {
	return r.core.Rules >= core.DrainRules && r.Get(Key{Table: Drains, NS: ns, Name: id}) != ""
}

// IsDeclared reports whether an instance, a machine or a job of that id is declared. It is false
// below core.FleetRules.
func (r *Reader) IsDeclared(ns, id string) bool {
	if r.core.Rules < core.FleetRules || r.Version(Expectations) == 0 {
		return false
	}
	return r.Get(Key{Table: Expectations, NS: ns, Name: declaredPrefix + id}) != ""
}

// declaredPrefix comes before the id in the name of a declared instance, machine or job.
const declaredPrefix = "instance/"

// DeclaredID returns the id of the instance, machine or job that the record of a key declares.
func (k Key) DeclaredID() (id string, ok bool) {
	id, ok = strings.CutPrefix(k.Name, declaredPrefix)
	return id, ok && k.Table == Expectations
}
