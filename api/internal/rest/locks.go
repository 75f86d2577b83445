package rest

import (
	"context"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// Locks serves the routes that read locks. Contenders join and leave through the lease routes.
type Locks struct{ *ops.Service }

// GetTurn tells a contender whether it holds its lock. With wait_ms it waits for that.
//
// A quorum confirms every "held". If the lock passes on while the request waits, the handover's
// commit is the confirmation. If the replica shows the lock as held already, the replica may be
// stale, so the node makes a linearizable read first.
func (s *Locks) GetTurn(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if !r.Query.Values.Has(params.Epoch) {
		r.Query.Fail(params.Epoch, "epoch is missing: send the epoch of the contender's grant")
	}
	epoch, wait := r.Query.Integer(params.Epoch, 1, wire.Unknown, 0), r.Query.Wait(0)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	var turn registry.Result
	look := func(context.Context) (bool, uint64) {
		r.View(func(replica *registry.Replica, _ time.Duration) { turn = replica.Turn(r.NS, r.ID, epoch) })
		return turn.Code != core.Locked, 0
	}
	if done, _ := look(ctx); done && r.Reading.Level != backend.Linearizable {
		if err := r.Confirm(); err != nil {
			return exchange.Response{}, err
		}
	}
	err := longPoll(ctx, s.Service, r, core.Identity{NS: r.NS, ID: r.ID}, wait, look)
	if err != nil {
		return exchange.Response{}, err
	}
	state, err := ops.LockState(&turn, r.NS, r.ID, epoch)
	return exchange.OK(wire.Turn{ID: r.ID, Epoch: epoch, LockState: state}), err
}

// GetLock returns the holders and waiters of a lock. With wait_ms it waits until the lock's
// version is not the one that the request names.
func (s *Locks) GetLock(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	known, limit, wait := r.Query.Integer(params.Version, 0, wire.Unknown, 0), r.Query.Limit(), r.Query.Wait(0)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	key := lockname.Key(r.ID)
	var err error
	if wait > 0 {
		err = longPoll(ctx, s.Service, r, core.Identity{NS: r.NS, ID: key}, wait, func(context.Context) (changed bool, _ uint64) {
			r.View(func(replica *registry.Replica, _ time.Duration) {
				changed = replica.Locks().Status(r.NS, key, 0).Version != known
			})
			return changed, 0
		})
	}
	if err == nil {
		err = r.Reserve()
	}
	if err != nil {
		return exchange.Response{}, err
	}
	var shown wire.Lock
	r.Reading.Viewed = false // the response has the revision of the last view
	r.View(func(replica *registry.Replica, mono time.Duration) {
		shown = s.showLock(r.NS, replica.Locks().Status(r.NS, key, limit), replica, mono)
		if shown.LockName = r.ID; r.ID == key {
			shown.LockName = status.LockName(replica, r.NS, key)
		}
	})
	return exchange.OK(shown), nil
}

func (s *Locks) showLock(ns string, l lock.Status, replica *registry.Replica, mono time.Duration) wire.Lock {
	show := func(leases []lease.Lease) []wire.Lease {
		shown := make([]wire.Lease, len(leases))
		for i := range leases {
			shown[i] = s.ShowLive(&leases[i], replica, mono)
		}
		return shown
	}
	shown := wire.Lock{
		NS: ns, Name: l.Name, Version: l.Version, Holders: show(l.Holders), Waiters: show(l.Waiters), Waiting: l.Waiting,
		Blocked: make([]wire.BlockedSlot, len(l.Blocked)),
	}
	now := replica.ClusterNow(mono)
	for i, b := range l.Blocked {
		shown.Blocked[i] = wire.BlockedSlot{ID: b.ID, Epoch: b.Epoch, EndsInMS: int64(b.Until - min(b.Until, now))}
	}
	return shown
}

// maxPageHolders ends a page of locks early, since each lock may have wire.MaxLockLimit holders.
const maxPageHolders = 10_000

// GetLocks lists the locks that are in use.
func (s *Locks) GetLocks(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	p, err := beginPage(s.Service, r, params.ListKey("locks").With(r.NS))
	if err != nil {
		return exchange.Response{}, err
	}
	locks, more := listLocks(r, p)
	tag := pageTag(p, locks, more, func(tag *params.ETag, l *namedLock) {
		tag.Text(l.Name)
		tag.Number(l.Version)
	})
	if r.IsUnchanged(tag) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}
	body := wire.LocksPage{Locks: make([]wire.LockSummary, len(locks))}
	for i, l := range locks {
		body.Locks[i] = wire.LockSummary{Name: l.Name, LockName: l.lockName, Holders: append([]string{}, l.Holders...), Waiting: l.Waiting, Blocked: l.Blocked}
	}
	if more {
		body.NextCursor = p.nextCursor(r, locks[len(locks)-1].Name)
	}
	return exchange.OK(body), nil
}

// namedLock is a lock with its wire.LockSummary.LockName.
type namedLock struct {
	lock.Summary
	lockName string
}

// listLocks returns the locks of a page, and whether there are more.
func listLocks(r *exchange.Request, p listPage) (locks []namedLock, more bool) {
	holders := 0
	r.View(func(replica *registry.Replica, _ time.Duration) {
		replica.Locks().List(r.NS, p.from.After, func(l lock.Summary) bool {
			if more = len(locks) == p.limit || holders >= maxPageHolders; !more {
				locks, holders = append(locks, namedLock{l, status.LockName(replica, r.NS, l.Name)}), holders+len(l.Holders)
			}
			return !more
		})
	})
	return locks, more
}
