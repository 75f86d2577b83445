package sim

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

// ns is the namespace of all leases and mailboxes.
const ns = "default"

// oracle knows everything that happened: the committed log, all leases, and the true
// times. The checkers compare the replicas and the clients' answers with it. The
// replicas do not know the oracle.
type oracle struct {
	w         *World
	log       []*entry // committed entries, in order
	digests   []uint64 // digest of the state after each entry, from the first replica that applied it
	revisions []uint64
	leases    []leaseModel
	byEpoch   map[uint64]int32  // by epoch: 1 + index in leases
	holders   [ids]int          // by index of the client whose id it is: 1 + index in leases
	keys      map[string]uint64 // epoch that was granted for each idempotency key
	served    []int8            // by term: 1 + index of the node whose Serve took effect
	epoch     uint64            // highest epoch
	revision  uint64
	wall      int64
	rules     uint32        // rules level
	earliest  int64         // lowest error of any wall clock so far, in milliseconds
	latest    int64         // highest error
	disturbed time.Duration // no fault is active after this time
	nextBound time.Duration
	newest    uint64 // highest index that any replica has applied
	events    eventHistory
	working   []*turn  // contenders that work, and some that have stopped
	blocked   []uint64 // epochs whose slots are blocked

	live         int // leases
	maybeBlocked int // contenders that the present entry has ended
	policy       policyOracle
	owners       ownerOracle
	deliveries   deliveryOracle
}

// leaseModel is one epoch of a lease.
type leaseModel struct {
	client    int
	id        string
	revision  uint64 // of its last event
	epoch     uint64
	ttl       time.Duration
	live      bool
	seq       uint64
	renewals  uint64
	asked     uint64        // highest seq that any client sent
	proposed  time.Duration // when the grant or the last renewal was proposed
	committed time.Duration
	applied   [replicas]moment
	retried   [replicas]moment                     // when a leader last applied a duplicate while requests could time out
	retryWait [replicas]time.Duration              // how long that leader waits beyond the TTL for the next retry
	taken     [replicas]struct{ term, seq uint64 } // last renewal in the collector of each leader
	waited    time.Duration                        // when the judge last saw a waiting renewal of it
	limit     uint32                               // of a contender; 0 for any other lease
	blocked   time.Duration                        // when its slot was blocked

	spec       lease.Spec // with what it inherits; without tags
	held       bool
	failure    string        // the reason, if it or its parent left as failed
	heard      int64         // wall time of the grant or the last renewal
	granted    int64         // wall time of the grant
	slowest    time.Duration // the longest that its mean interval of renewals has been
	ended      time.Duration
	cause      lease.Cause
	withParent bool // it ended because its parent did
	forgotten  bool // checkEnds has seen that its end record is gone
}

// moment is a time in a node's life. It also holds the least and the most time that the
// node's lease clock had not counted by then.
type moment struct{ at, leastUncounted, mostUncounted time.Duration }

func (g *oracle) reset(w *World) {
	keys := g.keys
	clear(keys)
	if keys == nil {
		keys = make(map[string]uint64)
	}
	*g = oracle{
		w: w, log: g.log[:0], digests: g.digests[:0], revisions: g.revisions[:0],
		leases: g.leases[:0], byEpoch: make(map[uint64]int32), keys: keys, served: g.served[:0], events: g.events,
		policy: policyOracle{w: w}, owners: ownerOracle{w: w, lastSeen: map[string]int64{}},
		deliveries: deliveryOracle{w: w, sent: make(map[mail.MessageID]*delivery)},
	}
	g.events.reset()
}

// leaseOf returns the lease of an epoch, or nil.
func (g *oracle) leaseOf(epoch uint64) *leaseModel {
	if i := g.byEpoch[epoch]; i != 0 {
		return &g.leases[i-1]
	}
	return nil
}

// holderOf returns the live lease of an id, or nil.
func (g *oracle) holderOf(id string) *leaseModel {
	if i := g.holders[g.w.clientIndex(id)]; i != 0 {
		return &g.leases[i-1]
	}
	return nil
}

