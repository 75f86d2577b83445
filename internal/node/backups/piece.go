package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// AskPiece is the query by which a follower has the leader propose a piece of a backup.
const AskPiece = "piece"

// proposePiece proposes a piece of a backup, here or on the leader.
func (m *Manager) proposePiece(ctx context.Context, piece []byte) (registry.Outcome, error) {
	if m.cfg.Store.IsLeader() {
		return m.proposeOwnPiece(ctx, piece)
	}
	link := m.cfg.Uplink.Link()
	if link == nil {
		return registry.Outcome{}, fmt.Errorf("%w: this node has no connection to the leader", raftstore.ErrNotLeader)
	}
	var a pieceAnswer
	switch err := link.Ask(ctx, AskPiece, piece, &a); {
	case errors.Is(err, collector.ErrNotSent), errors.Is(err, collector.ErrOverloaded):
		return registry.Outcome{}, fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
	case err != nil:
		return registry.Outcome{}, fmt.Errorf("%w: %w", raftstore.ErrIndeterminate, err)
	}
	return a.outcome()
}

// proposeOwnPiece proposes a piece on this node, the leader. After ErrIndeterminate it may
// still be committed.
func (m *Manager) proposeOwnPiece(ctx context.Context, piece []byte) (registry.Outcome, error) {
	if m.cfg.Serving() == 0 {
		return registry.Outcome{}, fmt.Errorf("%w: %s is not serving as leader", raftstore.ErrNotLeader, m.cfg.Node.ID())
	}
	p := m.cfg.Store.ProposePiece(piece)
	select {
	case <-p.Done():
		return p.Wait()
	case <-m.cfg.Stopping:
	case <-ctx.Done():
	}
	return registry.Outcome{}, fmt.Errorf("%w: the piece was not applied in time", raftstore.ErrIndeterminate)
}

// pieceAnswer is the leader's response to a piece.
type pieceAnswer struct {
	Index, Revision uint64
	Failure         pieceFailure
	Detail          string
}

type pieceFailure string

// Why a piece was not applied.
const (
	pieceApplied   pieceFailure = ""
	pieceNotLeader pieceFailure = "not_leader"
	pieceRefused   pieceFailure = "refused"
	pieceInDoubt   pieceFailure = "in_doubt"
)

// HandlePiece handles the query AskPiece.
func (m *Manager) HandlePiece(ctx context.Context, body []byte) (any, error) {
	var piece []byte
	if err := json.Unmarshal(body, &piece); err != nil {
		return nil, fmt.Errorf("malformed piece of a backup: %w", err)
	}
	out, err := m.proposeOwnPiece(ctx, piece)
	a := pieceAnswer{Index: out.Index, Revision: out.Revision}
	refused, isRefused := errors.AsType[*raftstore.RefusedError](err)
	switch {
	case err == nil:
		return a, nil
	case isRefused:
		a.Failure, a.Detail = pieceRefused, refused.Reason
	case errors.Is(err, raftstore.ErrNotLeader):
		a.Failure, a.Detail = pieceNotLeader, err.Error()
	default:
		a.Failure, a.Detail = pieceInDoubt, err.Error()
	}
	return a, nil
}

func (a pieceAnswer) outcome() (registry.Outcome, error) {
	switch a.Failure {
	case pieceApplied:
		return registry.Outcome{Index: a.Index, Revision: a.Revision}, nil
	case pieceRefused:
		return registry.Outcome{}, &raftstore.RefusedError{Reason: a.Detail}
	case pieceNotLeader:
		return registry.Outcome{}, fmt.Errorf("%w: the leader says: %s", raftstore.ErrNotLeader, a.Detail)
	}
	return registry.Outcome{}, fmt.Errorf("%w: the leader says: %s", raftstore.ErrIndeterminate, a.Detail)
}
