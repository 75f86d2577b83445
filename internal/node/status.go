package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/registry"
)

// maxReadyStaleness is how old the replica of a ready node may be.
const maxReadyStaleness = 2 * time.Second

var errStopping = errors.New("this node is stopping")

// raftStatus is what Raft knows of the cluster and of this node's part in it. It is read
// at every tick, so that requests need not ask Raft.
type raftStatus struct {
	leader     string   // server id, or empty
	voters     []string // server ids
	member     bool     // this node is in Raft's configuration
	voter      bool     // this node is a voter
	needsVote  bool     // see membership.Membership.NeedsVote
	readySpare bool     // this node has been ready without a vote, and stays so while others join or stop
	founded    bool
	waits      string // what this node waits for while it belongs to no cluster
	readError  error
}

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
	s.founded = n.isFounded()
	before := n.raftStatus.Load()
	if s.member && !s.voter {
		s.readySpare = before != nil && before.member && !before.voter && (before.readySpare || n.Status().Ready == nil)
		s.needsVote = !s.readySpare && n.members.NeedsVote(servers)
	} else if s.voter && before != nil && before.needsVote {
		s.needsVote = n.members.NeedsVote(servers)
	}
	n.raftStatus.Store(s)
	if before == nil || before.leader != s.leader {
		notify.Latest(n.newLeader, s.leader)
	}
	n.setAside(s.member && !s.voter && n.lacksSpace(n.store.Paused(), n.ownSpace()))
	n.reportLeader(s)
	n.noteCaughtUp()
	if p := n.metrics.progress; !p.CaughtUp() && n.Status().StalenessKnown {
		p.NoteCaughtUp()
	}
	n.noteOwnFreshness(s)
}

// noteOwnFreshness records on a leader what pulses record on its followers, so that it knows
// the age of its replica after it is deposed.
func (n *Node) noteOwnFreshness(s *raftStatus) {
	if n.serving.Load() == 0 {
		return
	}
	if since, ok := n.contacts.quorumSince(s.voters, n.serverID); ok {
		n.freshness.noteCommit(since, n.store.Committed())
	}
}

// leaderReport is what the log said last about the leader. Only the goroutine of runJudge
// uses it.
type leaderReport struct {
	leader string    // server id of the leader that was named last; empty after a warning
	lost   time.Time // since when no leader is known; zero while one is
	warned time.Time // when the last warning was logged
}

// A lack of a leader is logged when it has lasted for longer than an election does, and
// then once per leaderlessInterval.
const (
	leaderlessElections = 3 // election time-outs
	leaderlessInterval  = time.Minute
)

// reportLeader logs who leads when that changes, and that nobody does when that lasts.
func (n *Node) reportLeader(s *raftStatus) {
	r, now := &n.leaderReport, time.Now()
	switch {
	case s.waits != "" || !s.member: // membership logs what this node waits for
	case s.leader != "":
		if r.leader != s.leader {
			n.log.Info("the cluster has a leader", "leader", nodeOf(s.leader))
		}
		*r = leaderReport{leader: s.leader}
	case r.lost.IsZero():
		r.lost = now
	case now.Sub(r.lost) >= leaderlessElections*n.electionTimeout() && now.Sub(r.warned) >= leaderlessInterval:
		n.log.Warn("no leader is known: too few voters reach each other, so writes are refused and no lease ends",
			"for", now.Sub(r.lost).Round(time.Second), "voters", len(s.voters))
		r.leader, r.warned = "", now
		n.caughtUp.CompareAndSwap(false, n.hadCaughtUp) // see readCaughtUp
	}
}

// readCaughtUp sets caughtUp to what the data directory says, so that a node which
// starts without its peers still answers from what it had. If it may have served newer values
// before, it first waits for a leader for as long as an election may take.
func (n *Node) readCaughtUp() error {
	caughtUp, noted, err := n.store.HadCaughtUp()
	if err != nil {
		return err
	}
	n.caughtUp.Store(caughtUp && n.store.ReplayedAll())
	n.hadCaughtUp = caughtUp
	n.caughtUpNoted = noted && caughtUp // a note that is ahead of the state is written again
	return nil
}

