package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/node/forward"
	"github.com/rollcall/rollcall/internal/node/pulse"
)

var (
	errStopped = errors.New("stopped")
	errHeldUp  = errors.New("this node did not stop in time (does its disk hang?)")
)

// Bounds of a graceful stop.
const (
	transferWithin = 4 * time.Second
	leaveWithin    = 2 * time.Second
	partWithin     = 5 * time.Second  // to end watches, sessions and loops
	finishWithin   = 2 * time.Second  // to finish other requests
	retireWithin   = 20 * time.Second // from the start of the stop, for a spare to take over the vote
	closeWithin    = 10 * time.Second
)

// Run serves until ctx ends, then stops gracefully: readiness off, leadership
// transferred, gossip left, requests finished, log closed. It returns an error
// when the node could not go on.
func (n *Node) Run(ctx context.Context) error {
	var parts sync.WaitGroup
	parts.Go(func() { n.leader.Run(n.ctx) })
	parts.Go(func() { n.pulses.Run(n.ctx) })
	parts.Go(func() { n.uplink.Run(n.ctx) })
	parts.Go(func() { n.collector.Run(n.ctx) })
	parts.Go(func() { n.space.Fit(n.ctx, n.collector, n.cfg.Retention()) })
	parts.Go(func() { n.members.Run(n.ctx) })
	parts.Go(func() { n.hub.Run(n.ctx) })
	parts.Go(func() { n.scheduler.Run(n.ctx) })
	parts.Go(func() { n.evaluator.Run(n.ctx) })
	parts.Go(func() { n.receivers.Run(n.ctx) })
	parts.Go(func() { n.things.Run(n.ctx) })
	parts.Go(func() { n.metrics.locks.Run(n.ctx) })
	parts.Go(func() { n.watchLogs(n.ctx) })
	parts.Go(n.serveHTTP)
	parts.Go(n.serveDNS)
	parts.Go(n.serveConsul)
	select {
	case <-ctx.Done():
		n.members.AwaitTurnToStop(n.ctx, n.cfg.QuorumWait)
		n.stopGracefully()
	case <-n.stopping:
		if errors.Is(context.Cause(n.ctx), membership.ErrRemoved) {
			n.stopGracefully() // the request that removed it may wait for its answer here
		}
	}
	n.lifecycle.NoteClosing()
	n.cancel(errStopped)
	closed := n.closeAndWait(&parts)
	n.audit.Flush()
	if cause := context.Cause(n.ctx); !errors.Is(cause, errStopped) {
		return errors.Join(cause, closed)
	}
	return closed
}

func (n *Node) serveHTTP() {
	if err := n.http.Serve(n.listener); !errors.Is(err, http.ErrServerClosed) {
		n.stopWithError(fmt.Errorf("serve HTTP: %w", err))
	}
}

// stopGracefully hands over the leadership, says goodbye to the other nodes, and lets
// requests finish, each within its time.
func (n *Node) stopGracefully() {
	n.log.Info("stopping")
	n.draining.Store(true)
	retiring, cancel := context.WithTimeout(n.ctx, retireWithin)
	defer cancel()
	tried := n.store.Term()
	if n.store.IsLeader() {
		n.handOver()
	}
	if err := n.gossip.Leave(leaveWithin); err != nil {
		n.log.Warn("could not tell the other nodes that this one is leaving", "error", err)
	}
	if err := withTimeout(partWithin, n.api.Close); err != nil {
		n.log.Warn("watches and sessions were cut off", "error", err)
	}
	if err := withTimeout(finishWithin, n.finishRequests); err != nil {
		n.log.Warn("requests were cut off", "error", err)
	}
	n.members.Retire(retiring)
	if n.store.IsLeader() && n.store.Term() != tried { // elected again meanwhile
		n.handOver()
	}
	// A node that has yet to hear of the new leader must get refusals, not a broken stream.
	for began := time.Now(); n.store.Term() != tried && n.followers.Count() > 0 && time.Since(began) < forward.LeaderSilence; {
		time.Sleep(pulse.Every)
	}
}

// Kill makes Run return without a graceful stop. To clients and other nodes it looks like a crash.
func (n *Node) Kill() { n.cancel(errStopped) }

// handOver transfers the leadership to another voter, if there is one.
func (n *Node) handOver() {
	if len(n.raftStatus.voters()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), transferWithin)
	defer cancel()
	if err := runOrder(ctx, func() error { return n.members.HandOver(ctx) }); err != nil {
		n.log.Warn("could not hand over the leadership; the other nodes elect a leader when this one has ended", "error", err)
	}
}

// closeAndWait closes the parts and waits for their goroutines, for closeWithin at most: a
// disk that hangs also blocks Raft and everything that waits for it. The process has to
// exit all the same, so that it can be started again.
func (n *Node) closeAndWait(parts *sync.WaitGroup) error {
	n.closeClients()
	ended := make(chan error, 1)
	go func() {
		err := n.closeParts()
		parts.Wait()
		n.workers.Wait()
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case <-time.After(closeWithin):
		return errHeldUp
	}
}

// closeClients closes the remaining connections of clients.
func (n *Node) closeClients() {
	_ = n.http.Close()
	if n.api == nil {
		return
	}
	now, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.api.Close(now)
	n.hub.Close()
}

// closeParts closes the parts that were opened, in reverse order.
func (n *Node) closeParts() error {
	var errs []error
	closing := func(what string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("close %s: %w", what, err))
		}
	}
	n.closeIntegrations()
	if n.listener != nil {
		n.listener.Close() // the HTTP server has closed it already, if it was served
	}
	if n.store != nil {
		closing("store", n.store.Close())
	}
	if n.gossip != nil {
		closing("gossip", n.gossip.Close())
	}
	if n.port != nil {
		closing("peer port", n.port.Close())
	}
	if n.dir != nil {
		closing("data directory", n.dir.Close())
	}
	return errors.Join(errs...)
}