// checkCommitted is called when node n learns that an entry is committed.
func (g *oracle) checkCommitted(n *node, e *entry) {
	i := int(e.index) - 1
	switch {
	case i < len(g.log):
		if g.log[i] != e {
			g.w.fail("promise 1: %s has another entry at committed index %d (terms %d and %d)", n.name, e.index, e.term, g.log[i].term)
		}
	case i > len(g.log):
		g.w.fail("promise 1: %s commits entry %d after %d", n.name, e.index, len(g.log))
	case i > 0 && g.log[i-1].term > e.term:
		g.w.fail("promise 1: entry %d of term %d follows one of term %d", e.index, e.term, g.log[i-1].term)
	case g.countCopies(e) <= replicas/2:
		g.w.fail("promise 1: %s believes that entry %d is committed, but only %d nodes hold it", n.name, e.index, g.countCopies(e))
	default:
		g.log = append(g.log, e)
		e.committed = g.w.now
		g.w.report.Entries++
	}
}

// countCopies returns how many nodes hold an entry.
func (g *oracle) countCopies(e *entry) int {
	count := 0
	for _, n := range g.w.nodes {
		if i := int(e.index); i <= len(n.log) && n.log[i-1] == e {
			count++
		}
	}
	return count
}

// checkApplied checks what an entry did on node n. For the first replica that applies
// it, the effects are compared with the commands. The other replicas must reach the
// same state.
func (g *oracle) checkApplied(n *node, e *entry, out *registry.Outcome) {
	for uint64(len(g.digests)) < e.index {
		g.digests, g.revisions = append(g.digests, 0), append(g.revisions, 0)
		g.events.forgotten = append(g.events.forgotten, 0)
	}
	digest := n.replica.Digest()
	if e.index > g.newest {
		g.newest = e.index
		g.digests[e.index-1], g.revisions[e.index-1] = digest, n.replica.Revision()
		g.followEntry(n, e, out)
	} else if g.digests[e.index-1] != digest || g.revisions[e.index-1] != n.replica.Revision() {
		g.w.fail("promise 10: %s differs from the others after entry %d", n.name, e.index)
	}
	if e.committed == 0 {
		g.w.fail("promise 1: %s applies entry %d, which is not committed", n.name, e.index)
	}
	g.noteDeadlines(n, e, out)
}

// checkReplayed checks that a reloaded replica reaches its former state (promise 10).
func (g *oracle) checkReplayed(n *node, e *entry, out *registry.Outcome) {
	if len(out.Events) > 0 {
		g.w.fail("promise 7: %s made events again when it replayed entry %d", n.name, e.index)
	}
	g.noteDeadlines(n, e, out)
	if e.index == n.replica.Index() {
		g.checkReloaded(n)
	}
}

func (g *oracle) checkReloaded(n *node) {
	index := n.replica.Index()
	if index > 0 && (g.digests[index-1] != n.replica.Digest() || g.revisions[index-1] != n.replica.Revision()) {
		g.w.fail("promise 10: the reloaded state of %s differs from the former one at entry %d", n.name, index)
	}
}

// noteDeadlines records when this node set a new deadline for a lease.
func (g *oracle) noteDeadlines(n *node, e *entry, out *registry.Outcome) {
	now := n.moment()
	g.eachBeat(e, out, func(epoch, _ uint64, b *registry.BeatResult) {
		switch l := g.leaseOf(epoch); {
		case l == nil:
		case b.Code == core.OK:
			g.noteReturn(n, l)
			l.applied[n.id] = now
		case b.Code == core.Duplicate:
			if _, delay := n.replica.Expiry().Status(n.monotonic()); delay >= 900*time.Millisecond {
				l.retried[n.id], l.retryWait[n.id] = now, 2*delay
			}
		}
	})
	for i := range out.Events {
		if ev := &out.Events[i]; ev.Type == history.EventRegistered || ev.Type == history.EventReplaced || ev.Type == history.EventReleased {
			if l := g.leaseOf(ev.Lease.Epoch); l != nil {
				l.applied[n.id] = now
			}
		}
	}
	for i, c := range e.content.Commands {
		if s, ok := c.(*registry.Serve); ok && out.Results[i].Code == core.OK && e.by == n.id && e.generation == n.generation {
			n.served, n.serving = s.Term, now
			n.returns = returns{interrupted: now}
		}
	}
}

