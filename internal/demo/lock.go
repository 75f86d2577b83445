package demo

import (
	"errors"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

const (
	lockName = "reports/daily"
	lockTTL  = 6 * time.Second
)

func contenders() (all []program) {
	for _, host := range []string{"reporter-1", "reporter-2", "reporter-3"} {
		all = append(all, program{id: host, kind: thing.Lock, name: host, start: func(r *clientRun) {
			r.tasks.Go(func() {
				for again := true; again; again = backoff.Sleep(r.ctx, retryPause) {
					r.contend(host)
				}
			})
		}})
	}
	return all
}

// contend joins the queue of the lock, and renews its lease until that or the process ends. It uses the plain calls,
// because Client.Lead names a contender after the real host, which would hide the handover.
func (r *clientRun) contend(host string) {
	key := lockname.Key(lockName)
	id := lockname.NewID(key, host, false)
	reg := wire.Registration{Lock: key, TTLMS: lockTTL.Milliseconds(), Meta: map[string]string{lockname.MetaKey: lockName, hostname.MetaKey: host}}
	grant, err := r.sdk.Grant(r.ctx, id, reg, clientsdk.GrantOptions{Key: id})
	if err != nil {
		return
	}

	r.holds.Store(grant.LockState == wire.LockHeld)
	defer r.holds.Store(false)
	r.ready.Store(true)

	beat := wire.Heartbeat{Epoch: grant.Epoch}
	for pause := lockTTL / 3; backoff.Sleep(r.ctx, pause); {
		beat.Seq++
		switch _, err := private.Of(r.sdk).Heartbeat(r.ctx, id, beat); {
		case errors.Is(err, wire.CodeLeaseEnded), errors.Is(err, wire.CodeLeaseNotFound):
			return
		case err != nil:
			pause = retryPause
		default:
			pause = lockTTL / 3
			r.holds.Store(r.holds.Load() || r.isHolder(id))
		}
	}
}

func (r *clientRun) isHolder(id string) bool {
	lock, err := r.sdk.LockState(r.ctx, lockName)
	return err == nil && slices.ContainsFunc(lock.Holders, func(l wire.Lease) bool { return l.ID == id })
}
