package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/node/space"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// maxReadyStaleness is how old the replica of a ready node may be.
const maxReadyStaleness = 2 * time.Second

var errStopping = errors.New("this node is stopping")

// refreshStatus runs in the expiry loop.
func (n *Node) refreshStatus() {
	s := &raftStatus{waits: n.members.Waits()}
	s.leader, _ = n.store.Leader()
	servers, err := n.store.Servers()
	s.readError = err
	for _, server := range servers {
		if server.ID == n.serverID {
			s.member, s.voter = true, server.Voter
		}
		if server.Voter {
			s.voters = append(s.voters, server.ID)
		}
	}
	s.demoted = n.members.Demoted(servers)
	s.founded = n.isFounded()
	before := n.raftStatus.Load()
	if s.member && !s.voter {
		s.readySpare = before != nil && before.member && !before.voter && (before.readySpare || n.Status().Ready == nil)
		s.needsVote = !s.readySpare && n.members.NeedsVote(servers)
	} else if s.voter && before != nil && before.needsVote {
		s.needsVote = n.members.NeedsVote(servers)
	}
	n.raftStatus.Store(s)
	if s.leader != "" {
		n.lifecycle.NoteLeader()
	}
	if before == nil || before.leader != s.leader {
		n.uplink.SetLeader(s.leader)
	}
	n.space.UpdateAside(s.member && !s.voter)
	if n.leaderReport.observe(n.log, s, n.electionTimeout()) {
		n.caughtUp.stopWaiting()
	}
	n.reportBelowMinRules()
	n.saveCaughtUp()
	if p := n.metrics.progress; !p.CaughtUp() && n.Status().StalenessKnown {
		n.things.StartCounting()
		p.NoteCaughtUp()
	}
	n.pulses.NoteOwnFreshness()
}

var taskCaughtUp = failing.Task{
	Name: "caught_up", Problem: "could not record that it has caught up, so after a start without its peers it serves no reads",
	Cure: "check the free space and the permissions of its data directory, and restart the node",
}

// saveCaughtUp writes to the data directory that this node has caught up, once.
func (n *Node) saveCaughtUp() {
	if n.caughtUp.saved || !n.Status().StalenessKnown {
		return
	}
	n.caughtUp.saved = n.workers.Go(func() {
		err := n.store.NoteCaughtUp()
		if errors.Is(err, raftstore.ErrClosed) { // the node stops, and its next run writes the note
			return
		}

		if n.failing.Track(taskCaughtUp, err) != nil {
			n.log.Warn("could not record that this node has caught up: after a start without its peers it will serve no reads", "error", err)
		}
	})
}

// Status returns what the headers of every answer say about this node.
func (n *Node) Status() api.Status {
	s := n.raftStatus.Load()
	if s == nil {
		return api.Status{Ready: errors.New("this node is starting"), NeverCaughtUp: !n.caughtUp.reached.Load()}
	}
	stale, known := n.pulses.Staleness()
	if known && !n.caughtUp.reached.Load() {
		n.caughtUp.reached.Store(true)
	}
	stuck := n.store.Stuck()
	belowRules := n.isBelowMinRules()
	return api.Status{
		Leader:         peer.NodeOf(s.leader),
		Staleness:      stale,
		StalenessKnown: known,
		Ready:          cmp.Or(stuck, n.whyNotReady(s, stale, known)),
		Stuck:          stuck,
		NeverCaughtUp:  !n.caughtUp.reached.Load() || n.store.Paused() || belowRules,
		BelowRules:     belowRules && s.founded,
		Behind:         n.store.Paused() || n.pulses.IsBehind(),
	}
}

func (n *Node) whyNotReady(s *raftStatus, stale time.Duration, known bool) error {
	switch {
	case n.draining.Load():
		return errStopping
	case s.waits != "":
		return fmt.Errorf("this node belongs to no cluster yet and waits %s", s.waits)
	case s.leader == "" && n.hasOldVoters(s):
		return errOldVoters
	case s.leader == "":
		return errors.New("no leader is known: fewer than a majority of the voters reach each other, or the cluster is not bootstrapped yet")
	case !s.member:
		return errors.New("this node is not part of the cluster yet")
	case n.space.IsAside():
		return space.ErrAside
	case s.needsVote && s.voter:
		return errors.New("this node replaces a voter that has not lost its vote yet")
	case s.needsVote:
		return errors.New("this node does not vote yet, and the cluster may need its vote: it is catching up, " +
			"cannot reach the Raft ports of the voters, or replaces a voter that is away (rollcall cluster remove removes that voter)")
	case !s.founded && len(s.voters) < n.cfg.BootstrapExpect:
		return fmt.Errorf("only %d of %d expected voters have joined and vote", len(s.voters), n.cfg.BootstrapExpect)
	case s.leader == n.serverID && n.terms.Serving() == 0:
		return errors.New("this node was just elected and does not serve yet")
	case !known || stale > maxReadyStaleness:
		return errors.New("this node has not caught up with the leader")
	case n.isBelowMinRules():
		return errBelowMinRules
	}
	return nil
}

// Ready waits until the node would answer /readyz with 200.
func (n *Node) Ready(ctx context.Context) error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		err := n.Status().Ready
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", err)
		case <-n.stopping:
			return context.Cause(n.ctx)
		case <-tick.C:
		}
	}
}