// noteCaughtUp writes caughtUp to the data directory, once.
func (n *Node) noteCaughtUp() {
	if n.caughtUpNoted || !n.Status().StalenessKnown {
		return
	}
	n.caughtUpNoted = n.workers.Go(func() {
		if err := n.failing.Track(taskCaughtUp, n.store.NoteCaughtUp()); err != nil {
			n.log.Warn("could not record that this node has caught up: after a start without its peers it will serve no reads", "error", err)
		}
	})
}

func (n *Node) countVoters() int {
	if s := n.raftStatus.Load(); s != nil {
		return len(s.voters)
	}
	return 0
}

// nodeOf returns the node id of a server id ("n1/0123456789abcdef").
func nodeOf(serverID string) string {
	name, _, _ := strings.Cut(serverID, "/")
	return name
}

// Status returns what the headers of every answer say about this node.
func (n *Node) Status() api.Status {
	s := n.raftStatus.Load()
	if s == nil {
		return api.Status{Ready: errors.New("this node is starting"), NeverCaughtUp: !n.caughtUp.Load()}
	}
	stale, known := n.replicaStaleness(s)
	if known && !n.caughtUp.Load() {
		n.caughtUp.Store(true)
	}
	stuck := n.store.Stuck()
	return api.Status{
		Leader:         nodeOf(s.leader),
		Staleness:      stale,
		StalenessKnown: known,
		Ready:          cmp.Or(stuck, n.whyNotReady(s, stale, known)),
		Stuck:          stuck,
		NeverCaughtUp:  !n.caughtUp.Load() || n.store.Paused(),
	}
}

// replicaStaleness returns how old this replica is at most: on the leader the time since a
// quorum answered it, on a follower the age of the last pulse with which it has caught
// up.
func (n *Node) replicaStaleness(s *raftStatus) (time.Duration, bool) {
	if n.serving.Load() != 0 {
		if since, ok := n.contacts.quorumSince(s.voters, n.serverID); ok {
			return max(0, time.Since(since)), true
		}
	}
	return n.freshness.staleness(n.store.Applied())
}

func (n *Node) whyNotReady(s *raftStatus, stale time.Duration, known bool) error {
	switch {
	case n.draining.Load():
		return errStopping
	case s.waits != "":
		return fmt.Errorf("this node belongs to no cluster yet and waits %s", s.waits)
	case s.leader == "":
		return errors.New("no leader is known: fewer than a majority of the voters reach each other, or the cluster is not bootstrapped yet")
	case !s.member:
		return errors.New("this node is not part of the cluster yet")
	case n.aside.Load():
		return errAside
	case s.needsVote && s.voter:
		return errors.New("this node replaces a voter that has not lost its vote yet")
	case s.needsVote:
		return errors.New("this node does not vote yet, and the cluster may need its vote: it is catching up, " +
			"cannot reach the Raft ports of the voters, or replaces a voter that is away (rollcall cluster remove removes that voter)")
	case !s.founded && len(s.voters) < n.cfg.BootstrapExpect:
		return fmt.Errorf("only %d of %d expected voters have joined and vote", len(s.voters), n.cfg.BootstrapExpect)
	case s.leader == n.serverID && n.serving.Load() == 0:
		return errors.New("this node was just elected and does not serve yet")
	case !known || stale > maxReadyStaleness:
		return errors.New("this node has not caught up with the leader")
	}
	return nil
}

func (n *Node) isVoter(server string) bool {
	s := n.raftStatus.Load()
	return s != nil && slices.Contains(s.voters, server)
}

// askCluster is the question by which a follower gets the leader's view of the cluster.
const askCluster = "cluster"

