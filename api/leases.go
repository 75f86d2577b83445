package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

const (
	headerIfNoneMatch    = "If-None-Match"
	headerIdempotencyKey = "Idempotency-Key"
)

// putLease registers the id in the path.
func (s *Server) putLease(ctx context.Context, r *request) (answer, error) {
	key, err := r.headerOnce(headerIdempotencyKey, wire.MaxKey)
	if err != nil {
		return answer{}, err
	}
	return s.registerWithKey(ctx, r, r.param, key)
}

// postLease registers a lease under a new id.
func (s *Server) postLease(ctx context.Context, r *request) (answer, error) {
	key, err := r.headerOnce(headerIdempotencyKey, wire.MaxKey)
	if err != nil {
		return answer{}, err
	}
	id := makeID(r.ns, key)
	a, err := s.registerWithKey(ctx, r, id, key)
	if err == nil && a.status == http.StatusCreated {
		r.header.Set("Location", wire.PathLeases+"/"+id+"?"+url.Values{paramNS: {r.ns}}.Encode())
	}
	return a, err
}

func (s *Server) registerWithKey(ctx context.Context, r *request, id, key string) (answer, error) {
	onlyAbsent, err := r.onlyIfAbsent()
	if err != nil {
		return answer{}, err
	}
	f, err := r.fields()
	if err != nil {
		return answer{}, err
	}
	grant, created, err := s.registerLease(ctx, &newLease{who: r.auditedCaller(), ns: r.ns, id: id, key: key, onlyAbsent: onlyAbsent}, f)
	if err != nil {
		return answer{}, err
	}
	return r.granted(&grant, created), nil
}

// onlyIfAbsent tells whether the registration has If-None-Match: *, so that it does not
// take over an id that is alive.
func (r *request) onlyIfAbsent() (bool, error) {
	given := r.http.Header.Values(headerIfNoneMatch)
	if len(given) == 0 {
		return false, nil
	}
	if len(given) > 1 || given[0] != "*" {
		return false, invalid(headerIfNoneMatch, "%s: a registration takes * only", headerIfNoneMatch)
	}
	return true, nil
}

// getLease returns a lease, or the certificate of its end while that is kept.
func (s *Server) getLease(_ context.Context, r *request) (a answer, err error) {
	s.view(r, func(replica *registry.Replica, mono time.Duration) {
		if l, ok := replica.Lease(r.ns, r.param); ok {
			a.body = s.showLive(&l, replica, mono)
		} else if c, ok := replica.Certificate(r.ns, r.param); ok {
			a.body = showGone(&c)
		}
	})
	if a.body == nil {
		return a, (&refusal{code: registry.NotFound, ns: r.ns, id: r.param}).problem()
	}
	a.status = http.StatusOK
	return a, nil
}

// patchLease changes what the body names.
func (s *Server) patchLease(ctx context.Context, r *request) (answer, error) {
	f, err := r.fields()
	if err != nil {
		return answer{}, err
	}
	lease, err := s.updateLease(ctx, r.auditedCaller(), r.ns, r.param, f)
	return answer{status: http.StatusOK, body: lease}, err
}

// deleteLease ends a lease: its holder names the epoch, an operator says evict=true.
func (s *Server) deleteLease(ctx context.Context, r *request) (answer, error) {
	epoch, evicts, err := r.endingEpoch()
	if err != nil {
		return answer{}, err
	}
	var certificate *wire.Certificate
	if evicts {
		certificate, err = s.evictLease(ctx, r.caller, r.ns, r.param)
		s.audit(r, "evict", err, "ns", r.ns, "id", r.param)
	} else {
		certificate, err = s.leaveLease(ctx, r.auditedCaller(), r.ns, r.param, epoch)
	}
	return answer{status: http.StatusOK, body: certificate}, err
}

