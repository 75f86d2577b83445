package ops

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// Renew renews one lease, and returns within 2 s. waited is how long the node delayed the heartbeat
// on purpose, even if it was refused.
func (s *Service) Renew(w *backend.RenewalWaiter, ns, id string, b params.Beat) (renewed wire.Renewed, waited time.Duration, err error) {
	renewal := backend.Renewal{NS: ns, ID: id, Epoch: b.Epoch, Seq: b.Seq, Wait: waitOf(b.Background)}
	result := w.RenewAndWait(s.Node, renewal)
	s.CountBeat(ns, b, &result)

	switch {
	case result.Accepted():
		renewed = render.Renewed(id, b.Epoch, b.Seq, &result.Beats[0], result.Revision)
		renewed.WaitedMS = result.Waited.Milliseconds()
	case result.Err != nil:
		err = result.Err
	default:
		err = s.RefusedBeat(ns, id, b, result.Beats[0])
	}
	return renewed, result.Waited, err
}

// waitOf returns the wait that a client has asked for; see wire.HeaderBackground.
func waitOf(background bool) backend.Wait {
	if background {
		return backend.ReportedWait
	}
	return backend.NoWait
}

// CountBeat records the outcome and the round trip of a heartbeat. It does not wait for the node.
func (s *Service) CountBeat(ns string, b params.Beat, result *backend.RenewalResult) {
	if result.Err != nil {
		s.Metrics.LostBeats.Inc()
		return
	}

	s.Metrics.BeatCounter(result.Beats[0].Code).Inc()
	if result.Accepted() && b.RTT >= 0 {
		s.RTTs.Add(ns, b.Epoch, b.RTT)
	}
}

// RefusedBeat returns the problem for a heartbeat that was refused. When the lease has
// ended, the problem has its certificate: this replica has applied the end by then.
func (s *Service) RefusedBeat(ns, id string, b params.Beat, result registry.BeatResult) error {
	no := problem.Refusal{Code: result.Code, NS: ns, ID: id, Epoch: b.Epoch, Current: result.Current}
	if result.Code != core.StaleSequence && result.Code != core.Jump && s.EpochEnded(b.Epoch) { // it may be another id's
		s.RTTs.Forget(b.Epoch)
	}
	if result.Code == core.Ended {
		if c := s.EndRecordOf(b.Epoch); c != nil && c.NS == ns && c.ID == id {
			no.Certificate = c
		}
	}
	return no.Err()
}

// RenewBatch renews the leases of a batch and counts the outcomes.
func (s *Service) RenewBatch(ctx context.Context, who access.Caller, ns string, beats registry.Beats, o params.BatchOptions) (wire.HeartbeatsResult, []registry.BeatResult, error) {
	admitted, err := s.Access.AuthorizeBatch(ctx, who, ns, beats)
	if err != nil {
		return wire.HeartbeatsResult{}, nil, err
	}

	renewed := s.renewAll(ctx, ns, admitted, waitOf(o.Background))
	if renewed.Err != nil {
		s.Metrics.LostBeats.Add(float64(beats.Len()))
		return wire.HeartbeatsResult{}, nil, renewed.Err
	}

	results := renewed.Beats
	for i := 0; o.RTT >= 0 && i < len(results); i++ {
		if code := results[i].Code; code == core.OK || code == core.Duplicate {
			epoch, _ := beats.At(i)
			s.RTTs.Add(ns, epoch, o.RTT)
		}
	}

	batch := s.sumUp(beats, results)
	batch.Revision = renewed.Revision
	if o.Background { // the API promises at least 1
		batch.WaitedMS = max(renewed.Waited.Milliseconds(), 1)
	}
	return batch, results, nil
}

// renewAll commits a batch. For an empty one it only checks that there is a leader.
func (s *Service) renewAll(ctx context.Context, ns string, beats registry.Beats, wait backend.Wait) backend.RenewalResult {
	if beats.Len() > 0 {
		return new(backend.RenewalWaiter).RenewAndWait(s.Node, backend.Renewal{NS: ns, Batch: beats, Wait: wait})
	}

	if err := s.AwaitConsistency(ctx, backend.Leader); err != nil {
		return backend.RenewalResult{Err: err}
	}
	var revision uint64
	s.Node.View(func(replica *registry.Replica, _ time.Duration) { revision = replica.Revision() })
	return backend.RenewalResult{Revision: revision}
}

// sumUp counts the outcomes of a batch and names the beats that were refused.
func (s *Service) sumUp(beats registry.Beats, results []registry.BeatResult) wire.HeartbeatsResult {
	batch := wire.HeartbeatsResult{Rejected: []wire.RejectedBeat{}, Pending: [][2]uint64{}}
	for i := range results {
		result := &results[i]
		switch result.Code {
		case core.OK:
			batch.Accepted++
		case core.Duplicate:
			batch.Duplicates++
		default:
			epoch, seq := beats.At(i)
			rejected := wire.RejectedBeat{Epoch: epoch, Seq: seq, Code: problem.BeatCode(result.Code)}
			if result.Code == core.StaleSequence || result.Code == core.Jump {
				rejected.CurrentSeq = result.Current
			}
			batch.Rejected = append(batch.Rejected, rejected)
			s.Metrics.BeatCounter(result.Code).Inc()
			s.Metrics.CountRefusal(problem.Cause(rejected.Code))
			continue
		}
		if result.Pending > 0 {
			epoch, _ := beats.At(i)
			batch.Pending = append(batch.Pending, [2]uint64{epoch, uint64(result.Pending)})
		}
	}
	s.Metrics.BeatCounter(core.OK).Add(float64(batch.Accepted))
	s.Metrics.BeatCounter(core.Duplicate).Add(float64(batch.Duplicates))
	return batch
}