// askLeaderFor is how long this node waits for the leader's answer to a question that it
// can also answer by itself, less well.
const askLeaderFor = time.Second

// Cluster returns the cluster as the leader sees it, or as this node sees it if the leader
// does not answer.
func (n *Node) Cluster(ctx context.Context) (wire.Cluster, error) {
	if link := n.link.Load(); link != nil {
		asking, cancel := context.WithTimeout(ctx, askLeaderFor)
		defer cancel()
		var c wire.Cluster
		if err := link.Ask(asking, askCluster, nil, &c); err == nil {
			for i := range c.Nodes {
				if c.Nodes[i].StalenessMS == nil { // the leader is of the first release
					c.Nodes[i].StalenessMS = new(int64(wire.Unknown))
				}
			}
			return c, nil
		}
	}
	return n.clusterView()
}

// clusterView returns the cluster as this node sees it.
func (n *Node) clusterView() (wire.Cluster, error) {
	leader, _ := n.store.Leader()
	c := wire.Cluster{
		ClusterID:  n.dir.Identity().ClusterID,
		Leader:     nodeOf(leader),
		Term:       n.store.Term(),
		RulesLevel: n.store.Rules(),
		Nodes:      []wire.Node{},
	}
	n.store.View(func(r *registry.Replica, mono time.Duration) {
		c.Revision, c.Protection = r.Revision(), toWireProtection(r.Holds(r.ClusterNow(mono)))
	})
	if n.serving.Load() != 0 {
		c.RulesBlocked, c.RulesHeld = n.blockedRules(), n.heldRules()
	}
	nodes, err := n.members.Nodes(leader)
	for _, v := range nodes {
		applied, since := n.serverProgress(v.ServerID)
		disk := n.diskOf(v.ServerID)
		c.Nodes = append(c.Nodes, wire.Node{
			ID: v.ID, HTTPAddr: v.HTTPAddr, RaftAddr: v.RaftAddr, GossipAddr: v.GossipAddr,
			Role: v.Role, Gossip: v.Gossip, Version: v.Version, BootstrapsAlone: v.BootstrapsAlone, LostVoterData: v.LostVoterData,
			Applied: applied, LastContactMS: since, DiskFull: disk == membership.DiskFull, DiskSlow: disk == membership.DiskSlow,
			BlocksMail: n.blocksMail(v.ServerID), StalenessMS: new(n.serverStaleness(v.ServerID)),
		})
	}
	return c, err
}

// toWireProtection returns the leases that are held, for the API.
func toWireProtection(holds []registry.HoldStatus) wire.Protection {
	p := wire.Protection{Active: len(holds) > 0}
	for _, h := range holds {
		p.Holds = append(p.Holds, wire.Held{
			NS: h.NS, Service: h.Service, Held: h.Held, Reason: h.Reason, SinceMS: int64(h.SinceMS), EndsMS: int64(h.EndsMS),
		})
	}
	return p
}

// serverProgress returns how far a server has applied the log, and how many milliseconds ago
// it last answered. Only the leader knows that of other servers.
func (n *Node) serverProgress(server string) (applied uint64, since int64) {
	if server == n.serverID {
		return n.store.Applied(), 0
	}
	if got, ok := n.contacts.lastContact(server); ok && n.leading.Load() != 0 {
		return got.applied, time.Since(got.sent).Milliseconds()
	}
	return 0, wire.Unknown
}

// serverStaleness returns how old the replica of a server may be, in milliseconds. Only the
// leader knows that of other servers, from their answers to its pulses.
func (n *Node) serverStaleness(server string) int64 {
	if server == n.serverID {
		if s := n.Status(); s.StalenessKnown {
			return s.Staleness.Milliseconds()
		}
	} else if got, ok := n.contacts.lastContact(server); ok && n.leading.Load() != 0 {
		if stale, known := got.freshness.staleness(got.applied); known {
			return stale.Milliseconds()
		}
	}
	return wire.Unknown
}

