package ops

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// admitDrain checks and completes the state or the check of a patch.
func (s *Service) admitDrain(ctx context.Context, p *registry.Patch) error {
	if p.State == nil && p.Check == nil {
		return nil
	}

	var (
		l             lease.Lease
		kept, unknown bool
	)
	read := func(r *registry.Replica, _ time.Duration) {
		l, _ = r.Leases().Get(p.NS, p.ID)
		kept, unknown = r.Tables().KeepsDrain(p.NS, p.ID), p.Epoch > r.Revision()
	}

	// Another node may just have granted the lease, kept its drain, or committed a check. The drain of a
	// Consul service also rewrites its meta.
	undoes := p.State != nil && *p.State == lease.Alive
	if s.Node.View(read); undoes || unknown || catalog.IsMarked(&l) {
		if err := s.AwaitConsistency(ctx, backend.Leader); err != nil {
			return err
		}
		s.Node.View(read)
	}

	switch {
	case undoes && kept:
		return problem.Invalid(params.State, "%s has a kept drain: an operator ends it with rollcall drain --undo", p.ID)
	case p.Check != nil && catalog.IsMarked(&l):
		return problem.Invalid(params.Check, "%s was registered through the Consul API: report its checks there", p.ID)
	case p.Check != nil:
		return nil
	}
	s.Node.View(func(r *registry.Replica, _ time.Duration) { catalog.CompleteDrain(r, p) })
	return nil
}

// SetState drains the live lease of an id, or ends its drain. It does nothing if there is none.
func (s *Service) SetState(ctx context.Context, ns, id string, state lease.State) error {
	p := &registry.Patch{NS: ns, ID: id, State: &state}
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		l, _ := r.Leases().Get(ns, id)
		p.Epoch = l.Epoch
		catalog.CompleteDrain(r, p)
	})
	if p.Epoch == 0 {
		return nil
	}
	_, err := s.Commit(ctx, p)
	return err
}