// eachBeat calls visit for every heartbeat in an entry.
func (g *oracle) eachBeat(e *entry, out *registry.Outcome, visit func(epoch, seq uint64, b *registry.BeatResult)) {
	for i, c := range e.content.Commands {
		switch c := c.(type) {
		case *registry.Renew:
			for j := range c.Beats.Len() {
				epoch, seq := c.Beats.At(j)
				visit(epoch, seq, &out.Results[i].Beats[j])
			}
		case *registry.RenewNamed:
			visit(c.Epoch, c.Seq, &out.Results[i].Beats[0])
		}
	}
}

// noteLoaded records that a restarted node gave every lease a fresh TTL.
func (g *oracle) noteLoaded(n *node) {
	for i := range g.leases {
		g.leases[i].applied[n.id] = n.moment()
	}
	if n.replica.ReplayFrom() == n.replica.Index() {
		g.checkReloaded(n)
	}
}

// noteBeatSent records that a client sent a heartbeat.
func (g *oracle) noteBeatSent(epoch, seq uint64) {
	if l := g.leaseOf(epoch); l != nil {
		l.asked = max(l.asked, seq)
	}
}

// noteBeatTaken records that the collector of a leader received a heartbeat.
func (g *oracle) noteBeatTaken(n *node, epoch, seq uint64) {
	l := g.leaseOf(epoch)
	if l == nil || n.served != n.leadTerm {
		return
	}
	if t := &l.taken[n.id]; t.term != n.leadTerm || t.seq < seq {
		t.term, t.seq = n.leadTerm, seq
	}
}

func (g *oracle) noteWaiting(epoch uint64) {
	if l := g.leaseOf(epoch); l != nil {
		l.waited = g.w.now
	}
}

// noteFault records that a fault is active until the given time.
func (g *oracle) noteFault(until time.Duration) { g.disturbed = max(g.disturbed, until) }

// slack allows for times in whole milliseconds.
const slack = 2 * time.Millisecond

// onFastestClock returns the least true time in which any clock may count d.
func onFastestClock(d time.Duration) time.Duration { return d - d*(ppm+100)/1_000_000 - slack }

// onSlowestClock returns the most true time in which any clock may count d.
func onSlowestClock(d time.Duration) time.Duration { return d + d*(ppm+100)/1_000_000 + slack }

// checkDecision checks a decision of node n's judge, by what that node knew (promise 3
// and rules 3 to 5).
func (g *oracle) checkDecision(n *node, x *registry.Expire) {
	now := g.w.now
	if n.served != x.Term || n.leadTerm != x.Term {
		g.w.fail("rule 3: %s judges in term %d, but serves in term %d", n.name, x.Term, n.served)
		return
	}
	if n.stuck {
		g.w.fail("rule 4: %s judges while its oldest proposal waits for %v", n.name, n.oldestProposalAge())
	}
	waited := max(n.oldestProposalAge(), n.oldestRequestAge())
	for _, b := range x.Expirations {
		l := g.leaseOf(b.Epoch)
		if l == nil {
			g.w.fail("promise 3: epoch %d is to be buried, but was never granted", b.Epoch)
			return
		}
		g.logf("%s would bury epoch %d of %s, seq %d", n.name, b.Epoch, l.id, b.Seq)
		silent, serving := n.ranSince(l.applied[n.id]), n.ranSince(n.serving)
		graced := silent < onFastestClock(l.ttl*3/2) || serving < onFastestClock(l.ttl*5/4) // if it is false, a stall or an obstruction gives the lease no more time
		switch t := l.taken[n.id]; {
		case l.follows() || g.parentIsSilent(n, l):
			g.w.fail("children: epoch %d is to expire by itself, although it follows its parent", b.Epoch)
		case silent < onFastestClock(l.ttl):
			g.w.fail("promise 3: epoch %d, TTL %v, is to be buried %v after %s set its deadline", b.Epoch, l.ttl, silent, n.name)
		case waited >= expiry.StallAfter && silent < onFastestClock(l.ttl+waited):
			g.w.fail("rule 4: epoch %d is to expire while %s has not committed a request from before its deadline", b.Epoch, n.name)
		case serving < onFastestClock(l.ttl*3/4):
			g.w.fail("promise 3: epoch %d, TTL %v, is to be buried %v after %s began to serve", b.Epoch, l.ttl, serving, n.name)
		case graced && now-n.stallEnd < onFastestClock(l.ttl/2) && n.stallEnd > 0:
			g.w.fail("rule 4: epoch %d, TTL %v, is to be buried %v after %s stalled", b.Epoch, l.ttl, now-n.stallEnd, n.name)
		case graced && now-n.stuckEnd < onFastestClock(l.ttl/2) && n.stuckEnd > 0:
			g.w.fail("rule 4: epoch %d, TTL %v, is to be buried %v after %s was stuck", b.Epoch, l.ttl, now-n.stuckEnd, n.name)
		case g.mustWaitForCrowd(n, l):
			g.w.fail("crowd: epoch %d is to expire while devices still return late to %s", b.Epoch, n.name)
		case n.leading && n.term == x.Term && t.term == x.Term && t.seq > b.Seq:
			g.w.fail("promise 3: epoch %d is to be buried at seq %d, but %s has received seq %d", b.Epoch, b.Seq, n.name, t.seq)
		}
	}
}

