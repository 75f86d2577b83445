package clientsdk

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/lockname"
)

// LockOption changes how a lock is acquired and held.
type LockOption func(*lockRequest)

// LockTTL sets the TTL of the lock's lease, 10 s by default. A holder that crashes blocks the
// lock for that long. A shorter TTL makes shorter network faults cost the lock.
func LockTTL(ttl time.Duration) LockOption { return func(r *lockRequest) { r.reg.TTL = ttl } }

// LockLimit lets up to n callers hold the lock at once, 1 by default and 1,000 at most. If callers
// name different limits, the lowest limit among the holders applies.
func LockLimit(n int) LockOption { return func(r *lockRequest) { r.limit = n } }

// LockAddress tells others where to reach the holder, like Registration.Address.
func LockAddress(address string) LockOption { return func(r *lockRequest) { r.reg.Address = address } }

// LockMeta attaches meta to the lock's lease, for others to read.
func LockMeta(meta map[string]string) LockOption { return func(r *lockRequest) { r.reg.Meta = meta } }

// LockStopMargin sets how long the holder has to stop: its context ends that long before the lease
// can expire. The default is a quarter of the TTL, and the maximum is half of it. A longer margin
// leaves less time to retry a renewal, so raise the TTL with it.
func LockStopMargin(d time.Duration) LockOption { return func(r *lockRequest) { r.margin = d } }

// LockHealth takes the lock from a holder that hangs. While the lock is held, check is called
// before every renewal, and must return within a sixth of the TTL. No renewal is sent while it
// fails. If that lasts until the stop margin begins, the lock is lost with an *UnwellError.
//
// Go cannot kill hung work, so the lease is then left to expire. If the work stops, its release
// hands the lock on sooner, and counts as a failure. [Client.Close] does not wait for a hung check.
func LockHealth(check func(context.Context) error) LockOption {
	return func(r *lockRequest) { r.health = check }
}

// LockMaxHold limits how long the holder may work. After d, the lock is lost with ErrMaxHold, and
// its lease is left to expire as for [LockHealth]. 0 means no limit.
func LockMaxHold(d time.Duration) LockOption { return func(r *lockRequest) { r.maxHold = d } }

// LockMinHold keeps the lock until d after it was acquired, so that a machine whose timer fires a
// little later does not run a short job again. [Lock.Release] and [Client.Lead] wait that long.
// If their context ends first, the client waits in the background, but not beyond [Client.Close].
// Use it with [Client.TryAcquire], which then retries for only half of d.
func LockMinHold(d time.Duration) LockOption { return func(r *lockRequest) { r.minHold = d } }

// LockPerRequest marks a lock that guards one request, order or file, and that nobody may take again.
// It gets no metrics and no incident of its own. If holders die or fail, their host gets one warning,
// which ends by itself. The lock excludes callers with and without the option alike.
func LockPerRequest() LockOption { return func(r *lockRequest) { r.perRequest = true } }

// lockRequest says for which lock a lease contends. The zero value is for none.
type lockRequest struct {
	name   string
	key    string // identifies the lock in the cluster; see package lockname
	try    bool
	limit  int
	margin time.Duration
	reg    *Registration // a pointer, because each Lease has a lockRequest

	deadline time.Time // of the wait; zero if it has none

	health           func(context.Context) error
	minHold, maxHold time.Duration
	scoped           bool // Lead releases the lock, so the caller cannot forget to
	perRequest       bool
}

// expectsHangs reports whether the lock is to pass on even if its holder never releases it.
func (r *lockRequest) expectsHangs() bool { return r.health != nil || r.maxHold > 0 }

func newLockRequest(name string, try bool, options []LockOption) lockRequest {
	r := lockRequest{name: name, key: lockname.Key(name), try: try, reg: &Registration{SingleEpoch: true}}
	for _, option := range options {
		option(&r)
	}
	if r.key != name {
		r.reg.Meta = maps.Collect(maps.All(r.reg.Meta)) // a copy that is never nil
		r.reg.Meta[lockname.MetaKey] = name
	}
	return r
}

func checkLockName(name string) error {
	if err := lockname.Check(name); err != nil {
		return invalidField("lock", err.Error())
	}
	return nil
}

// checkLockNamespace fails if rollcall lock would use a different namespace in the same
// environment. The program and the command would each hold a lock, and both would run.
func (c *Client) checkLockNamespace() error {
	if c == nil || c.config.ignoredNamespace == "" {
		return nil
	}
	return invalidField("ns", fmt.Sprintf("ROLLCALL_NS is %q, which ConfigFromEnv does not apply: set Config.Namespace, or call Config.WithEnvNamespace", c.config.ignoredNamespace))
}

func (r *lockRequest) checkHolds() error {
	if d := min(r.minHold, r.maxHold); d < 0 {
		return invalidField("hold", fmt.Sprintf("LockMinHold or LockMaxHold is %v: want 0 or more", d))
	}
	return nil
}

// checkMargin refuses a stop margin that does not fit a TTL; 0 is a TTL that is not known yet.
func (r *lockRequest) checkMargin(ttl time.Duration) error {
	if r.margin < 0 || ttl > 0 && r.margin > ttl/2 {
		return invalidField("margin", fmt.Sprintf("the stop margin is %v: want 0 to %v, which is half of the TTL", r.margin, cmp.Or(ttl, wire.DefaultTTL)/2))
	}
	return nil
}

// stopMargin returns the margin for a lease of that TTL.
func (r *lockRequest) stopMargin(ttl time.Duration) time.Duration { return cmp.Or(r.margin, ttl/4) }
