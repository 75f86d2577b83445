package raftstore

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// Raft sends and answers heartbeats outside its main loop. A leader whose loop or state
// machine is blocked therefore stays leader, and completes no write.
//
// The limits count checks, not time, so that a pause of the whole process counts once.
const (
	stuckCheckEvery  = 200 * time.Millisecond
	loopStuckChecks  = 15
	applyStuckChecks = 50 // a snapshot of a large state holds the replica's lock for a while
)

var (
	errLoopStuck  = errors.New("the Raft loop of this node is stuck: check its disk, and restart it")
	errApplyStuck = errors.New("this node has stopped applying committed entries: restart it")
)

// Stuck returns an error while Raft's main loop has made no progress for 3 s, or the state
// machine for 10 s; a Config.Multiplier above 1 scales both. Config.OnHung is told, too.
func (s *Store) Stuck() error {
	if err := s.stuck.Load(); err != nil {
		return *err
	}
	return nil
}

// Installing reports whether a snapshot is arriving, or a snapshot or backup is replacing the state.
func (s *Store) Installing() bool { return s.receiver.Busy() || s.machine.replacing.Load() }

// stuckDetector finds out whether Raft is stuck or merely slow.
type stuckDetector struct {
	store               *Store
	writes, applied     uint64 // at the last check
	loopIdle, applyIdle int    // checks since the last progress
}

// run offers Raft's main loop one empty request per check, which Raft refuses silently.
func (d *stuckDetector) run(ctx context.Context) {
	s := d.store
	every := s.cfg.idlePeriod(stuckCheckEvery)
	tick := time.NewTimer(backoff.UntilTick(time.Now(), every))
	defer tick.Stop()
	for probe := s.gate.Probe(); ; {
		select {
		case <-ctx.Done():
			return
		case probe <- raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}:
			probe = nil
		case <-tick.C:
			tick.Reset(backoff.UntilTick(time.Now(), every))
			d.report(d.check(probe == nil))
			probe = s.gate.Probe()
		}
	}
}

// check returns an error if Raft is stuck. A busy loop may pass over the probe many times,
// so finished writes and applied entries count as its progress, too.
func (d *stuckDetector) check(probeTaken bool) error {
	s := d.store
	writes, writingState := s.disk.Activity()
	applied := s.Applied()
	_, installing := s.snapshots.Installing()
	// These may block Raft for long, and the watchdog limits their calls to the disk.
	if !writingState && !s.machine.replacing.Load() && !installing {
		d.loopIdle++
		d.applyIdle++
	}
	if probeTaken || writes != d.writes || applied != d.applied {
		d.loopIdle = 0
	}
	if applied != d.applied || applied >= s.Committed() {
		d.applyIdle = 0
	}
	if s.WaitsForDisk() {
		d.loopIdle, d.applyIdle = 0, 0
	}
	d.writes, d.applied = writes, applied
	switch scale := max(1, s.cfg.Multiplier/float64(s.cfg.Calm)); {
	case float64(d.loopIdle) >= scale*loopStuckChecks:
		return errLoopStuck
	case float64(d.applyIdle) >= scale*applyStuckChecks:
		return errApplyStuck
	}
	return nil
}

// report publishes a change before it logs it, because the logger may be what blocks Raft.
func (d *stuckDetector) report(err error) {
	s := d.store
	switch was := s.Stuck(); {
	case err != nil && was == nil:
		s.stuck.Store(&err)
		s.cfg.Logger.Error("Raft is stuck, so this node drops its Raft traffic and fails its health probes", "error", err)
	case err == nil && was != nil:
		s.stuck.Store(nil)
		s.cfg.Logger.Info("Raft is making progress again")
	}
}