// ranSince returns the most time that the process of n can have run since then.
func (n *node) ranSince(since moment) time.Duration {
	return n.w.now - since.at - (n.leastUncounted - since.leastUncounted)
}

func (g *oracle) logf(format string, args ...any) { g.w.logf(format, args...) }

// checkExpire checks the leases that a committed Expire ended.
func (g *oracle) checkExpire(n *node, e *entry, x *registry.Expire, events []history.Event) {
	for i := range events {
		c := events[i].EndRecord
		if c == nil {
			g.w.fail("certificate: a lease was buried without a certificate")
			return
		}
		l := g.leaseOf(c.Epoch)
		if l == nil || !l.live {
			g.w.fail("promise 5: epoch %d is buried, but had ended before", c.Epoch)
			return
		}
		g.w.report.Expirations++
		g.checkExpiration(e, l, c)
		g.checkLateness(l)
		g.checkSteadyClient(l)
		g.endLease(&events[i], l, lease.CauseExpired)
		g.checkCertificateKept(n, l.epoch)
	}
	for _, b := range x.Expirations {
		if l := g.leaseOf(b.Epoch); l != nil && !l.live && l.seq != b.Seq && buriedBy(events, b.Epoch) {
			g.w.fail("promise 3: epoch %d is buried at seq %d, but was renewed with %d", b.Epoch, b.Seq, l.seq)
		}
	}
}

func buriedBy(events []history.Event, epoch uint64) bool {
	return slices.ContainsFunc(events, func(ev history.Event) bool { return ev.Epoch == epoch })
}

// checkExpiration checks which node ended a lease, when, and what the certificate says.
func (g *oracle) checkExpiration(e *entry, l *leaseModel, c *lease.EndRecord) {
	silent := e.decided - l.committed
	age := time.Duration(c.LastRenewalAgeMS) * time.Millisecond
	wrong := time.Duration(g.latest-g.earliest) * time.Millisecond // error of an age that is computed from two wall clocks
	switch {
	case e.term >= uint64(len(g.served)) || g.served[e.term] != int8(e.by+1):
		g.w.fail("rule 3: epoch %d is buried in term %d by a node that does not serve in it", l.epoch, e.term)
	case silent < onFastestClock(l.ttl):
		g.w.fail("promise 3: epoch %d, TTL %v, is buried %v after its last renewal", l.epoch, l.ttl, silent)
	case c.Leader != g.w.nodes[e.by].name || c.Term != e.term:
		g.w.fail("certificate: judge %s, term %d, want %s, %d", c.Leader, c.Term, g.w.nodes[e.by].name, e.term)
	case age < l.ttl || age > onSlowestClock(e.decided-l.proposed)+wrong:
		g.w.fail("certificate: epoch %d was silent for %v, the certificate says %v (TTL %v)", l.epoch, silent, age, l.ttl)
	case age-l.ttl != time.Duration(c.OverdueMS)*time.Millisecond:
		g.w.fail("certificate: overdue %d ms, age %v, TTL %v", c.OverdueMS, age, l.ttl)
	}
}

