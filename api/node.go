package api

import (
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/registry/history"
)

// Node and the types of its methods. Package backend declares them for the packages under internal.
type (
	// Node is the node whose clients this package serves.
	Node = backend.Node
	// CommitOptions are the options of Node.Do.
	CommitOptions = backend.CommitOptions
	// Renewal is the request of Node.Renew.
	Renewal = backend.Renewal
	// RenewalResult is the outcome of a Renewal.
	RenewalResult = backend.RenewalResult
	// RenewalWaiter lets a caller block until a renewal has its result.
	RenewalWaiter = backend.RenewalWaiter
	// Backup is a copy of a replica, to be read once and closed.
	Backup = backend.Backup
	// Status is the part of a node's state that the response to every read names.
	Status = backend.Status
	// Consistency is how fresh the response to a read has to be.
	Consistency = backend.Consistency
)

// The levels of consistency.
const (
	Local        = backend.Local
	Leader       = backend.Leader
	Linearizable = backend.Linearizable
)

// The values of Renewal.Wait.
const (
	NoWait         = backend.NoWait
	ReportedWait   = backend.ReportedWait
	UnreportedWait = backend.UnreportedWait
)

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
func EncodeEvent(e *history.Event) []byte { return render.EncodeEvent(e) }
