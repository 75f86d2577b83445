package backend

import (
	"iter"

	"github.com/rollcall/rollcall/registry/lease"
)

// View is an agent's view of the catalog, as DNS reads it. A version changes whenever the sequence
// beside it does. A sequence costs nothing until it is read, and may then be newer than its version.
type View interface {
	Status() Status
	// Service returns the instances of a service that may get traffic, ignoring the case of its
	// name. The sequence is nil if there is no such service.
	Service(name string) (instances iter.Seq[Instance], version uint64)
	ServiceNames() (names iter.Seq[string], version uint64)
	// Node returns a node by its exact name. The shared node has the address self until one is registered.
	Node(name, self string) (address string, meta map[string]string, found bool)
	NodeNames() (names iter.Seq[string], version uint64)
	OwnNode() string // the name of the agent's node
}

// Instance is an instance of a service in a View.
type Instance struct {
	Spec     lease.Spec // as its lease has it
	Weight   int
	Fallback bool // it gets traffic only if no other instance does
}
