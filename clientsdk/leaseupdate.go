package clientsdk

import (
	"context"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// Update changes the fields of the lease that the patch sets. The client sets the epoch of
// the patch. If the lease has to be registered again later, it keeps the changes; but see
// [ChooseStatus].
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
		l.renewNow() // the answer to the heartbeat makes the keeper call OnLost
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
	if own := l.client.orOwnAddress(ctx, "", *patch.Port, l.client.transport.Endpoints); own != "" {
		patch.Address = &own
	}
	return patch
}

// Drain marks the lease as draining. It stays alive, but should get no new work.
func (l *Lease) Drain(ctx context.Context) (*wire.Lease, error) {
	return l.Update(ctx, wire.Patch{State: new(stateDraining)})
}

// MergeMeta returns a patch that sets the keys of set, removes those of remove, and keeps the
// other keys of a lease's meta.
func MergeMeta(set map[string]string, remove ...string) wire.Patch {
	changes := make(map[string]*string, len(set)+len(remove))
	for key, value := range set {
		changes[key] = &value
	}
	for _, key := range remove {
		changes[key] = nil
	}
	return wire.Patch{MergeMeta: &changes}
}

// rememberPatch applies a patch to the registration, so that later grants have the changes
// too.
func (l *Lease) rememberPatch(p wire.Patch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.State != nil {
		l.drain.Store(*p.State == stateDraining)
	}
	l.reg.applyPatch(p)
}

// applyPatch replaces the fields that a patch changes. It does not modify Tags or Meta in place.
func (r *Registration) applyPatch(p wire.Patch) {
	if p.Tags != nil {
		r.Tags = slices.Clone(*p.Tags)
	}
	if p.Meta != nil {
		r.Meta = maps.Clone(*p.Meta)
	}
	if p.MergeMeta != nil {
		merged := map[string]string{}
		maps.Copy(merged, r.Meta)
		for key, value := range *p.MergeMeta {
			if delete(merged, key); value != nil {
				merged[key] = *value
			}
		}
		r.Meta = merged
	}
	if p.Address != nil {
		r.Address = *p.Address
	}
	if p.Idle != nil {
		r.Idle = *p.Idle
	}
	if p.Port != nil {
		r.Port = *p.Port
	}
}

// currentRegistration returns a copy of the registration with all later changes.
func (l *Lease) currentRegistration() Registration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reg.clone()
}
