package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/tables"
)

// GetDrains lists the kept drains.
func (s *Incidents) GetDrains(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	var records []tables.Record
	r.View(func(replica *registry.Replica, _ time.Duration) {
		records = replica.Tables().ListIn(tables.Drains, r.NS)
	})
	list := []wire.Drain{}
	for _, record := range records {
		var d wire.Drain
		if json.Unmarshal([]byte(record.Value), &d) == nil {
			list = append(list, d)
		}
	}
	slices.SortFunc(list, func(a, b wire.Drain) int { return cmp.Compare(a.ID, b.ID) })
	return exchange.OK(wire.Drains{Drains: list}), nil
}

// PutDrain keeps a drain, and then drains the live lease. Every later lease begins drained.
func (s *Incidents) PutDrain(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	reason, author := f.Note()
	if err := prepareWrite(ctx, s.Service, r, access.PermissionManageIncidents, f.Done()); err != nil {
		return exchange.Response{}, err
	}

	var l lease.Lease
	s.Node.View(func(replica *registry.Replica, _ time.Duration) { l, _ = replica.Leases().Get(r.NS, r.ID) })
	if !l.Spec.ObeysKeptDrain(core.LatestRules) {
		return exchange.Response{}, problem.Invalid("id", "%s is a job or contends for a lock, so it gets no traffic: pause the job, or stop the program", r.ID)
	}

	d := wire.Drain{ID: r.ID, CreatedAt: s.now(), Author: authorOf(r, author), Reason: reason}
	err := s.commit(ctx, ledger.KeepDrain(r.NS, r.ID, &d), "kept drains")
	if r.Audit("drain_keep", err, "ns", r.NS, "id", r.ID); err == nil {
		err = s.SetState(ctx, r.NS, r.ID, lease.Draining)
	}
	return exchange.OK(d), err
}

// DeleteDrain ends a kept drain and that of the live lease, and returns it as it was.
func (s *Incidents) DeleteDrain(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := prepareWrite(ctx, s.Service, r, access.PermissionManageIncidents, nil); err != nil {
		return exchange.Response{}, err
	}
	var stored string
	s.Node.View(func(replica *registry.Replica, _ time.Duration) {
		stored = replica.Tables().Get(tables.Key{Table: tables.Drains, NS: r.NS, Name: r.ID})
	})
	var d wire.Drain
	if json.Unmarshal([]byte(stored), &d) != nil {
		return exchange.Response{}, wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("namespace %s keeps no drain of %s: rollcall drains lists them", r.NS, r.ID))
	}
	err := s.commit(ctx, ledger.KeepDrain(r.NS, r.ID, nil), "kept drains")
	if r.Audit("drain_end", err, "ns", r.NS, "id", r.ID); err == nil {
		err = s.SetState(ctx, r.NS, r.ID, lease.Alive)
	}
	return exchange.OK(d), err
}
