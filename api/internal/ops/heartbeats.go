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
	"github.com/rollcall/rollcall/internal/lib/groupcommit"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// PendingBeat is the backend.BeatWaiter of a caller that has one heartbeat in flight at a time.
// The zero value is ready.
type PendingBeat struct {
	Waited time.Duration // how long the node delayed the heartbeat on purpose

	done     chan struct{} // capacity 1: BeatDone has set the fields below
	result   registry.BeatResult
	revision uint64
	err      error
}

// BeatWaited is called by the node, see backend.BackgroundWaiter.
func (p *PendingBeat) BeatWaited(_ uint64, d time.Duration) { p.Waited = d }

// BeatDone implements backend.BeatWaiter.
func (p *PendingBeat) BeatDone(_ uint64, r registry.BeatResult, revision uint64, err error) {
	p.result, p.revision, p.err = r, revision, err
	p.done <- struct{}{}
}

// Renew renews one lease, and returns within 2 s. p.Waited must be zero.
func (s *Service) Renew(ns, id string, b params.Beat, p *PendingBeat) (wire.Renewed, error) {
	if p.done == nil {
		p.done = make(chan struct{}, 1)
	}
	var w backend.BeatWaiter = p
	if b.Background {
		w = backend.BackgroundWaiter{BeatWaiter: p}
	}
	s.Node.BeatLater(ns, id, b.Epoch, b.Seq, w, 0)
	<-p.done
	renewed, err := s.FinishBeat(ns, id, b, p.result, p.revision, p.err)
	renewed.WaitedMS = p.Waited.Milliseconds()
	return renewed, err
}

// FinishBeat counts a heartbeat and turns the node's result into an answer or a problem.
func (s *Service) FinishBeat(ns, id string, b params.Beat, result registry.BeatResult, revision uint64, err error) (wire.Renewed, error) {
	if s.CountBeat(ns, b, result.Code, err) {
		return render.Renewed(id, b.Epoch, b.Seq, &result, revision), nil
	}
	if err == nil {
		err = s.RefusedBeat(ns, id, b, result)
	}
	return wire.Renewed{}, err
}

// CountBeat records the outcome and the round trip of a heartbeat, and reports whether it was
// accepted. It does not wait for the node.
func (s *Service) CountBeat(ns string, b params.Beat, code core.Code, err error) (accepted bool) {
	if err != nil {
		s.Metrics.LostBeats.Inc()
		return false
	}
	s.Metrics.BeatCounter(code).Inc()
	accepted = code == core.OK || code == core.Duplicate
	if accepted && b.RTT >= 0 {
		s.RTTs.Add(ns, b.Epoch, b.RTT)
	}
	return accepted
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

	var waited time.Duration
	if o.Background {
		ctx = groupcommit.WithBackground(ctx, &waited)
	}
	results, revision, err := s.renewAll(ctx, ns, admitted)
	if err != nil {
		s.Metrics.LostBeats.Add(float64(beats.Len()))
		return wire.HeartbeatsResult{}, nil, err
	}
	for i := 0; o.RTT >= 0 && i < len(results); i++ {
		if code := results[i].Code; code == core.OK || code == core.Duplicate {
			epoch, _ := beats.At(i)
			s.RTTs.Add(ns, epoch, o.RTT)
		}
	}

	batch := s.sumUp(beats, results)
	batch.Revision = revision
	if o.Background { // the API promises at least 1
		batch.WaitedMS = max(waited.Milliseconds(), 1)
	}
	return batch, results, nil
}

// renewAll commits a batch. For an empty one it only checks that there is a leader.
func (s *Service) renewAll(ctx context.Context, ns string, beats registry.Beats) (results []registry.BeatResult, revision uint64, err error) {
	if beats.Len() > 0 {
		return s.Node.Beats(ctx, ns, beats)
	}
	if err := s.AwaitConsistency(ctx, backend.Leader); err != nil {
		return nil, 0, err
	}
	s.Node.View(func(replica *registry.Replica, _ time.Duration) { revision = replica.Revision() })
	return nil, revision, nil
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
