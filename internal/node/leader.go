package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// Bounds of the judge, the part of the leader that decides which leases have expired.
// The rules themselves are in package registry.
const (
	maxJudged    = 2_000                  // leases that are looked at in one tick
	maxBurials   = 200                    // burials in one log entry: about 6 kB, and 3 ms to apply
	checkEvery   = 10 * time.Second       // how often an idle leader proposes a Check, which advances cluster time
	mostCalm     = 100 * time.Millisecond // longest time between ticks in tests: less than registry.TickCap
	checkOverdue = 100 * time.Millisecond // the same while a message or a blocked slot is overdue: the next entry ends it
	checkCascade = 30 * time.Millisecond  // the same while children have yet to follow their parent
)

// leader is the state of one term in which this node leads. Only the goroutine of
// runJudge uses it.
type leader struct {
	term      uint64
	log       *ownLog
	proposing bool      // a Serve is proposed and not applied yet
	served    bool      // the Serve was applied: this node judges leases and takes writes
	began     time.Time // when it was applied
	checked   time.Time // when the last Check was proposed
	holding   bool      // the last tick held leases instead of ending them

	suspension  suspension
	rulesWarned time.Time // when the log last said that the rules level cannot rise
}

// serveDone is the outcome of a proposed Serve.
type serveDone struct {
	lead *leader // who proposed it
	err  error
}

// runJudge advances the lease clock of this replica at every tick, and follows the
// changes of Raft's leadership. While this node serves as leader, it also proposes to
// bury the leases that have expired, after the renewals that arrived before.
func (n *Node) runJudge(ctx context.Context) {
	tick := time.NewTicker(min(registry.TickEvery*time.Duration(n.opts.calm), mostCalm))
	defer tick.Stop()
	changes := n.store.Leadership()
	var lead *leader
	for {
		idleSince := time.Now()
		select {
		case <-ctx.Done():
			n.stopLeading(lead)
			return
		case change := <-changes:
			lead = n.changeLeadership(lead, change)
			n.refreshStatus()
			n.proposeServe(lead)
		case done := <-n.serveDone:
			n.beginService(lead, done)
		case due := <-tick.C:
			n.metrics.starvation.NoteTick(due, idleSince)
			n.opts.beforeTick()
			n.tickJudge(lead)
			n.proposeServe(lead)
			n.refreshStatus()
		}
	}
}

func (n *Node) changeLeadership(lead *leader, change raftstore.Leadership) *leader {
	n.stopLeading(lead)
	if !change.Leading {
		n.log.Info("following", "term", change.Term)
		return nil
	}
	n.log.Info("elected leader", "term", change.Term)
	n.store.WithWriteLock(func(r *registry.Replica, _ time.Duration) { r.Lead(change.Term) })
	n.leading.Store(change.Term)
	n.metrics.elections.Inc()
	return &leader{term: change.Term}
}

func (n *Node) stopLeading(lead *leader) {
	if lead == nil {
		return
	}
	n.leading.Store(0)
	n.serving.Store(0)
	if lead.log != nil {
		n.route.dropSink(lead.log)
	}
	n.store.WithWriteLock(func(r *registry.Replica, _ time.Duration) { r.Depose() })
}

// proposeServe proposes the Serve command with which a term of service begins, once the
// cluster was founded before or has the expected number of voters.
func (n *Node) proposeServe(lead *leader) {
	if lead == nil || lead.served || lead.proposing || !n.mayServe() {
		return
	}
	lead.proposing = true
	lead.log = newOwnLog(n.cfg.NodeID, n.store)
	commands := []registry.Command{&registry.Serve{
		Term:      lead.term,
		ClusterID: n.dir.Identity().ClusterID,
		Retention: n.cfg.Retention(),
	}}
	rules := n.store.Rules()
	if rise := n.nextRules(); rise != nil {
		commands, rules = append([]registry.Command{rise}, commands...), rise.Level
	}
	commands = append(commands, n.nextQuotas(rules)...)
	proposal := lead.log.proposeCommands(commands)
	n.workers.Go(func() {
		_, err := proposal.Wait()
		select {
		case n.serveDone <- serveDone{lead, err}:
		case <-n.stopping:
		}
	})
}

// mayServe takes a cluster for a new one only once the log is applied: after a crash state.db may
// lack even the first Serve, and a new cluster begins at the latest rules level despite a hold.
func (n *Node) mayServe() bool {
	committed := n.store.Committed()
	return n.isFounded() || committed > 0 && n.store.Applied() >= committed && n.countVoters() >= n.cfg.BootstrapExpect
}

// isFounded tells whether this replica belongs to a cluster that has served before.
func (n *Node) isFounded() bool { return readReplica(n, (*registry.Replica).ClusterID) != "" }

