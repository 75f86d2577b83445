package clientsdk

import (
	"context"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/notify"
)

// Update changes the fields of the lease that the patch sets. The client sets the epoch of
// the patch. If the lease has to be registered again later, it keeps the changes.
func (l *Lease) Update(ctx context.Context, patch wire.Patch) (*wire.Lease, error) {
	h := l.currentHold()
	if patch.Epoch = h.liveEpoch(); patch.Epoch == 0 {
		return nil, ErrNotHeld
	}
	patch = splitPatch(patch)
	lease, err := l.client.Patch(ctx, h.id, l.withOwnAddress(ctx, patch))
	switch {
	case err == nil:
		l.rememberPatch(patch)
	case lostBy(err, h.id, h.epoch) != nil:
		notify.Wake(l.renewNow) // the answer to the heartbeat makes the keeper call OnLost
	}
	return lease, err
}

// withOwnAddress adds the address of this machine to a patch that sets a port, if the lease
// has no address.
func (l *Lease) withOwnAddress(ctx context.Context, patch wire.Patch) wire.Patch {
	address := l.currentRegistration().Address
	if patch.Address != nil {
		address = *patch.Address
	}
	if patch.Port == nil || address != "" {
		return patch
	}
	if own := l.client.orOwnAddress(ctx, "", *patch.Port, l.client.endpoints); own != "" {
		patch.Address = &own
	}
	return patch
}

// Drain marks the lease as draining. It stays alive, but should get no new work.
func (l *Lease) Drain(ctx context.Context) (*wire.Lease, error) {
	return l.Update(ctx, wire.Patch{State: new(stateDraining)})
}

// rememberPatch applies a patch to the registration, so that later grants have the changes
// too.
func (l *Lease) rememberPatch(p wire.Patch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.State != nil {
		l.drain = *p.State == stateDraining
	}
	if p.Tags != nil {
		l.reg.Tags = slices.Clone(*p.Tags)
	}
	if p.Meta != nil {
		l.reg.Meta = *p.Meta
		l.reg = l.reg.clone()
	}
	if p.Address != nil {
		l.reg.Address = *p.Address
	}
	if p.Port != nil {
		l.reg.Port = *p.Port
	}
}

// wasDrained reports whether the application has drained the lease.
func (l *Lease) wasDrained() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.drain
}

// currentRegistration returns a copy of the registration with all later changes.
func (l *Lease) currentRegistration() Registration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reg.clone()
}
