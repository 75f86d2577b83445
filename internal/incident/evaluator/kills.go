package evaluator

import (
	"time"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
)

// fateOf implements incident.Config.Fate.
func (f *follower) fateOf(epoch uint64) (fate expiry.Fate) {
	f.view(func(r *registry.Replica, mono time.Duration) { fate = r.Expiry().FateOf(epoch, mono) })
	return fate
}

// replacedDetails returns incident.Details.Replaced. The old holder may have run on another machine than the new one.
func replacedDetails(ended *lease.EndRecord) *incident.Details {
	if ended.Cause != lease.CauseReplaced || ended.LastSeq == 0 {
		return nil
	}

	spec, _ := ended.Spec()
	return &incident.Details{
		Address: spec.Address, Port: int(spec.Port), Tags: spec.Tags, Parent: spec.Parent.ID, Host: hostOf(&spec),
		TTLMS: int64(ended.TTL), Renewed: true,
	}
}

// applyKills adds the failures of the takeovers whose old holders have stayed silent.
func (f *follower) applyKills() error {
	for _, kill := range f.engine.TakeKills() {
		f.engine.ApplyKill(kill)
		if err := f.advance(f.engine.Now(), f.wall); err != nil { // it keeps a step that is full
			return err
		}
	}
	return nil
}
