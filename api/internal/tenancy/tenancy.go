// Package tenancy limits how much of a node's shared pools one tenant holds. The owner of a
// pool still enforces its total size.
package tenancy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
)

// Tenant identifies the clients that are limited together. The zero Tenant is never limited.
type Tenant struct {
	namespaces string // sorted, and joined by commas
	token      string // only without namespaces
	owner      string // of a ticket: it has limits of its own, within the share of its namespace
}

// Of returns the tenant of a token. Tokens that are bound to the same set of namespaces are
// one tenant, and a token without namespaces is a tenant of its own. The namespace that a
// request names does not matter, so a client cannot choose its tenant.
func Of(tokenID string, namespaces []string) Tenant {
	switch len(namespaces) {
	case 0:
		return Tenant{token: tokenID}
	case 1:
		return Tenant{namespaces: namespaces[0]}
	}
	return Tenant{namespaces: strings.Join(slices.Compact(slices.Sorted(slices.Values(namespaces))), ",")}
}

// OfOwner returns the tenant of an owner's tickets.
func OfOwner(ns, owner string) Tenant { return Tenant{namespaces: ns, owner: owner} }

// Whole returns the tenant that an owner is part of, and any other tenant itself.
func (t Tenant) Whole() Tenant {
	t.owner = ""
	return t
}

// Namespaces returns the number of namespaces to which the tenant is bound.
func (t Tenant) Namespaces() int {
	if t.namespaces == "" {
		return 0
	}
	return 1 + strings.Count(t.namespaces, ",")
}

func (t Tenant) String() string {
	if t.namespaces == "" {
		return "token " + t.token
	}
	return "namespace " + t.namespaces
}

// Pool describes a shared resource. Equal values are the same pool.
type Pool struct {
	Name string // a plural noun, for messages
	Size int64
	// PerOwner is the limit for one owner. Without it, an owner gets OwnerSize, or else
	// 1/ownerFraction of Size.
	PerOwner  OwnerLimit
	OwnerSize int64
}

// OwnerLimit names a setting that limits what one owner holds of all pools that name it, together.
type OwnerLimit string

// The limits of owners.
const (
	OwnerSessions OwnerLimit = "owner-sessions"
	OwnerWatches  OwnerLimit = "owner-watches"
)

const ownerFraction = 16

// Ledger counts how much of each pool each tenant holds. It remembers a tenant only while that
// holds something.
type Ledger struct {
	// OwnerLimits has the value of each limit; a negative one is no limit. Set it before the first use.
	OwnerLimits map[OwnerLimit]int

	percent int64
	applies func(Tenant) bool

	mu   sync.Mutex // guards held
	held map[account]int64
}

type account struct {
	Tenant
	Pool
}

// NewLedger returns a ledger that allows each tenant a percentage of each pool. Before it refuses
// a tenant, it calls applies, with no lock held; if that returns false, the tenant may take more.
func NewLedger(percent int, applies func(Tenant) bool) *Ledger {
	return &Ledger{percent: int64(percent), applies: applies, held: make(map[account]int64)}
}

// Limits reports whether a tenant is held to its share.
func (l *Ledger) Limits(t Tenant) bool { return t != Tenant{} && l.applies(t.Whole()) }

// Share returns how much of a pool one tenant may hold.
func (l *Ledger) Share(p Pool) int64 { return p.Size/100*l.percent + p.Size%100*l.percent/100 }

// Acquire takes n units until Release, or returns a *wire.Problem. A tenant that holds nothing
// always gets them, so that a small share makes no request impossible.
func (l *Ledger) Acquire(t Tenant, p Pool, n int64) error { return l.Grow(t, p, 0, n) }

// Grow is Acquire for a request that already holds some units and needs more.
func (l *Ledger) Grow(t Tenant, p Pool, holds, more int64) error {
	if t.owner == "" || more == 0 {
		return l.growShare(t.Whole(), p, holds, more)
	}
	own, limit := l.ownerAccount(t, p)
	if !l.addWithin(limit, own, holds, more) {
		advice := "use fewer at once"
		if p.PerOwner != "" {
			advice = "close some, or raise " + string(p.PerOwner)
		}
		return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf("owner %s has reached its limit of %d %s on this node: %s", t.owner, limit, p.Name, advice))
	}
	err := l.growShare(t.Whole(), p, holds, more)
	if err != nil {
		l.subtract(own, more)
	}
	return err
}

// ownerAccount returns the account in which an owner's part of a pool is counted, and its limit.
func (l *Ledger) ownerAccount(t Tenant, p Pool) (_ account, limit int64) {
	if p.PerOwner == "" {
		return account{t, p}, cmp.Or(p.OwnerSize, p.Size/ownerFraction)
	}
	if limit = int64(l.OwnerLimits[p.PerOwner]); limit < 0 {
		limit = math.MaxInt64
	}
	return account{t, Pool{PerOwner: p.PerOwner}}, limit
}

func (l *Ledger) growShare(t Tenant, p Pool, holds, more int64) error {
	if t == (Tenant{}) || more == 0 || l.addWithin(l.Share(p), account{t, p}, holds, more) {
		return nil
	}
	if l.applies(t) {
		return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf(
			"%v has used its share of this node's %s (%d of %d): use fewer at once, or raise tenant-share", t, p.Name, l.Share(p), p.Size))
	}
	l.addWithin(math.MaxInt64, account{t, p}, holds, more)
	return nil
}

func (l *Ledger) addWithin(limit int64, a account, holds, more int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := l.held[a]
	if held > holds && held+more > limit {
		return false
	}
	l.held[a] = held + more
	return true
}

// Held returns how much of a pool a tenant holds, with all its owners.
func (l *Ledger) Held(t Tenant, p Pool) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held[account{t.Whole(), p}]
}

// Release returns n units.
func (l *Ledger) Release(t Tenant, p Pool, n int64) {
	if t == (Tenant{}) || n == 0 {
		return
	}
	if t.owner != "" {
		own, _ := l.ownerAccount(t, p)
		l.subtract(own, n)
	}
	l.subtract(account{t.Whole(), p}, n)
}

func (l *Ledger) subtract(a account, n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held[a] -= n; l.held[a] == 0 {
		delete(l.held, a)
	}
}
