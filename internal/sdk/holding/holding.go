// Package holding has what the commands and the agent need of a lease beyond the Go SDK's API.
// Package private passes it.
package holding

import "time"

// Options are the unexported part of a clientsdk.Registration.
type Options struct {
	// Key is the Idempotency-Key of the registration. A process that has stored it continues the
	// same epoch after a restart, as long as that is alive; the lease then keeps the fields of its
	// first registration. A key stands for one epoch, so it implies SingleEpoch, and once that
	// epoch has ended the registration fails with a *LostError. Two processes must not use one key
	// at the same time. "" means a random key for each epoch.
	Key string

	// Continues is the last epoch of this holder: if that lease was drained, so is the new one. It
	// is only needed with Key. When the client registers again, it names the epoch itself.
	Continues uint64

	// NoHost keeps the client from naming this machine in the meta.
	NoHost bool
}

// Hold is the unexported part of a clientsdk.Lock, and what it has in common with a lease.
type Hold interface {
	// TTL returns the TTL that the cluster has granted.
	TTL() time.Duration

	// Remaining returns how long the lease or the lock's slot is certainly held, even if no further
	// renewal is acknowledged. On Linux, the time in which the machine sleeps counts too.
	Remaining() time.Duration
}

// Lease is the unexported part of a clientsdk.Lease.
type Lease interface {
	Hold

	// LastError returns why the last registration, renewal or health check has failed, or nil.
	LastError() error

	// IsReconnecting reports whether the state is Reconnecting now. OnState may hear of it later.
	IsReconnecting() bool

	// Stop ends the renewals without a release, so that another process can continue the epoch.
	// The lease's Err becomes cause.
	Stop(cause error)
}
