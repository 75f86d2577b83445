package membership

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

const (
	// turnPause is the pause between two polls of the other voters.
	turnPause = 500 * time.Millisecond
	// turnPollTimeout bounds a poll. A voter that responds later counts as down.
	turnPollTimeout = 2 * time.Second
	// turnUnready is how long a node keeps waiting while it is not ready itself. That outlasts an
	// election. After it, the node has no quorum left to protect.
	turnUnready = 10 * time.Second
)

var errQuorumWaitOver = errors.New("no other voter has returned within quorum-wait")

// stopPhase says how far the stop of a node has come.
type stopPhase string

const (
	phaseRunning stopPhase = ""
	phaseWaiting stopPhase = "waiting" // it was told to stop, and still serves
	phaseLeaving stopPhase = "leaving"
)

// voterState is the response to methodStopTurn.
type voterState struct {
	Phase stopPhase `json:"phase,omitempty"`
	Ready bool      `json:"ready"`
}

// stopTurn keeps a voter that was told to stop running while the quorum needs it.
//
// Voters that wait at the same time leave in the order of their ids. Each may rely on the
// waiting voters with higher ids, which do not rely on it.
type stopTurn struct {
	config *Config

	// mu makes the decision to leave atomic with the responses. So of two voters that begin to
	// stop together, at least one learns of the other before it decides.
	mu      sync.Mutex
	phase   stopPhase
	pollers map[string]bool // the servers that have polled this waiting node since its last decision
}

// AwaitTurnToStop waits until the other voters keep a quorum without this node. It also returns
// if waiting cannot help: if this node is the only voter, if all running voters are stopping, or
// if the quorum is lost. It waits no longer than limit. Run must still be running.
func (m *Membership) AwaitTurnToStop(ctx context.Context, limit time.Duration) {
	m.turn.enter(phaseWaiting)
	defer m.turn.enter(phaseLeaving)
	if limit == 0 {
		return
	}

	ctx, cancel := context.WithTimeoutCause(ctx, limit, errQuorumWaitOver)
	defer cancel()

	lastReady := time.Now()
	for !m.turn.tryToLeave(ctx) {
		if m.config.Ready() {
			lastReady = time.Now()
		}
		if time.Since(lastReady) > turnUnready {
			m.log.Warn("this node is not ready, so it stops without waiting for another voter")
			return
		}

		m.logRarely(slog.LevelWarn, "this node delays its stop, because the quorum needs its vote: "+
			"start the voters that rollcall cluster status shows as down, or send a second SIGTERM", "quorum_wait", limit)
		if !backoff.Sleep(ctx, turnPause) {
			m.log.Error("this node stops although the quorum needs its vote: writes fail until a majority runs again", "why", context.Cause(ctx))
			return
		}
	}
}

func (t *stopTurn) enter(phase stopPhase) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.phase = phase
	t.pollers = make(map[string]bool)
}

// handlePoll responds to a voter that waits for its turn.
func (t *stopTurn) handlePoll(_ context.Context, from peer.Identity, _ []byte) (any, error) {
	ready := t.config.Ready()

	t.mu.Lock()
	defer t.mu.Unlock()

	if t.phase == phaseWaiting {
		t.pollers[from.ServerID()] = true
	}
	return voterState{Phase: t.phase, Ready: ready}, nil
}

// tryToLeave polls the other voters, and enters phaseLeaving if this node may stop.
func (t *stopTurn) tryToLeave(ctx context.Context) bool {
	self := t.config.Dir.Identity().ServerID()
	servers, err := t.config.Store.Servers()
	if err != nil || !isVoter(servers, self) || countVoters(servers) == 1 {
		return true
	}

	others := slices.DeleteFunc(slices.Clone(servers), func(s raftstore.Server) bool { return !s.Voter || s.ID == self })
	states := t.poll(ctx, others)

	t.mu.Lock()
	defer t.mu.Unlock()

	// A voter may have begun to stop after its response, and counts on this node from then on.
	for _, s := range others {
		state := states[s.ID]
		if t.pollers[s.ID] && state.Phase == phaseRunning {
			state.Phase = phaseWaiting
			states[s.ID] = state
		}
	}
	clear(t.pollers)

	if countRemaining(self, states) <= countVoters(servers)/2 && !areAllStopping(states) {
		return false
	}
	t.phase = phaseLeaving
	return true
}

// poll returns the states of the servers that respond, by server id.
func (t *stopTurn) poll(ctx context.Context, servers []raftstore.Server) map[string]voterState {
	ctx, cancel := context.WithTimeout(ctx, turnPollTimeout)
	defer cancel()

	var (
		calls  sync.WaitGroup
		mu     sync.Mutex
		states = make(map[string]voterState)
	)
	for _, s := range servers {
		addr, known := t.config.Book.Addr(s.ID)
		if !known {
			continue
		}

		calls.Go(func() {
			state := voterState{Ready: true} // stands for a node that does not know the method
			if wasReached(t.config.Peers.Call(ctx, addr, s.ID, methodStopTurn, nil, &state)) {
				mu.Lock()
				defer mu.Unlock()
				states[s.ID] = state
			}
		})
	}
	calls.Wait()
	return states
}

// countRemaining returns how many of the other voters keep serving if self leaves.
func countRemaining(self string, others map[string]voterState) (remaining int) {
	for id, state := range others {
		leavesLater := state.Phase == phaseWaiting && id > self
		if state.Ready && (state.Phase == phaseRunning || leavesLater) {
			remaining++
		}
	}
	return remaining
}

// areAllStopping says whether the whole cluster is being shut down.
func areAllStopping(others map[string]voterState) bool {
	for _, state := range others {
		if state.Phase == phaseRunning {
			return false
		}
	}
	return len(others) > 0
}