// beginService is called with the outcome of a Serve. It begins the service if the
// command took effect and its term has not ended.
func (n *Node) beginService(lead *leader, done serveDone) {
	if lead == nil || lead != done.lead {
		return
	}
	lead.proposing = false
	if done.err != nil {
		n.log.Warn("this leader could not start serving", "term", lead.term, "error", done.err)
		return
	}
	term, ok := uint64(0), false
	n.store.View(func(r *registry.Replica, _ time.Duration) { term, ok = r.Serving() })
	if !ok || term != lead.term {
		return
	}
	lead.served, lead.began, lead.checked = true, time.Now(), time.Now()
	n.metrics.servingSince.Store(new(time.Now()))
	n.serving.Store(lead.term)
	n.route.useOwnLog(lead.log)
	n.log.Info("serving", "term", lead.term)
}

func (n *Node) tickJudge(lead *leader) {
	judging := lead != nil && lead.served
	var (
		proof  evidence
		queued int // from maxJudged on, the log has enough to do until the next tick, so only locks are decided
	)
	if judging {
		proof, queued = n.gatherEvidence(), n.collector.QueuedBurials()
	}
	var (
		stall                time.Duration
		suspects, contenders []registry.Suspect
		due, urgent          decisions
		checkIn              = checkEvery
		missing              error
	)
	n.store.WithWriteLock(func(r *registry.Replica, mono time.Duration) {
		stall = r.Tick(mono)
		if judging {
			missing = proof.countTime(r, mono)
			contenders = r.SuspectContenders(mono, min(maxBurials, 3*maxJudged-queued))
			if queued < maxJudged {
				suspects = r.Suspects(mono, maxJudged)
			}
			due.held, checkIn = r.Held(), checkInterval(r, mono, time.Since(lead.began))
		}
	})
	if stall > 0 {
		n.metrics.stalls.Observe(stall.Seconds())
		n.log.Warn("this process was not running for a while; that time does not count against any lease", "stall", stall)
	}
	if !judging {
		return
	}
	lead.suspension.observe(n.log, n.metrics.suspended, missing)
	n.reportSuspension(missing)
	n.decideSuspects(contenders, &urgent)
	for _, c := range urgent.commands {
		n.collector.BuryUrgently(c)
	}
	n.decideSuspects(suspects, &due)
	n.proposeDecisions(lead, &due)
	if !proof.log.Commits { // only a commit restores the evidence, and no client may ask for one
		checkIn = min(checkIn, checkOverdue)
	}
	n.proposeCheck(lead, checkIn)
}

// decideSuspects decides which suspects are buried and which are held. It looks for
// their renewals in the collector without the replica's lock: a million may wait there.
func (n *Node) decideSuspects(suspects []registry.Suspect, due *decisions) {
	if len(suspects) == 0 {
		return
	}
	n.collector.MarkHeard(suspects)
	var (
		expire []*registry.Expire
		hold   []*registry.Hold
	)
	n.store.WithWriteLock(func(r *registry.Replica, mono time.Duration) {
		var all *registry.Expire
		all, hold = r.Due(mono, maxJudged, suspects)
		expire = r.SplitByStall(all)
	})
	for _, x := range expire {
		x.Burials = n.collector.WithoutPending(x.Burials)
	}
	for _, h := range hold {
		h.Burials = n.collector.WithoutPending(h.Burials)
	}
	due.commands, due.reason, due.holding = splitDecisions(expire, hold), holdReason(hold), len(hold) > 0
}

// checkInterval returns the time between two Checks. It is short while work waits for an entry.
//
// Cluster time loses the time between the last entry of a term and the first of the next. So for
// pinged leases the interval grows with the time that the leader has served: otherwise they would
// never age under leaders that last less than checkEvery.
func checkInterval(r *registry.Replica, mono, served time.Duration) time.Duration {
	switch {
	case r.Cascading():
		return checkCascade
	case r.Overdue(mono):
		return checkOverdue
	case r.HasPinged():
		return min(max(checkOverdue, served/5), checkEvery)
	}
	return checkEvery
}

// proposeCheck proposes a Check now and then. It advances cluster time while the log is
// idle, and has the replicas note their digests.
func (n *Node) proposeCheck(lead *leader, every time.Duration) {
	if time.Since(lead.checked) < every {
		return
	}
	lead.checked = time.Now()
	n.warnOfBlockedRules(lead)
	n.workers.Go(func() {
		ctx, cancel := context.WithTimeout(n.ctx, checkEvery)
		defer cancel()
		propose := func(name string, cmd registry.Command) {
			if _, _, err := n.collector.Propose(ctx, cmd); err != nil && ctx.Err() == nil {
				n.log.Debug("a command of the leader was not committed", "command", name, "error", err)
			}
		}
		propose("check", &registry.Check{})
		if rise := n.nextRules(); rise != nil {
			n.log.Info("all nodes support a newer rules level, so the leader raises it", "level", rise.Level)
			propose("rules", rise)
		}
		for _, quotas := range n.nextQuotas(n.store.Rules()) {
			propose("quotas", quotas)
		}
	})
}

// decisions are the commands that the judge proposes at one tick.
type decisions struct {
	commands []registry.Command
	reason   string // why the first of them holds leases
	held     int    // number of leases that were held before
	holding  bool   // the commands hold more leases
}

