package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/node/backups"
	"github.com/rollcall/rollcall/internal/node/forward"
	"github.com/rollcall/rollcall/internal/node/leader"
	"github.com/rollcall/rollcall/internal/node/space"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

var taskLink = failing.Task{
	Name: "leader_link", Problem: "cannot connect to the leader, so it accepts no writes or renewals", Grace: 2 * time.Second, Expiry: 6 * time.Second,
	Cure: "check that the peer port (--raft-addr) of the named node accepts connections at its --advertise address: firewall, port mapping, file descriptors",
}

// dialLeader opens a stream to the leader.
func (n *Node) dialLeader(ctx context.Context, id string) (forward.Stream, error) {
	addr, ok := n.addresses.Addr(id)
	if !ok {
		return nil, fmt.Errorf("no address of leader %s is known", id)
	}
	stream, err := n.port.DialStream(ctx, addr, id)
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	n.failing.Report(taskLink.For(peer.NodeOf(id)), err)
	if err != nil {
		n.store.NoteUnreachable(id)
		return nil, fmt.Errorf("dial leader: %w", err)
	}
	return stream, nil
}

// serveFollower serves the stream of one follower until it ends.
func (n *Node) serveFollower(from peer.Identity, stream *peer.Stream) {
	err := n.followers.Serve(n.ctx, from.ServerID(), stream, forward.Backend{
		Propose: n.collector.ProposeFrame, ReadIndex: n.leaderReadIndex, Ask: n.handleQuery, PulseAck: n.pulses.HandleAck,
	})
	level := slog.LevelDebug
	if errors.Is(err, forward.ErrFrame) {
		level = slog.LevelWarn
	}
	n.log.Log(n.ctx, level, "stream of a follower ended", "from", from.ServerID(), "error", err)
}

// handleQuery passes a follower's query to the part that handles it.
func (n *Node) handleQuery(ctx context.Context, method string, body []byte) (any, error) {
	switch method {
	case askCluster:
		return n.LocalCluster()
	case askTokenUses:
		return n.gatherTokenUses(ctx), nil
	case space.AskDisk:
		return n.space.HandleReport(body)
	case forward.AskBacklog:
		n.followers.NoteBacklog()
		return struct{}{}, nil
	case leader.AskRaiseRules:
		return n.leader.RaiseRules(ctx)
	case backups.AskPiece:
		return n.backups.HandlePiece(ctx, body)
	}
	return nil, fmt.Errorf("unknown request %q: the node that sent it may run a newer version", method)
}

func (n *Node) lastCheck() (index, digest uint64) {
	n.store.View(func(r *registry.Replica, _ time.Duration) { index, digest = r.LastCheck() })
	return index, digest
}

// stopDiverged stops this node, whose state at that entry differed from the majority's.
func (n *Node) stopDiverged(index, own, majority uint64) {
	n.stopWithError(fmt.Errorf("the state of %s at index %d differs from the majority's (digest %016x, theirs %016x): it has stopped serving; "+
		"stop it, move %s away and start it again with an empty directory", n.cfg.NodeID, index, own, majority, n.cfg.DataDir))
}
