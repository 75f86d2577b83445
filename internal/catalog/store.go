package catalog

import (
	"context"
	"errors"
)

// The errors that a Store wraps when it refuses a change.
var (
	ErrInvalid = errors.New("invalid registration")
	ErrFull    = errors.New("too many registrations")
)

// Edit is one attempt to change a record.
type Edit struct {
	Stored *Record // as it was read; nil if there is none
	Record *Record // as it shall be: at first a copy of Stored; nil removes it
	// Restart has the ids of the checks whose TTL begins anew.
	Restart []string
}

// Store has the records of the node that /v1/agent describes. It may call change more than once,
// and changes nothing if that returns an error.
type Store interface {
	// Update changes or removes a record. It refuses nothing for its size.
	Update(ctx context.Context, key string, change func(*Edit) error) error
	// Put is Update for changes that add something, which have to keep the limits.
	Put(ctx context.Context, key string, change func(*Edit) error) error
	// FindCheckKey returns the key of the record that has a check, or "".
	FindCheckKey(id string) string
}

// Snapshot is the state of an agent's node at one moment. Nobody changes it.
type Snapshot struct {
	Version uint64 // greater after each change, and never 0
	// Records has the services and the node by key. The node's record is always there, and has
	// the checks that belong to no service.
	Records map[string]*Record
	// Retired has, by ID, the services that the agent's files have lost, until the cluster knows that.
	Retired map[string]*Service
	Changed <-chan struct{} // is closed when there is a newer snapshot
}