// splitDecisions splits burials and holds into commands of at most maxBurials leases:
// a larger entry would delay readers and the next tick while it is applied.
func splitDecisions(bury []*registry.Expire, hold []*registry.Hold) (commands []registry.Command) {
	for _, whole := range bury {
		for part := range slices.Chunk(whole.Burials, maxBurials) {
			e := *whole
			e.Burials = part
			commands = append(commands, &e)
		}
	}
	for _, whole := range hold {
		for part := range slices.Chunk(whole.Burials, maxBurials) {
			h := *whole
			h.Burials = part
			commands = append(commands, &h)
		}
	}
	return commands
}

// proposeDecisions hands the decisions to the collector, and logs when leases begin to
// be held and when none is held any more.
func (n *Node) proposeDecisions(lead *leader, d *decisions) {
	for _, c := range d.commands {
		n.collector.Bury(c)
	}
	switch holding := d.holding || d.held > 0; {
	case holding && !lead.holding:
		n.log.Warn("too many leases fell silent at once: they are held instead of ended", "reason", d.reason, "held", d.held)
		lead.holding = true
	case !holding && lead.holding:
		n.log.Info("no lease is held any longer")
		lead.holding = false
	}
}

// holdReason returns the reason of the first hold, "" if it began before this node led.
func holdReason(holds []*registry.Hold) string {
	if len(holds) == 0 {
		return ""
	}
	return holds[0].Reason
}

// sendPulses sends a pulse to every follower while this node leads. It begins before the
// node serves, since a server must answer pulses before it is made a voter.
func (n *Node) sendPulses(ctx context.Context) {
	for range backoff.Ticks(ctx, min(pulseEvery*time.Duration(n.opts.calm), leaderSilence/4)) {
		term := n.leading.Load()
		n.refusing.Store(term != 0 && n.tooManyDisksFull())
		if term != 0 {
			n.sendPulse(term)
		}
	}
}

func (n *Node) sendPulse(term uint64) {
	p := pulse{Term: term, Committed: n.vouchedIndex(term)}
	p.N = n.contacts.nextPulse(term, p.Committed)
	if n.refusing.Load() {
		p.SpaceLow = 1
	}
	index, own := n.lastCheck()
	if s := n.raftStatus.Load(); index != 0 && s != nil {
		if digest, ok := n.contacts.majorityDigest(s.voters, n.serverID, index, own); ok {
			p.CheckIndex, p.MajorityDigest = index, digest
			n.compareDigest(index, digest)
		}
	}
	n.followers.sendPulse(p.pack())
}

// vouchedIndex returns the commit index if it covers every write that was ever
// acknowledged, else 0. A leader does not know what its predecessor committed until an
// entry of its own term is committed, which is when it begins to serve. Without a quorum it
// may have a successor long before its own timeout ends.
func (n *Node) vouchedIndex(term uint64) uint64 {
	if n.serving.Load() != term || !n.reachedByQuorum() {
		return 0
	}
	return n.store.Committed()
}

// PulseAck notes a follower's answer to a pulse.
func (n *Node) PulseAck(from string, payload []byte) {
	var a pulseAck
	if err := a.unpack(payload); err != nil {
		n.log.Warn("malformed response to a pulse", "from", from, "error", err)
		return
	}
	n.contacts.noteAck(from, a)
}

// ownLog is the leader's sink: each batch becomes one entry of the Raft log,
// stamped with the wall clock and with the lease clock's advance since the
// entry before it.
type ownLog struct {
	node  string
	store *raftstore.Store

	mu   sync.Mutex // orders stamps as the log orders entries
	last registry.LeaseTime
}

func newOwnLog(node string, store *raftstore.Store) *ownLog {
	l := &ownLog{node: node, store: store}
	l.last = l.leaseClock()
	return l
}

func (l *ownLog) leaseClock() (now registry.LeaseTime) {
	l.store.View(func(r *registry.Replica, mono time.Duration) { now = r.Clock(mono) })
	return now
}

// Send proposes a batch and calls done when it is applied here, or has failed.
func (l *ownLog) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	l.store.SetThrifty(b.Routine)
	proposal := l.proposeCommands(b.Commands)
	go func() {
		outcome, err := proposal.Wait()
		if err != nil {
			done(nil, collector.Commit{}, toCollectorError(err))
			return
		}
		done(outcome.Results, collector.Commit{Index: outcome.Index, Revision: outcome.Revision}, nil)
	}()
}

func (l *ownLog) proposeCommands(commands []registry.Command) *raftstore.Proposal {
	now := l.leaseClock()
	l.mu.Lock()
	defer l.mu.Unlock()
	e := registry.Entry{Wall: time.Now().UnixMilli(), Proposer: l.node, Commands: commands}
	if now > l.last {
		e.Advance = uint32(min(now-l.last, 1<<31))
		l.last = now
	}
	return l.store.Propose(e.Append(nil))
}

// toCollectorError maps errors of the store to those of the collector. ErrNotSent says
// that the batch was not proposed, so that it may be sent to the next leader.
func toCollectorError(err error) error {
	if errors.Is(err, raftstore.ErrNotLeader) {
		return fmt.Errorf("%w: %w", collector.ErrNotSent, err)
	}
	return fmt.Errorf("%w: %w", collector.ErrNoLeader, err)
}
