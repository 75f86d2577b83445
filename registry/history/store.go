// Package history keeps the past of the leases: the newest events, and the end records that say why
// leases ended. Both are bounded by [Limits], and are part of the digest and of the state DB.
//
// Package registry decides which events and end records there are. Other packages get a [Reader].
package history

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// Declarations reports which ids are expected to be alive. The Store keeps their newest end record.
type Declarations interface {
	IsDeclared(ns, id string) bool
}

// Reader reads the history of a Store. Its methods may run concurrently.
type Reader struct {
	core      *core.State
	leases    *lease.Reader
	events    eventLog
	ends      *endTable
	limits    Limits // with the defaults in place
	unflushed unflushed
	id        *byte // a different address for each store; see Mark
}

// Store holds the history. It adds the methods that change it to those of Reader.
type Store struct {
	Reader
	buffer  []byte // for the record of an event
	loading loading
}

// New returns an empty store with the default limits.
func New(shared *core.State, leases *lease.Reader, declarations Declarations) *Store {
	s := &Store{Reader: Reader{core: shared, leases: leases, id: new(byte)}}
	s.events.init(leases.HashID)
	s.ends = newEndTable(shared, leases, &s.unflushed, declarations)
	s.SetLimits(Limits{})
	return s
}

// EndEntry drops the records that exceed a limit. Call it after each entry. Its work is bounded.
func (s *Store) EndEntry() {
	s.ends.forgetOld(&s.limits)
	s.forgetEvents()
}
