// Package backend declares the node whose clients the API serves, its errors, and its limits.
package backend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/watch"
)

// Node is the node whose clients the API serves.
type Node interface {
	Renewer

	// ID is the node id.
	ID() string
	// Do commits a command and returns when this node has applied it.
	Do(ctx context.Context, cmd registry.Command, opts CommitOptions) (registry.Result, error)
	// View calls its argument with the replica, which must not be kept. mono is the
	// time of the view by the process clock.
	View(func(r *registry.Replica, mono time.Duration))
	// Overloaded tells whether so many renewals wait that the node should begin no other
	// request.
	Overloaded() bool
	// Await returns when this replica has applied everything that the leader had
	// committed at the time of the call.
	Await(ctx context.Context, level Consistency) error
	// Status returns the status of the node. It is cheap, and called for every read.
	Status() Status
	// AwaitRevision returns when this replica has applied that revision. The error is
	// ErrTooStale, or ErrOverloaded when too many callers wait already.
	AwaitRevision(ctx context.Context, revision uint64) error
	// Record returns a record from disk, of the kinds that are not kept in memory:
	// KindBody and KindReason. It returns false when there is none.
	Record(kind record.Kind, key []byte) ([]byte, bool, error)
	// Hub has the events that this replica applies, encoded by EncodeEvent.
	Hub() *watch.Hub
	// Cluster describes the cluster.
	Cluster(ctx context.Context) (wire.Cluster, error)
	// RemoveNode takes a node out of the cluster.
	RemoveNode(ctx context.Context, id string) error
	// Transfer hands the leadership to another voter: to the node with the id to, if that is
	// not empty.
	Transfer(ctx context.Context, to string) error
	// Backup copies this node's replica as it is.
	Backup() (Backup, error)
	// Restore reads a backup and makes it the state of the cluster. A backup of another
	// cluster needs force. Restore returns when this node has the new state.
	Restore(ctx context.Context, backup io.Reader, force bool) (wire.Restored, error)
}

// CommitOptions are the options of Node.Do. The zero value commits a command at once.
type CommitOptions struct {
	// Step lets the command wait until the wall clock shows a multiple of it, because others are
	// about to follow. Each entry of the log costs a sync on every node, so it pays to share one.
	Step time.Duration
	// OnQueued is called once the command has its place among the commands of this node, which are
	// applied in that order as long as the leader stays the same. It is not called if Do fails
	// before that. It may be nil.
	OnQueued func()
}

// Consistency is how fresh the answer to a read has to be.
type Consistency uint8

// The levels of consistency.
const (
	Local        Consistency = iota // this node's replica as it is, however old
	Leader                          // everything that the leader had committed, by its leader lease
	Linearizable                    // confirmed by a quorum
)

var consistencyNames = [...]string{"local", "leader", "linearizable"}

func (c Consistency) String() string { return consistencyNames[c] }

// ParseConsistency returns the level of a name.
func ParseConsistency(name string) (Consistency, bool) {
	i := slices.Index(consistencyNames[:], name)
	return Consistency(max(i, 0)), i >= 0
}

// The errors of a Node that clients are told of. Any other error is an internal one.
var (
	// ErrNoLeader is returned when no quorum was reachable in time. A command may still
	// have taken effect.
	ErrNoLeader = errors.New("no leader")
	// ErrOverloaded is returned when the node refused work that it did not begin.
	ErrOverloaded = errors.New("overloaded")
	// ErrTooStale is returned when the replica did not reach what was asked for.
	ErrTooStale = errors.New("the view is too old")
	// ErrUnknownNode is returned when the cluster has no node of that id.
	ErrUnknownNode = errors.New("unknown node")
	// ErrRefused is returned when the cluster may not do that now, such as
	// removing its only voter; the wrapped text says why.
	ErrRefused = errors.New("refused")
)

// Kinds of ErrOverloaded that the metrics count apart.
var (
	// ErrDiskFull is returned for a command that would make the state grow.
	ErrDiskFull = fmt.Errorf("%w: too many voters lack disk space or memory", ErrOverloaded)
	// ErrShuttingDown is returned for a watch or session that begins while the node stops.
	ErrShuttingDown = fmt.Errorf("%w: this node is shutting down", ErrOverloaded)
)

// WriteTimeout is how long a node may work on a write, or on a read that must ask the
// leader. Clients are promised an answer within 2 s, and the answer needs time to travel.
const WriteTimeout = 1900 * time.Millisecond

// Backup is a copy of a replica, to be read once and closed.
type Backup struct {
	io.ReadCloser
	Info wire.Backup
}
