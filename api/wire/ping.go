package wire

import "time"

// The TTLs of pinged leases.
const (
	// DefaultPingTTL is the TTL of a first ping that names none: a daily job may be an hour late.
	DefaultPingTTL = 25 * time.Hour
	// MaxPingTTL is the default of a node's setting max-ping-ttl.
	MaxPingTTL = 40 * 24 * time.Hour
)
