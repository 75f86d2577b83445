package clientsdk

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// What the commands and the agent reach through package private.
type (
	registrationShared = private.Field[holding.Options]
	leaseShared        = private.Field[holding.Lease]
	lockShared         = private.Field[holding.Hold]
)

// key returns holding.Options.Key.
func (r Registration) key() string { return private.Of(r.registrationShared).Key }

// leaseInternals implements holding.Lease.
type leaseInternals struct{ lease *Lease }

func (i leaseInternals) TTL() time.Duration       { return i.lease.TTL() }
func (i leaseInternals) Remaining() time.Duration { return i.lease.remaining() }
func (i leaseInternals) LastError() error         { return i.lease.currentStatus().Err }
func (i leaseInternals) IsReconnecting() bool     { return i.lease.currentStatus().State == Reconnecting }
func (i leaseInternals) Stop(cause error)         { i.lease.cancel(cause) }

// lockInternals implements holding.Hold.
type lockInternals struct{ lock *Lock }

func (i lockInternals) TTL() time.Duration { return i.lock.lease.TTL() }

func (i lockInternals) Remaining() time.Duration {
	lease := i.lock.lease
	h := lease.currentHold()

	wasTaken := h.lost != nil && (h.lost.cause == wire.CauseEvicted || h.lost.cause == wire.CauseReplaced)
	if wasTaken && !i.lock.released.Load() {
		h.ended = false // the cluster blocks the slot
	}
	return h.remaining(lease.client.clock)
}
