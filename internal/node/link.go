package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

// relinkAfter is the pause before this node dials a leader again.
const relinkAfter = 50 * time.Millisecond

var taskLink = failing.Task{
	Name: "leader_link", Problem: "cannot connect to the leader, so it accepts no writes or renewals", Grace: 2 * time.Second, Expiry: 6 * time.Second,
	Cure: "check that the peer port (--raft-addr) of the named node accepts connections at its --advertise address: firewall, port mapping, file descriptors",
}

// followLeaders keeps one stream to the leader, over which this node's batches go. There
// is none while this node leads, or no leader is known.
func (n *Node) followLeaders(ctx context.Context) {
	var leader string
	for {
		if leader == "" || leader == n.serverID {
			select {
			case <-ctx.Done():
				return
			case leader = <-n.newLeader:
			}
			continue
		}
		leader = n.linkTo(ctx, leader)
		if ctx.Err() != nil {
			return
		}
	}
}

// linkTo keeps a stream to one leader until another is elected, and returns that one.
func (n *Node) linkTo(ctx context.Context, leader string) (next string) {
	linked, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- n.holdStream(linked, leader) }()
	select {
	case next = <-n.newLeader:
		cancel()
		<-ended
		return next
	case err := <-ended:
		n.log.Debug("link to the leader ended", "leader", leader, "error", err)
	}
	select {
	case next = <-n.newLeader:
		return next
	case <-ctx.Done():
	case <-time.After(relinkAfter):
	}
	return leader
}

// holdStream opens a stream to the leader and uses it until it or ctx ends.
func (n *Node) holdStream(ctx context.Context, leader string) error {
	addr, ok := n.addresses.Addr(leader)
	if !ok {
		return fmt.Errorf("no address of leader %s is known", leader)
	}
	stream, err := n.port.DialStream(ctx, addr, leader)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	n.failing.Report(taskLink.For(nodeOf(leader)), err)
	if err != nil {
		n.store.NoteUnreachable(leader)
		return fmt.Errorf("dial leader: %w", err)
	}
	link := newForwarder(stream, n.handlePulse)
	link.faults = n.opts.faults
	n.link.Store(link)
	n.route.useLink(link)
	defer func() {
		n.leaderFull.Store(false)
		n.link.CompareAndSwap(link, nil)
		n.route.dropSink(link)
		n.workers.Go(link.retire)
	}()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	n.workers.Go(func() { end(link.Run(n.ctx)) })
	n.workers.Go(func() { n.reportDisk(ctx, link) })
	n.reportBacklog(ctx, link)
	return context.Cause(ctx)
}

// handlePulse handles a pulse that the leader sent after since, and returns the answer.
func (n *Node) handlePulse(payload []byte, since time.Time) ([]byte, error) {
	var p pulse
	if err := p.unpack(payload); err != nil {
		return nil, err
	}
	if p.Term < n.store.Term() {
		return nil, nil // from a leader that was replaced
	}
	if p.Committed > 0 && !since.IsZero() {
		n.freshness.noteCommit(since, p.Committed)
	}
	n.leaderFull.Store(p.SpaceLow != 0)
	ack := pulseAck{N: p.N, Term: p.Term, Applied: n.store.Applied()}
	ack.CheckIndex, ack.Digest = n.lastCheck()
	n.compareDigest(p.CheckIndex, p.MajorityDigest)
	return ack.pack(), nil
}

func (n *Node) lastCheck() (index, digest uint64) {
	n.store.View(func(r *registry.Replica, _ time.Duration) { index, digest = r.LastCheck() })
	return index, digest
}

// compareDigest stops this node if its state at that entry differed from the majority's.
func (n *Node) compareDigest(index, majority uint64) {
	if index == 0 {
		return
	}
	if own, digest := n.lastCheck(); own == index && digest != majority {
		n.stopWithError(fmt.Errorf("the state of %s at index %d differs from the majority's (digest %016x, theirs %016x): it has stopped serving; "+
			"stop it, move %s away and start it again with an empty directory", n.cfg.NodeID, index, digest, majority, n.cfg.DataDir))
	}
}

// serveFollower serves the stream of one follower until it ends.
func (n *Node) serveFollower(from peer.Identity, stream *peer.Stream) {
	err := serveFollowerStream(n.ctx, from.ServerID(), stream, n)
	level := slog.LevelDebug
	if errors.Is(err, errFrame) {
		level = slog.LevelWarn
	}
	n.log.Log(n.ctx, level, "stream of a follower ended", "from", from.ServerID(), "error", err)
}

// route sets the sink of this node's collector: its own log while it serves as leader,
// else the newest link to a leader.
type route struct {
	collector *collector.Collector

	mu   sync.Mutex
	own  collector.Sink // nil while this node does not serve
	link collector.Sink // to the leader; nil while there is no link
}

// useOwnLog sends batches to this node's own log.
func (r *route) useOwnLog(own collector.Sink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = own
	r.collector.Attach(own, true)
}

// useLink sends batches over a link to a leader. While this node still serves, the link
// is only noted: it leads to the next leader, and this node's judge will soon stop serving.
func (r *route) useLink(link collector.Sink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.link = link
	if r.own == nil {
		r.collector.Attach(link, false)
	}
}

// dropSink takes a sink out of use. Further batches go over the link, or wait if there is
// none.
func (r *route) dropSink(sink collector.Sink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	used := cmp.Or(r.own, r.link)
	if sink == r.own {
		r.own = nil
	}
	if sink == r.link {
		r.link = nil
	}
	if sink == used {
		r.collector.Attach(r.link, false)
	}
}
