package api

import (
	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/registry"
)

// The exported names whose definitions, with their full documentation, are under internal.

type (
	// Node is the node whose clients this package serves.
	Node = backend.Node
	// BeatWaiter receives the results of Node.BeatLater.
	BeatWaiter = backend.BeatWaiter
	// Status is the part of a node's state that the response to every read names.
	Status = backend.Status
	// Consistency is how fresh the response to a read has to be.
	Consistency = backend.Consistency
	// Backup is a copy of a replica, to be read once and closed.
	Backup = backend.Backup
	// Limits are the configurable limits. A field that is zero takes its default.
	Limits = backend.Limits
	// Rates limit what one token or one address may ask of this node.
	Rates = ratelimit.Rates
	// AccessMode says whether clients need a token.
	AccessMode = access.AccessMode
	// AccessConfig says how a Server admits clients. The zero value admits everybody.
	AccessConfig = access.AccessConfig
)

// The levels of consistency.
const (
	Local        = backend.Local
	Leader       = backend.Leader
	Linearizable = backend.Linearizable
)

// The errors of a Node that clients are told of. Any other error is an internal one.
var (
	ErrNoLeader    = backend.ErrNoLeader
	ErrOverloaded  = backend.ErrOverloaded
	ErrTooStale    = backend.ErrTooStale
	ErrUnknownNode = backend.ErrUnknownNode
	ErrRefused     = backend.ErrRefused
)

// The modes of access.
const (
	AccessOpen     = access.Open
	AccessOptional = access.Optional
	AccessRequired = access.Required
)

// The defaults of Limits and Rates.
const (
	DefaultWatches     = backend.DefaultWatches
	DefaultSessions    = backend.DefaultSessions
	DefaultRefusalRate = ratelimit.DefaultRefusalRate
	DefaultUnfinished  = ratelimit.DefaultUnfinished
	DefaultTenantShare = ops.DefaultTenantShare
)

// The permissions that roles grant.
const (
	PermissionFind       = access.PermissionFind
	PermissionWatch      = access.PermissionWatch
	PermissionRegister   = access.PermissionRegister
	PermissionRenew      = access.PermissionRenew // and update
	PermissionRenewBatch = access.PermissionRenewBatch
	PermissionLeave      = access.PermissionLeave
	PermissionDrain      = access.PermissionDrain
	PermissionEvict      = access.PermissionEvict
	PermissionRelease    = access.PermissionRelease

	PermissionSend        = access.PermissionSend
	PermissionReceive     = access.PermissionReceive
	PermissionDeadLetters = access.PermissionDeadLetters
	PermissionCountMail   = access.PermissionCountMail

	PermissionSession       = access.PermissionSession
	PermissionReadAccess    = access.PermissionReadAccess
	PermissionReadMetrics   = access.PermissionReadMetrics
	PermissionReadCluster   = access.PermissionReadCluster
	PermissionReadUnsecured = access.PermissionReadUnsecured
	PermissionRunCluster    = access.PermissionRunCluster
	PermissionManageTokens  = access.PermissionManageTokens
)

// CheckOrigin returns an error unless text may stand in Config.AllowedOrigins: http or https,
// a host, and perhaps a port.
func CheckOrigin(text string) error { return origin.CheckOrigin(text) }

// EncodeEvent returns an event as JSON without a line break. It is the encoder of Node.Hub.
func EncodeEvent(e *registry.Event) []byte { return render.EncodeEvent(e) }
