package clientsdk

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Registration says what a program registers, and how its lease is kept.
type Registration struct {
	ID      string // unique in the namespace; if it is "", the cluster makes an id, which the lease keeps
	Service string

	// Address and Port are where others reach the service. Address can contain both, as
	// "HOST:PORT". If Port is set and Address is empty or one like 0.0.0.0, the client
	// registers the address from which this machine reaches the cluster. If Address
	// contains a port that differs from Port, both are registered as they are.
	Address string
	Port    int

	Tags []string
	Meta map[string]string

	// TTL is how long the lease lasts without a renewal: 500 ms to 24 h. 0 means the
	// default of the cluster, which is 10 s unless configured. This documentation calls it
	// T. The client renews the lease every T/3. With a shorter TTL, the end of a process is
	// noticed sooner, but there are more heartbeats, and shorter faults can end the lease.
	TTL time.Duration

	// Owner is the person to whom the lease belongs. See [Client.Owner] and [Client.Follow].
	Owner string

	// OwnerStatus is [ChooseStatus] in the first registration of a device, so that an invisible person
	// never shows as online. "" keeps the status that the person chose last.
	OwnerStatus string

	// Idle says that nobody is using the device. A person whose devices are all idle is away instead
	// of online. wire.Patch.Idle changes it.
	Idle bool

	// Parent makes the lease end for good when that epoch of another lease ends. The client
	// still renews it, with a TTL of 10 s unless TTL is set. It is for a parent that another
	// process keeps; the children of [Lease.AddChild] need no heartbeats.
	Parent *wire.Parent

	// LeaveOnClose ends the lease that long after [Client.Close], unless the id is registered
	// again in the meantime: 1 ms to 1 min. It needs Config.Session. With 0, after a crash, or
	// if the session has no connection at that time, the lease expires after T.
	LeaveOnClose time.Duration

	// Exclusive makes the registration fail if the id is alive. Without Exclusive, the newest
	// registration of an id takes it over, and the previous holder loses it. To let only one
	// process run, use [Client.Lead].
	Exclusive bool

	// Reclaim registers the id again after another process has taken it over or given it
	// back, or an operator has evicted it. Without Reclaim, the lease ends for good in
	// these cases. The client waits for at least T, longer each time, and then takes the id
	// only if it is free. This is no lock: the first registration still takes the id over.
	Reclaim bool

	// SingleEpoch ends the lease for good however it is lost. Without it, the client registers
	// an expired lease again, under a new epoch. It overrides Reclaim.
	SingleEpoch bool

	// Key is the Idempotency-Key of the registration. A process that has stored it continues the
	// same epoch after a restart, as long as that is alive; the lease then keeps the fields of its
	// first registration. A key stands for one epoch, so it implies SingleEpoch, and once that
	// epoch has ended the registration fails with a *LostError. Two processes must not use one key
	// at the same time. "" means a random key for each epoch.
	Key string

	// Continues is the last epoch of this holder: if that lease was drained, so is the new one. It
	// is only needed with SingleEpoch or Key. When the client registers again, it names the epoch itself.
	Continues uint64

	// ChooseAddress is called before each registration that has an address or a port. It gets the
	// address that the client would register, and returns the one to register. nil changes nothing.
	ChooseAddress func(ctx context.Context, address string) string

	// Health is called before the registration and before every renewal. As long as it
	// returns an error, the lease is not renewed, and so it finally expires. Health must
	// return when its context ends. nil means that the application is always healthy.
	Health func(context.Context) error

	// HealthTimeout is how long one call of Health may take. The default is T/6, which is
	// also the maximum.
	HealthTimeout time.Duration

	// The callbacks are called in order, one at a time. A slow callback does not delay
	// heartbeats. If a callback panics or calls runtime.Goexit, as t.Fatal does, that ends
	// only this call and is logged. nil: not called.
	OnState   func(Status)     // after every change of state; also once when the first registration has failed three times, with the reason
	OnLost    func(*LostError) // each time the cluster has ended the lease, even if the client registers it again
	OnQuality func(Quality)    // when Quality.Level has changed
}

// expectedTTL returns the TTL that the grant will probably have.
func (r *Registration) expectedTTL() time.Duration {
	if r.TTL > 0 {
		return max(r.TTL, wire.MinTTL)
	}
	return wire.DefaultTTL
}

// toWire returns the body of a registration request.
func (r *Registration) toWire() wire.Registration {
	w := wire.Registration{
		Service: r.Service, Address: r.Address, Port: r.Port,
		Tags: r.Tags, Meta: r.Meta, TTLMS: wholeMS(r.TTL), Owner: r.Owner, Parent: r.Parent, Idle: r.Idle,
	}
	if r.Parent != nil && r.TTL == 0 { // without a TTL it would outlive this process
		w.TTLMS = wire.DefaultTTL.Milliseconds()
	}
	if r.LeaveOnClose != 0 {
		w.LeaveOnCloseMS = new(wholeMS(r.LeaveOnClose))
	}
	return w
}

// wholeMS converts a TTL to milliseconds and rounds it away from 0. So a TTL that is too
// short is refused by the cluster; rounded to 0, it would mean the default.
func wholeMS(d time.Duration) int64 {
	ms := d.Milliseconds()
	switch rest := d % time.Millisecond; {
	case rest > 0:
		return ms + 1
	case rest < 0:
		return ms - 1
	}
	return ms
}

// clone returns a copy that shares no memory with the caller.
func (r Registration) clone() Registration {
	r.Tags = slices.Clone(r.Tags)
	r.Meta = maps.Clone(r.Meta)
	if r.Parent != nil {
		r.Parent = new(*r.Parent)
	}
	return r
}
