// Package ratelimit limits the request rates of tokens, owners and addresses.
package ratelimit

import (
	"cmp"
	"math"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Rates limit what one token or one address may ask of this node. A field that is zero
// takes its default, and a negative one sets no limit. All addresses of an IPv6 /64 count
// as one.
type Rates struct {
	// Requests is how many requests a token may make in a second, renewals not counted. By
	// default there is no limit.
	Requests float64
	// Renewals is how many heartbeats a token may send in a second; each of a batch counts.
	// By default there is no limit.
	Renewals float64
	// Refusals is how many refused tokens an address may send in a second before they are
	// answered with 429; DefaultRefusalRate.
	Refusals float64
	// Unfinished is how many connections of an address may stall before the head of their
	// first request has arrived; DefaultUnfinished. The oldest beyond it are closed.
	Unfinished int

	// OwnerRequests, OwnerRenewals and OwnerMessages are how many of each the tickets of one owner
	// may send in a second, together; DefaultOwnerRate, DefaultOwnerRenewalRate and
	// DefaultOwnerMessageRate. Renewals and messages do not count as requests.
	OwnerRequests, OwnerRenewals, OwnerMessages float64
}

// The defaults of Rates.
const (
	DefaultRefusalRate = 20
	DefaultUnfinished  = 256

	DefaultOwnerRate        = 50
	DefaultOwnerRenewalRate = 20
	DefaultOwnerMessageRate = 10
)

const (
	// A full bucket holds what its rate allows in this time.
	tokenBurst   = 2 * time.Second
	refusalBurst = 5 * time.Second
	ownerBurst   = 10 * time.Second // several tabs may rejoin all their rooms at once

	// invalidTicketRate is how many invalid tickets per second a node checks for all addresses that
	// are beyond Rates.Refusals. A ticket counts once more for each invalidTicketBytes.
	invalidTicketRate  = 200
	invalidTicketBytes = 8 << 10
	// maxRefusalDelay is how far behind that rate refusals may fall.
	maxRefusalDelay = 3 * time.Second

	// maxBuckets is how many keys one limit remembers, at about 150 bytes each.
	maxBuckets = 32 << 10
)

// Limiter enforces Rates. Its methods take from a budget; when that is spent, they take
// nothing and return how long the client should wait. They allocate only for a new key.
type Limiter struct {
	requests, renewals budget[string] // by the id of the token
	refusals           budget[netip.Addr]

	ownerRequests, ownerRenewals, ownerMessages budget[string] // by namespace and owner
	invalidTickets                              *rate.Limiter
	reserving                                   sync.Mutex // makes the check for a flood and the reservation one step, which bounds the debt

	unfinished atomic.Int64
}

// New returns a limiter whose buckets are full.
func New(r Rates) *Limiter {
	l := &Limiter{invalidTickets: rate.NewLimiter(invalidTicketRate, invalidTicketRate)}
	l.SetRates(r)
	return l
}

// SetRates replaces the rates while the limiter is in use. The buckets of a rate that changes
// start full; the others keep their level, so that a reload of the settings refills nothing.
func (l *Limiter) SetRates(r Rates) {
	l.requests.setRate(r.Requests, tokenBurst)
	l.renewals.setRate(r.Renewals, tokenBurst)
	l.refusals.setRate(cmp.Or(r.Refusals, DefaultRefusalRate), refusalBurst)
	l.ownerRequests.setRate(cmp.Or(r.OwnerRequests, DefaultOwnerRate), ownerBurst)
	l.ownerRenewals.setRate(cmp.Or(r.OwnerRenewals, DefaultOwnerRenewalRate), ownerBurst)
	l.ownerMessages.setRate(cmp.Or(r.OwnerMessages, DefaultOwnerMessageRate), ownerBurst)
	l.unfinished.Store(int64(cmp.Or(r.Unfinished, DefaultUnfinished)))
}

// MaxUnfinished returns Rates.Unfinished, which the listeners enforce; negative for no limit.
func (l *Limiter) MaxUnfinished() int { return int(l.unfinished.Load()) }

// AllowRequest counts a request that renews no lease.
func (l *Limiter) AllowRequest(tokenID string) (retryAfter time.Duration, ok bool) {
	return l.requests.Load().spend(tokenID, 1)
}

// AllowRenewals counts n heartbeats.
func (l *Limiter) AllowRenewals(tokenID string, n int) (retryAfter time.Duration, ok bool) {
	return l.renewals.Load().spend(tokenID, n)
}

// AllowRefusal counts a token that was refused.
func (l *Limiter) AllowRefusal(addr netip.Addr) (retryAfter time.Duration, ok bool) {
	return l.refusals.Load().spend(AddressKey(addr), 1)
}

// AllowOwnerRequests counts n requests of an owner that are neither heartbeats nor messages.
func (l *Limiter) AllowOwnerRequests(owner string, n int) (retryAfter time.Duration, ok bool) {
	return l.ownerRequests.Load().spend(owner, n)
}

// LendOwnerRequests counts n requests of an owner who is not in debt, even if that takes a debt. So
// a stream of cheap requests cannot starve a costly one.
func (l *Limiter) LendOwnerRequests(owner string, n int) (retryAfter time.Duration, ok bool) {
	return l.ownerRequests.Load().spendFrom(owner, 0, n)
}

// AllowOwnerRenewals counts n heartbeats of an owner.
func (l *Limiter) AllowOwnerRenewals(owner string, n int) (retryAfter time.Duration, ok bool) {
	return l.ownerRenewals.Load().spend(owner, n)
}

// AllowOwnerMessages counts n messages from an owner.
func (l *Limiter) AllowOwnerMessages(owner string, n int) (retryAfter time.Duration, ok bool) {
	return l.ownerMessages.Load().spend(owner, n)
}

// MayVerify reports whether a ticket from an address is worth checking. It takes nothing. All users
// behind a proxy share an address, so one that has spent its refusals is shut out only by a flood:
// by senders of invalid tickets that do not wait for their delayed refusals.
func (l *Limiter) MayVerify(addr netip.Addr) (retryAfter time.Duration, ok bool) {
	if !l.isFlooded() || l.refusals.Load().hasAny(AddressKey(addr)) {
		return 0, true
	}
	return time.Second, false
}

func (l *Limiter) isFlooded() bool {
	return l.invalidTickets.Tokens() <= -invalidTicketRate*maxRefusalDelay.Seconds()
}

// CountInvalid counts an invalid ticket of size bytes, and reports whether its address was still
// within Rates.Refusals. If not, the refusal is to be delayed, which slows down a client that loops.
func (l *Limiter) CountInvalid(addr netip.Addr, size int) (delay time.Duration, ok bool) {
	if _, ok := l.AllowRefusal(addr); ok {
		return 0, true
	}
	l.reserving.Lock()
	defer l.reserving.Unlock()
	if l.isFlooded() {
		return 0, false
	}
	return l.invalidTickets.ReserveN(time.Now(), 1+size/invalidTicketBytes).Delay(), false
}

// AddressKey returns the address under which a client is counted. One machine usually has a
// whole IPv6 /64.
func AddressKey(addr netip.Addr) netip.Addr {
	if addr = addr.Unmap(); addr.Is6() {
		return netip.PrefixFrom(addr, 64).Masked().Addr()
	}
	return addr
}

// budget holds the buckets of one rate, or nil while that rate has no limit.
type budget[K comparable] struct{ atomic.Pointer[buckets[K]] }

func (b *budget[K]) setRate(perSecond float64, burst time.Duration) {
	if old := b.Load(); old == nil || old.limit != rate.Limit(perSecond) {
		b.Store(newBuckets[K](perSecond, burst))
	}
}

// buckets has a token bucket for each key. A nil *buckets allows everything.
type buckets[K comparable] struct {
	limit rate.Limit
	burst int

	mu sync.Mutex // guards the maps, and makes spend one step
	// A key that is used goes into recent. When that has half of maxBuckets it replaces
	// older, so only keys that were not used in between are forgotten.
	recent, older map[K]*rate.Limiter
}

// newBuckets returns nil unless perSecond is positive.
func newBuckets[K comparable](perSecond float64, burst time.Duration) *buckets[K] {
	if !(perSecond > 0) || math.IsInf(perSecond, 1) {
		return nil
	}
	size := min(math.Ceil(perSecond*burst.Seconds()), math.MaxInt32)
	return &buckets[K]{limit: rate.Limit(perSecond), burst: int(size), recent: make(map[K]*rate.Limiter)}
}

// spend takes n from the bucket of key. A full bucket allows any n and goes into debt, since
// a batch that is larger than the bucket could never pass otherwise.
func (b *buckets[K]) spend(key K, n int) (retryAfter time.Duration, ok bool) {
	return b.spendFrom(key, n, n)
}

// spendFrom takes n tokens if the bucket has the first least of them. The rest may become a debt.
func (b *buckets[K]) spendFrom(key K, least, n int) (retryAfter time.Duration, ok bool) {
	if b == nil {
		return 0, true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	bucket, now, first := b.findBucket(key), time.Now(), min(least, b.burst)
	if !bucket.AllowN(now, first) {
		seconds := (float64(first) - bucket.TokensAt(now)) / float64(b.limit)
		return time.Duration(min(seconds, math.MaxInt32) * float64(time.Second)), false
	}
	for debt := n - first; debt > 0; debt -= b.burst {
		bucket.ReserveN(now, min(debt, b.burst))
	}
	return 0, true
}

// hasAny reports whether the bucket of key would allow one more.
func (b *buckets[K]) hasAny(key K) bool {
	if b == nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.findBucket(key).Tokens() >= 1
}

// findBucket returns the bucket of key, a full one if the key is new.
func (b *buckets[K]) findBucket(key K) *rate.Limiter {
	if bucket, ok := b.recent[key]; ok {
		return bucket
	}
	bucket, ok := b.older[key]
	if !ok {
		bucket = rate.NewLimiter(b.limit, b.burst)
	}
	if len(b.recent) >= maxBuckets/2 {
		b.older, b.recent = b.recent, make(map[K]*rate.Limiter)
	}
	b.recent[key] = bucket
	return bucket
}
