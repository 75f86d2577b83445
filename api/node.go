package api

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/registry"
)

// Node is the node whose clients this package serves.
type Node interface {
	backend.Core
	// BeatLater is Beat for callers that have many beats under way. It calls
	// w.BeatDone exactly once and within 2 s, perhaps before it returns.
	BeatLater(ns, id string, epoch, seq uint64, w BeatWaiter, token uint64)
	// Await returns when this replica has applied everything that the leader had
	// committed at the time of the call.
	Await(ctx context.Context, level Consistency) error
	// Status returns the status of the node. It is cheap, and called for every read.
	Status() Status
	// Backup copies this node's replica as it is.
	Backup() (Backup, error)
}

type (
	// BeatWaiter receives the results of Node.BeatLater.
	BeatWaiter backend.BeatWaiter
	// BackgroundWaiter is the BeatWaiter of a heartbeat that holds up no other request.
	BackgroundWaiter = backend.BackgroundWaiter
	// Backup is a copy of a replica, to be read once and closed.
	Backup backend.Backup
	// Status is the part of a node's state that the response to every read names.
	Status backend.Status
	// Consistency is how fresh the response to a read has to be.
	Consistency backend.Consistency
)

// The levels of consistency.
const (
	Local        = Consistency(backend.Local)
	Leader       = Consistency(backend.Leader)
	Linearizable = Consistency(backend.Linearizable)
)

func (c Consistency) String() string { return backend.Consistency(c).String() }

// CheckDiscovery returns an error that wraps ErrTooStale if an integration must not respond
// from the local replica. empty is true if the response says that nobody is alive. Take the
// Status before the view of the replica.
func (s Status) CheckDiscovery(empty bool) error { return backend.Status(s).CheckDiscovery(empty) }

// The errors of a Node that clients are told of. Any other error is an internal one.
var (
	ErrNoLeader    = backend.ErrNoLeader
	ErrOverloaded  = backend.ErrOverloaded
	ErrDiskFull    = backend.ErrDiskFull // wraps ErrOverloaded
	ErrTooStale    = backend.ErrTooStale
	ErrUnknownNode = backend.ErrUnknownNode
	ErrRefused     = backend.ErrRefused
)

// EncodeEvent returns an event as JSON without a line break. It is the encoder of Node.Hub.
func EncodeEvent(e *registry.Event) []byte { return render.EncodeEvent(e) }

// backendNode makes a Node a backend.Node. The released types are defined in this package, and
// are no aliases, so that apidiff keeps checking them.
type backendNode struct{ Node }

func (n backendNode) Status() backend.Status { return backend.Status(n.Node.Status()) }

func (n backendNode) Await(ctx context.Context, level backend.Consistency) error {
	return n.Node.Await(ctx, Consistency(level))
}

func (n backendNode) BeatLater(ns, id string, epoch, seq uint64, w backend.BeatWaiter, token uint64) {
	n.Node.BeatLater(ns, id, epoch, seq, w, token)
}

func (n backendNode) Backup() (backend.Backup, error) {
	b, err := n.Node.Backup()
	return backend.Backup(b), err
}
