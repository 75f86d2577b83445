// Package rest has the handlers of the plain HTTP routes, one type per topic. The table of
// routes in package api names them.
package rest

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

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

// PutLease registers the id in the path.
func (s *Leases) PutLease(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	key, err := r.HeaderOnce(headerIdempotencyKey, wire.MaxKey)
	if err != nil {
		return exchange.Response{}, err
	}
	return s.registerWithKey(ctx, r, r.ID, key)
}

// PostLease registers a lease under a new id.
func (s *Leases) PostLease(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	key, err := r.HeaderOnce(headerIdempotencyKey, wire.MaxKey)
	if err != nil {
		return exchange.Response{}, err
	}
	id := ops.MakeID(r.NS, key)
	a, err := s.registerWithKey(ctx, r, id, key)
	if err == nil && a.Status == http.StatusCreated {
		r.Header.Set("Location", wire.PathLeases+"/"+id+"?"+url.Values{params.NS: {r.NS}}.Encode())
	}
	return a, err
}

func (s *Leases) registerWithKey(ctx context.Context, r *exchange.Request, id, key string) (exchange.Response, error) {
	onlyAbsent, err := onlyIfAbsent(r)
	if err != nil {
		return exchange.Response{}, err
	}
	f, err := r.Members()
	if err != nil {
		return exchange.Response{}, err
	}
	grant, created, err := s.RegisterLease(ctx, &ops.Registration{Who: r.AuditedCaller(), NS: r.NS, ID: id, Key: key, OnlyAbsent: onlyAbsent}, f)
	if err != nil {
		return exchange.Response{}, err
	}
	return granted(r, &grant, created), nil
}

// onlyIfAbsent tells whether the registration has If-None-Match: *, so that it does not
// take over an id that is alive.
func onlyIfAbsent(r *exchange.Request) (bool, error) {
	given := r.HTTP.Header.Values(headerIfNoneMatch)
	if len(given) == 0 {
		return false, nil
	}
	if len(given) > 1 || given[0] != "*" {
		return false, problem.Invalid(headerIfNoneMatch, "%s: a registration takes * only", headerIfNoneMatch)
	}
	return true, nil
}

// GetLease returns a lease, or the certificate of its end while that is kept.
func (s *Leases) GetLease(_ context.Context, r *exchange.Request) (a exchange.Response, err error) {
	r.View(func(replica *registry.Replica, mono time.Duration) {
		if l, ok := replica.Lease(r.NS, r.ID); ok {
			a.Body = s.ShowLive(&l, replica, mono)
		} else if c, ok := replica.Certificate(r.NS, r.ID); ok {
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
	f, err := r.Members()
	if err != nil {
		return exchange.Response{}, err
	}
	lease, err := s.UpdateLease(ctx, r.AuditedCaller(), r.NS, r.ID, f)
	return exchange.OK(lease), err
}

// DeleteLease ends a lease: its holder names the epoch, an operator says evict=true.
func (s *Leases) DeleteLease(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	epoch, evicts, err := endingEpoch(r)
	if err != nil {
		return exchange.Response{}, err
	}
	var certificate *wire.Certificate
	if evicts {
		certificate, err = s.EvictLease(ctx, r.Caller, r.NS, r.ID)
		r.Audit("evict", err, "ns", r.NS, "id", r.ID)
	} else {
		certificate, err = s.LeaveLease(ctx, r.AuditedCaller(), r.NS, r.ID, epoch)
	}
	return exchange.OK(certificate), err
}

// endingEpoch reads the query of a DELETE, which has either epoch or evict=true.
func endingEpoch(r *exchange.Request) (epoch uint64, evicts bool, err error) {
	_, byHolder := r.Query.Get(params.Epoch)
	evict, byOperator := r.Query.Get(params.Evict)
	switch {
	case byHolder && byOperator:
		return 0, false, problem.Invalid(params.Evict, "evict and epoch are both given: want one of them")
	case byOperator && evict != strconv.FormatBool(true):
		return 0, false, problem.Invalid(params.Evict, "evict %s: want true", problem.Quote(evict))
	case byOperator:
		return 0, true, nil
	case !byHolder:
		return 0, false, problem.Invalid(params.Epoch, "epoch is missing: the holder's epoch ends the lease, or evict=true by an operator")
	}
	epoch, err = r.Query.Integer(params.Epoch, 1, wire.Unknown, 0)
	return epoch, false, err
}

// granted returns the answer to a registration.
func granted(r *exchange.Request, grant *wire.Grant, created bool) exchange.Response {
	status := exchange.GrantStatus(created)
	if r.WantsCBOR() {
		return exchange.Response{Status: status, Body: *grant}
	}
	r.Scratch = render.AppendGrant(r.Scratch[:0], grant)
	return exchange.Response{Status: status, Raw: r.Scratch}
}

// PostHeartbeat renews one lease.
func (s *Leases) PostHeartbeat(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	b, err := params.DecodeBeat(r.Body, r.Media)
	if err != nil {
		return exchange.Response{}, err
	}
	result, revision, err := s.Node.Beat(ctx, r.NS, r.ID, b.Epoch, b.Seq)
	renewed, err := s.FinishBeat(r.NS, r.ID, b, result, revision, err)
	if err != nil {
		return exchange.Response{}, err
	}
	return renewedResponse(r, &renewed), nil
}

func renewedResponse(r *exchange.Request, renewed *wire.Renewed) exchange.Response {
	if r.WantsCBOR() {
		return exchange.Response{Status: http.StatusOK, Body: *renewed}
	}
	r.Scratch = render.AppendRenewed(r.Scratch[:0], renewed)
	return exchange.Response{Status: http.StatusOK, Raw: r.Scratch}
}

// PostHeartbeats renews many leases of one namespace.
func (s *Leases) PostHeartbeats(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	beats, err := params.DecodeBeats(r.Body, r.Media)
	if err != nil {
		return exchange.Response{}, err
	}
	batch, _, err := s.RenewBatch(ctx, r.Caller, r.NS, beats)
	if err != nil {
		return exchange.Response{}, err
	}
	if r.WantsCBOR() {
		return exchange.OK(batch), nil
	}
	r.Scratch = render.AppendBatch(r.Scratch[:0], &batch)
	return exchange.Response{Status: http.StatusOK, Raw: r.Scratch}, nil
}
