// Package rest has the handlers of the plain HTTP routes, one type per topic. The table of
// routes in package api names them.
package rest

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Leases serves the routes of single leases, and batches of heartbeats.
type Leases struct{ *ops.Service }

const (
	headerIfNoneMatch    = "If-None-Match"
	headerIdempotencyKey = "Idempotency-Key"
)

// Register registers the id in the path, or a new id if the route has none. With If-None-Match: *
// it does not take over an id that is alive.
func (s *Leases) Register(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	l, err := registrationOf(r)
	if err != nil {
		return exchange.Response{}, err
	}
	if r.ID == "" {
		l.ID, l.MadeID = ops.MakeID(r.NS, l.Key), true
	}
	grant, created, err := s.RegisterLease(ctx, l, r.Members())
	if err != nil {
		return exchange.Response{}, err
	}
	if created && r.ID == "" {
		r.Header.Set("Location", exchange.Location(wire.PathLeases+"/"+url.PathEscape(l.ID), r.NS))
	}
	status := exchange.GrantStatus(created)
	if r.WantsCBOR() {
		return exchange.Response{Status: status, Body: grant}, nil
	}
	r.Scratch = render.AppendGrant(r.Scratch[:0], &grant)
	return exchange.Response{Status: status, Raw: r.Scratch}, nil
}

// PostRegistrations registers many leases at once.
func (s *Leases) PostRegistrations(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	l, err := registrationOf(r)
	if err != nil {
		return exchange.Response{}, err
	}
	done, err := s.RegisterLeases(ctx, l, r.Members())
	return exchange.OK(done), err
}

// registrationOf reads the path and the headers of a registration.
func registrationOf(r *exchange.Request) (*ops.Registration, error) {
	key, err := r.HeaderOnce(headerIdempotencyKey, wire.MaxKey)
	if err != nil {
		return nil, err
	}
	match := r.HTTP.Header.Values(headerIfNoneMatch)
	if len(match) > 1 || len(match) == 1 && match[0] != "*" {
		return nil, problem.Invalid(headerIfNoneMatch, "%s: a registration accepts only *", headerIfNoneMatch)
	}
	return &ops.Registration{Who: r.AuditedCaller(), From: r.Source(), NS: r.NS, ID: r.ID, Key: key, OnlyAbsent: len(match) > 0}, nil
}

// GetLease returns a lease, or the certificate of its end while that is kept.
func (s *Leases) GetLease(_ context.Context, r *exchange.Request) (a exchange.Response, err error) {
	r.View(func(replica *registry.Replica, mono time.Duration) {
		if l, ok := replica.Leases().Get(r.NS, r.ID); ok {
			a.Body = s.ShowLive(&l, replica, mono)
		} else if c, ok := replica.History().EndRecord(r.NS, r.ID); ok {
			a.Body = render.Gone(&c)
		}
	})
	if a.Body == nil {
		return a, problem.NoLease(r.NS, r.ID)
	}
	a.Status = http.StatusOK
	return a, nil
}

// PatchLease changes what the body names.
func (s *Leases) PatchLease(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	lease, err := s.UpdateLease(ctx, r.AuditedCaller(), r.Source(), r.NS, r.ID, r.Members())
	return exchange.OK(lease), err
}

// DeleteLease ends a lease: its holder names the epoch and may report a failure, an operator says evict=true.
func (s *Leases) DeleteLease(ctx context.Context, r *exchange.Request) (_ exchange.Response, err error) {
	epoch, evicts := endingEpoch(&r.Query)
	failed, reason := r.Query.Failure()
	if failed && evicts {
		r.Query.Fail(params.Failed, "evict and failed are both given: only the holder, with its epoch, leaves as failed")
	}
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	var certificate *wire.Certificate
	if evicts {
		certificate, err = s.EvictLease(ctx, r.Caller, r.NS, r.ID)
		r.Audit("evict", err, "ns", r.NS, "id", r.ID)
	} else {
		certificate, err = s.LeaveLease(ctx, r.AuditedCaller(), registry.Leave{NS: r.NS, ID: r.ID, Epoch: epoch, Failed: failed, Reason: reason})
	}
	return exchange.OK(certificate), err
}

// endingEpoch reads the query of a DELETE, which has either epoch or evict=true. A problem
// is left in q.
func endingEpoch(q *params.Query) (epoch uint64, evicts bool) {
	switch byHolder, byOperator := q.Values.Has(params.Epoch), q.Values.Has(params.Evict); {
	case byHolder && byOperator:
		q.Fail(params.Evict, "evict and epoch are both given: want one of them")
	case !byHolder && !byOperator:
		q.Fail(params.Epoch, "epoch is missing: send the holder's epoch to end the lease, or evict=true as an operator")
	}
	return q.Integer(params.Epoch, 1, wire.Unknown, 0), q.Yes(params.Evict)
}

// PostHeartbeat renews one lease.
func (s *Leases) PostHeartbeat(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	b, err := params.DecodeBeat(r.Body, r.Media)
	if err != nil {
		return exchange.Response{}, err
	}
	if err := s.Access.ConfirmRenewal(ctx, r.Caller); err != nil {
		return exchange.Response{}, err
	}
	lapsed, err := s.AdmitRenewal(r.Caller, r.NS, r.ID, b.Epoch)
	if err == nil {
		err = s.EndMemberships(ctx, lapsed)
	}
	if err != nil {
		return exchange.Response{}, err
	}

	b.Background = isBackground(r)
	renewed, waited, err := s.Renew(new(backend.RenewalWaiter), r.NS, r.ID, b)
	r.Start = r.Start.Add(waited) // metrics and logs leave the wait out
	if err != nil {
		return exchange.Response{}, err
	}
	if r.WantsCBOR() {
		return exchange.OK(renewed), nil
	}
	r.Scratch = render.AppendRenewed(r.Scratch[:0], &renewed)
	return exchange.Response{Status: http.StatusOK, Raw: r.Scratch}, nil
}

func isBackground(r *exchange.Request) bool {
	return strings.EqualFold(r.HTTP.Header.Get(wire.HeaderBackground), "true")
}

// PostHeartbeats renews many leases of one namespace.
func (s *Leases) PostHeartbeats(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	beats, err := params.DecodeBeats(r.Body, r.Media)
	if err != nil {
		return exchange.Response{}, err
	}
	options := params.BatchOptions{RTT: params.ParseRTT(r.HTTP.Header.Get(wire.HeaderRTT)), Background: isBackground(r)}
	batch, _, err := s.RenewBatch(ctx, r.Caller, r.NS, beats, options)
	if err != nil {
		return exchange.Response{}, err
	}
	r.Start = r.Start.Add(time.Duration(batch.WaitedMS) * time.Millisecond) // metrics and logs leave the wait out
	if r.WantsCBOR() {
		return exchange.OK(batch), nil
	}
	r.Scratch = render.AppendBatch(r.Scratch[:0], &batch)
	return exchange.Response{Status: http.StatusOK, Raw: r.Scratch}, nil
}