// RemoveNode takes a node out of Raft's configuration.
func (n *Node) RemoveNode(ctx context.Context, id string) error {
	const completeWithin = 30 * time.Second
	ctx, cancel := n.extendDeadline(ctx)
	defer cancel()
	return runOrder(ctx, func() error {
		return withTimeout(completeWithin, func(ctx context.Context) error { return n.members.RemoveNode(ctx, id) })
	})
}

// Transfer hands the leadership to another voter, and returns when this node knows the
// new leader. If to is not empty, it is the node that is to lead.
func (n *Node) Transfer(ctx context.Context, to string) error {
	ctx, cancel := n.extendDeadline(ctx)
	defer cancel()
	before, _ := n.store.Leader()
	done, confirmed := make(chan error, 1), false
	n.workers.Go(func() { done <- n.members.Transfer(ctx, to) })
	for range backoff.Ticks(ctx, registry.TickEvery) {
		if len(done) > 0 { // a former leader whose disk hangs responds long after the election
			if err := <-done; err != nil {
				return toOperatorError(err)
			}
			confirmed = true
		}
		switch leader, _ := n.store.Leader(); {
		case leader == "" || n.Status().Leader != nodeOf(leader):
		case leader != before && to != "" && nodeOf(leader) != to:
			return wire.NewProblem(wire.CodeNoLeader, fmt.Sprintf("%s was elected instead of %s; repeat the transfer", nodeOf(leader), to))
		case leader != before || confirmed && nodeOf(leader) == to:
			return nil
		}
	}
	return wire.NewProblem(wire.CodeNoLeader, "no voter has taken over yet; rollcall cluster status shows the outcome")
}

// extendDeadline gives an operator's request the time for several commits or an election, if a quorum
// responds before its usual deadline. So a minority still refuses it as quickly as any write.
func (n *Node) extendDeadline(request context.Context) (context.Context, context.CancelFunc) {
	const orderTimeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(context.WithoutCancel(request), orderTimeout)
	began := time.Now()
	stop := context.AfterFunc(request, func() {
		if s := n.Status(); !s.StalenessKnown || s.Staleness >= time.Since(began) {
			cancel()
		}
	})
	return ctx, func() { stop(); cancel() }
}

// runOrder carries out an order of an operator. It returns when ctx ends, since Raft does
// not answer while a disk hangs; the order may still take effect then.
func runOrder(ctx context.Context, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }() // ends with the store, if not before
	select {
	case err := <-done:
		return toOperatorError(err)
	case <-ctx.Done():
		return fmt.Errorf("%w: the request may still take effect: %w", api.ErrNoLeader, context.Cause(ctx))
	}
}

// toOperatorError maps errors of membership to those of the API.
func toOperatorError(err error) error {
	kept, isKept := errors.AsType[*membership.StillLeadingError](err)
	switch {
	case err == nil:
		return nil
	case isKept:
		return wire.NewProblem(wire.CodeNoLeader, kept.Error())
	case errors.Is(err, membership.ErrUnknownNode):
		return fmt.Errorf("%w: %w", api.ErrUnknownNode, err)
	case errors.Is(err, membership.ErrNoLeader):
		return apiError{err, api.ErrNoLeader}
	default:
		return fmt.Errorf("%w: %w", api.ErrRefused, err)
	}
}

// Ask answers a question of a follower.
func (n *Node) Ask(ctx context.Context, method string, body []byte) (any, error) {
	switch method {
	case askCluster:
		return n.clusterView()
	case askDisk:
		return n.noteDiskReport(body)
	case askBacklog:
		n.followers.noteBacklog()
		return struct{}{}, nil
	case askRaiseRules:
		return n.raiseRulesOnLeader(ctx)
	case askPiece:
		return n.answerPiece(ctx, body)
	}
	return nil, fmt.Errorf("unknown request %q: the node that sent it may run a newer version", method)
}
