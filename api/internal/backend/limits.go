package backend

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/memory"
)

// Limits are the configurable limits. A field that is zero takes the default beside it.
type Limits struct {
	MaxBody                    int64         // bytes of a request body; 1 MiB
	MaxMessage                 int           // bytes of a message's body; 64 KiB
	Watches                    int           // open at once, streams and long polls; 20,000
	NamespaceWatches           int           // open at once in one namespace, those of sessions included; no limit
	Sessions                   int           // open at once; 20,000
	MinTTL, MaxTTL, DefaultTTL time.Duration // whole milliseconds; 500 ms, 24 h, 10 s
	MaxPingTTL                 time.Duration // of pinged leases, in place of MaxTTL; 40 days
	// TenantShare is the percentage of each pool, such as Sessions, that one tenant may hold; 100
	// is no limit. A tenant is all tokens that are bound to the same namespaces, or one token
	// that is bound to none. By default it is DefaultTenantShare if a namespace quota is set and
	// tokens are bound to several namespaces, and otherwise there is no limit.
	TenantShare int
	// OwnerLeases, OwnerSessions and OwnerWatches limit what the tickets of one owner hold: leases in
	// the cluster, sessions and watches on this node; 200, 32, 400. A negative value is no limit.
	OwnerLeases, OwnerSessions, OwnerWatches int
	// Memory scales the budgets for bytes in flight, and the caches; no limit.
	Memory memory.Limit
}

// WriteBytes returns how many bytes of writes other than renewals may wait on the node, as the bodies
// of requests and again as commands. Two of the largest bodies always fit.
func (l *Limits) WriteBytes() int64 {
	const full, least = 16 << 20, 4 << 20
	return max(int64(l.Memory.Buffer(full)), least, 2*cmp.Or(l.MaxBody, wire.MaxBody))
}

// How many watches and sessions one node serves at once, unless Limits says otherwise.
const (
	DefaultWatches  = 20_000
	DefaultSessions = 20_000
)

// What the tickets of one owner may hold, unless Limits says otherwise.
const (
	DefaultOwnerLeases   = 200
	DefaultOwnerSessions = 32
	DefaultOwnerWatches  = 400
)

// SessionWatches returns how many watches the sessions of a node may have together.
func SessionWatches(sessions int) int { return max(65_536, 8*sessions) }

// ForSessions scales a limit that suits DefaultSessions, so that each of more sessions gets as much.
func ForSessions(limit, sessions int) int {
	return int(min(int64(limit)*int64(max(sessions, DefaultSessions))/DefaultSessions, math.MaxInt32))
}

// mostMessage is what MaxMessage may be: an entry of Raft's log takes as much.
const mostMessage = 1 << 20

const longestTTL = (1<<32 - 1) * time.Millisecond // what the registry can hold

// CompleteLimits returns l with its defaults, or an error if the limits contradict each other.
func CompleteLimits(l Limits) (Limits, error) {
	l.MaxBody = cmp.Or(l.MaxBody, wire.MaxBody)
	l.MaxMessage = cmp.Or(l.MaxMessage, wire.MaxMessage)
	l.Watches = cmp.Or(l.Watches, DefaultWatches)
	l.Sessions = cmp.Or(l.Sessions, DefaultSessions)
	l.OwnerLeases = cmp.Or(l.OwnerLeases, DefaultOwnerLeases)
	l.OwnerSessions = cmp.Or(l.OwnerSessions, DefaultOwnerSessions)
	l.OwnerWatches = cmp.Or(l.OwnerWatches, DefaultOwnerWatches)
	l.MinTTL = cmp.Or(l.MinTTL, wire.MinTTL)
	l.MaxTTL = cmp.Or(l.MaxTTL, wire.MaxTTL)
	l.MaxPingTTL = cmp.Or(l.MaxPingTTL, max(wire.MaxPingTTL, l.MinTTL))
	l.DefaultTTL = cmp.Or(l.DefaultTTL, min(max(wire.DefaultTTL, l.MinTTL), l.MaxTTL))
	if l.MaxBody < 1 || l.Watches < 1 || l.Sessions < 1 || l.NamespaceWatches < 0 || l.MinTTL < time.Millisecond || l.DefaultTTL < l.MinTTL || l.MaxTTL < l.DefaultTTL || l.MaxTTL > longestTTL {
		return l, fmt.Errorf("limits %+v: want a positive body, watches, sessions, and 1ms <= min <= default <= max <= %v", l, longestTTL)
	}
	if l.MaxPingTTL < l.MinTTL || l.MaxPingTTL > longestTTL {
		return l, fmt.Errorf("limits: a longest TTL of pings of %v: want %v to %v", l.MaxPingTTL, l.MinTTL, longestTTL)
	}
	if l.TenantShare < 0 || l.TenantShare > 100 {
		return l, fmt.Errorf("limits: a tenant share of %d: want a percentage from 1 to 100", l.TenantShare)
	}
	if l.MaxMessage < 1 || l.MaxMessage > mostMessage {
		return l, fmt.Errorf("limits: a message of %d bytes: want 1 to %d", l.MaxMessage, mostMessage)
	}
	return l, nil
}