// endingEpoch reads the query of a DELETE, which has either epoch or evict=true.
func (r *request) endingEpoch() (epoch uint64, evicts bool, err error) {
	_, byHolder := r.query.get(paramEpoch)
	evict, byOperator := r.query.get(paramEvict)
	switch {
	case byHolder && byOperator:
		return 0, false, invalid(paramEvict, "evict and epoch are both given: want one of them")
	case byOperator && evict != strconv.FormatBool(true):
		return 0, false, invalid(paramEvict, "evict %s: want true", quote(evict))
	case byOperator:
		return 0, true, nil
	case !byHolder:
		return 0, false, invalid(paramEpoch, "epoch is missing: the holder's epoch ends the lease, or evict=true by an operator")
	}
	epoch, err = r.query.integer(paramEpoch, 1, wire.Unknown, 0)
	return epoch, false, err
}

// grantStatus returns the status of the answer to a registration: 201 when the id was not
// alive before.
func grantStatus(created bool) int {
	if created {
		return http.StatusCreated
	}
	return http.StatusOK
}

// granted returns the answer to a registration.
func (r *request) granted(grant *wire.Grant, created bool) answer {
	status := grantStatus(created)
	if wantsCBOR(r.http.Header["Accept"]) {
		return answer{status: status, body: *grant}
	}
	r.scratch = appendGrant(r.scratch[:0], grant)
	return answer{status: status, raw: r.scratch}
}

// appendGrant appends the JSON of an answer to a registration; neither ids nor
// namespaces have a character that JSON escapes.
func appendGrant(dst []byte, g *wire.Grant) []byte {
	dst = append(dst, `{"ns":"`...)
	dst = append(dst, g.NS...)
	dst = append(dst, `","id":"`...)
	dst = append(dst, g.ID...)
	dst = append(dst, `","epoch":`...)
	dst = strconv.AppendUint(dst, g.Epoch, 10)
	dst = append(dst, `,"seq":`...)
	dst = strconv.AppendUint(dst, g.Seq, 10)
	dst = append(dst, `,"ttl_ms":`...)
	dst = strconv.AppendInt(dst, g.TTLMS, 10)
	dst = append(dst, `,"expires_in_ms":`...)
	dst = strconv.AppendInt(dst, g.ExpiresInMS, 10)
	dst = append(dst, `,"heartbeat_every_ms":`...)
	dst = strconv.AppendInt(dst, g.HeartbeatEveryMS, 10)
	dst = append(dst, `,"revision":`...)
	dst = strconv.AppendUint(dst, g.Revision, 10)
	dst = append(dst, `,"pending":`...)
	dst = strconv.AppendInt(dst, int64(g.Pending), 10)
	if g.ReplacedEpoch != 0 {
		dst = append(dst, `,"replaced_epoch":`...)
		dst = strconv.AppendUint(dst, g.ReplacedEpoch, 10)
	}
	return append(dst, "}\n"...)
}

// postHeartbeat renews one lease.
func (s *Server) postHeartbeat(ctx context.Context, r *request) (answer, error) {
	b, err := decodeBeat(r.body, r.media)
	if err != nil {
		return answer{}, err
	}
	result, revision, err := s.node.Beat(ctx, r.ns, r.param, b.epoch, b.seq)
	renewed, err := s.finishBeat(r.ns, r.param, b, result, revision, err)
	if err != nil {
		return answer{}, err
	}
	return r.renewed(&renewed), nil
}

func (r *request) renewed(renewed *wire.Renewed) answer {
	if wantsCBOR(r.http.Header["Accept"]) {
		return answer{status: http.StatusOK, body: *renewed}
	}
	r.scratch = appendRenewed(r.scratch[:0], renewed)
	return answer{status: http.StatusOK, raw: r.scratch}
}

// postHeartbeats renews many leases of one namespace.
func (s *Server) postHeartbeats(ctx context.Context, r *request) (answer, error) {
	beats, err := decodeBeats(r.body, r.media)
	if err != nil {
		return answer{}, err
	}
	batch, _, err := s.renewBatch(ctx, r.caller, r.ns, beats)
	if err != nil {
		return answer{}, err
	}
	if wantsCBOR(r.http.Header["Accept"]) {
		return answer{status: http.StatusOK, body: batch}, nil
	}
	r.scratch = appendBatch(r.scratch[:0], &batch)
	return answer{status: http.StatusOK, raw: r.scratch}, nil
}
