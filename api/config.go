package api

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry/watch"
)

// Config is what a Server is made of.
type Config struct {
	Node    Node
	Version string // of the program
	Addr    string // the host and port that the node advertises for this API; may be empty
	// Host is the address of the leases that programs on this machine register with only a port.
	// The default is 127.0.0.1.
	Host   string
	Limits Limits
	// AllowedHosts are the names, beside IP addresses and localhost, that a Host
	// header may have: the node's advertised names and what its operator allows.
	AllowedHosts []string
	// AllowedOrigins are the other origins whose pages may use this node.
	AllowedOrigins []string
	Access         AccessConfig
	Rates          Rates
	// Describe adds to the answer of GET /v1/node what else the node serves; may be nil.
	Describe func(*wire.NodeInfo)
	// Settings returns the settings for GET /v1/node/settings; may be nil.
	Settings func() []wire.Setting
	// Voters counts the voters for GET /v1/overview, without blocking; may be nil.
	Voters func() wire.Voters
	// RaiseRules raises the rules level for POST /v1/cluster/raise-rules, and returns it; may be nil.
	RaiseRules func(context.Context) (level uint32, err error)
	// Registry takes this package's metrics, and is what /metrics shows; a new
	// one when nil.
	Registry *prometheus.Registry
	Logger   *slog.Logger   // discarded when nil
	Failing  *failing.Tasks // gets the results of background tasks; may be nil
	// Incidents and Status are shared with the other parts of a node. If one is nil, the server makes its own.
	Incidents *evaluator.Source
	Status    *status.Follower

	plain bool // package http answers all: for tests that hold the loops against it
}

// Limits are the configurable limits. A field that is zero takes its default.
type Limits = backend.Limits

// Rates limit what one token, owner or address may ask of this node. A field that is zero takes
// its default, and a negative one sets no limit.
type Rates = ratelimit.Rates

// The defaults of Limits and Rates.
const (
	DefaultWatches     = backend.DefaultWatches
	DefaultSessions    = backend.DefaultSessions
	DefaultRefusalRate = ratelimit.DefaultRefusalRate
	DefaultUnfinished  = ratelimit.DefaultUnfinished
	DefaultTenantShare = ops.DefaultTenantShare

	DefaultOwnerLeases      = backend.DefaultOwnerLeases
	DefaultOwnerSessions    = backend.DefaultOwnerSessions
	DefaultOwnerWatches     = backend.DefaultOwnerWatches
	DefaultOwnerRate        = ratelimit.DefaultOwnerRate
	DefaultOwnerRenewalRate = ratelimit.DefaultOwnerRenewalRate
	DefaultOwnerMessageRate = ratelimit.DefaultOwnerMessageRate
)

// AccessConfig says how a Server admits clients. The zero value admits everybody.
type AccessConfig = access.Config

// AccessMode says whether clients need a token.
type AccessMode = access.Mode

// The modes of access.
const (
	AccessOpen     = access.Open     // the node has no secret, and ignores tokens
	AccessOptional = access.Optional // a token is checked, and a request without one has all rights
	AccessRequired = access.Required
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
	PermissionBackup        = access.PermissionBackup
	PermissionRunCluster    = access.PermissionRunCluster
	PermissionManageTokens  = access.PermissionManageTokens
	PermissionManageKeys    = access.PermissionManageKeys
)

// CheckOrigin returns an error unless text may stand in Config.AllowedOrigins: http, https or the
// scheme of an app shell, a host that may begin with "*.", and perhaps a port.
func CheckOrigin(text string) error { return origin.CheckOrigin(text) }

// SessionWatches returns how many watches so many sessions may have together. The hub of a Node
// needs capacity for them, beside Limits.Watches.
func SessionWatches(sessions int) int { return backend.SessionWatches(sessions) }

// HubLimits returns the limits that the hub of a Node needs for so many watches and sessions.
func HubLimits(watches, sessions int) watch.Config {
	return watch.Config{
		Subscriptions: watches + SessionWatches(sessions), Names: backend.ForSessions(watch.DefaultNames, sessions),
		Topics: backend.ForSessions(watch.DefaultTopics, sessions), Bells: backend.ForSessions(watch.DefaultBells, sessions),
	}
}