// lateness is how late promise 4 allows a lease to end.
const lateness = 250 * time.Millisecond

// boundEvery is the time between two checks of the living leases.
const boundEvery = 100 * time.Millisecond

// beliefDelay is how long a judge is not trusted after it was disturbed.
const beliefDelay = 300 * time.Millisecond

// recoveryTime is how long after a fault the judge may take to end the leases that were
// due during it. It must first be trusted again, and its earlier decisions may be lost.
const recoveryTime = time.Second

// soleServer returns the serving node if there is exactly one and it has applied every
// entry. Otherwise it returns nil.
func (g *oracle) soleServer() *node {
	var s *node
	for _, n := range g.w.nodes {
		if !n.up || n.leadTerm == 0 || n.isPaused() {
			continue
		}
		if s != nil {
			return nil
		}
		s = n
	}
	if s == nil || !s.leading || s.leadTerm != s.term || s.served != s.leadTerm || s.applied < g.newest {
		return nil
	}
	return s
}

// latestEnd returns the time by which a silent lease must have ended if s serves
// without a fault (promise 4).
func (g *oracle) latestEnd(s *node, l *leaseModel) time.Duration {
	// listened returns the latest time at which s has listened for d since then.
	listened := func(since moment, d time.Duration) time.Duration {
		return since.at + onSlowestClock(d) + s.mostUncounted - since.mostUncounted
	}
	renewed, over := l.applied[s.id], max(g.disturbed, s.stuckEnd)
	graces := max(listened(renewed, l.ttl*3/2), listened(s.serving, l.ttl*5/4))
	b := max(
		listened(renewed, l.ttl), listened(s.serving, l.ttl*3/4),
		min(over+onSlowestClock(l.ttl/2)+beliefDelay, max(graces, over+recoveryTime)),
	)
	if retried := l.retried[s.id]; retried.at > 0 {
		b = max(b, listened(retried, l.ttl+l.retryWait[s.id]))
	}
	if crowd := &s.returns.possible; g.mayWaitForCrowd(s, l) {
		b = max(b, listened(crowd.last, crowd.wait))
	}
	if l.waited > 0 {
		b = max(b, l.waited+onSlowestClock(l.ttl/2))
	}
	if g.mayBeHeld(l) {
		b += onSlowestClock(protection.MaxHold) + 2*recoveryTime // for the decisions to hold it and to end it
	}
	return b + lateness
}

// checkLateness checks that a lease did not end too late.
func (g *oracle) checkLateness(l *leaseModel) {
	if s := g.soleServer(); s != nil && g.w.now > g.disturbed {
		g.checkLatestEnd(s, l)
	}
}

func (g *oracle) checkLatestEnd(s *node, l *leaseModel) {
	if l.follows() {
		g.checkOrphan(s, l)
		return
	}
	g.w.report.Bounded++
	if b := g.latestEnd(s, l); g.w.now > b {
		g.w.fail("promise 4: epoch %d of %s, TTL %v, is late by %v under %s (renewed at %v, serving since %v, disturbed until %v)",
			l.epoch, l.id, l.ttl, g.w.now-b+lateness, s.name, l.applied[s.id].at, s.serving.at, g.disturbed)
	}
}

// checkLivingLeases checks at intervals that no living lease should have ended.
func (g *oracle) checkLivingLeases(n *node) {
	if g.soleServer() != n || g.w.now <= g.disturbed {
		return
	}
	g.nextBound = g.w.now + boundEvery
	g.checkBlockedSlots(n)
	for _, i := range g.holders {
		if i != 0 {
			g.checkLatestEnd(n, &g.leases[i-1])
		}
	}
}

// checkSteadyClient checks that no lease ends that a client renews steadily while there
// are no faults.
func (g *oracle) checkSteadyClient(l *leaseModel) {
	if l.client >= leases {
		return
	}
	c := &g.w.clients[l.client]
	if g.w.p.loss == 0 && c.renewsSteadily(l) && g.w.now-g.disturbed > l.ttl+5*time.Second && l.ttl >= 2*time.Second {
		g.w.fail("promise 3: %s renewed epoch %d steadily and without faults, but it is buried", c.name, l.epoch)
	}
}
