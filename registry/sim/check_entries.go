package sim

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// followEntry checks the effects of an entry's commands and applies them to the
// oracle's leases.
func (g *oracle) followEntry(n *node, e *entry, out *registry.Outcome) {
	events := out.Events
	request := 0
	g.followWallClock(e)
	g.w.mail.oracle.beginEntry(e)
	g.events.cluster = g.w.mail.oracle.cluster
	for i, c := range e.content.Commands {
		res := &out.Results[i]
		made := countEvents(events, res)
		g.followCommand(n, e, c, res, events[:made])
		if g.followEvents(events[:made]); g.w.failure != nil {
			return // the oracle and the replica differ from here on
		}
		if _, ok := c.(*registry.Renew); !ok && request < len(e.requests) {
			g.countEffects(e.requests[request], min(made, 1))
			request++
		}
		events = events[made:]
	}
	g.checkCascade(n, e, events)
	g.checkEnds(n)
	if len(out.Locks) > 0 {
		g.followLocks(n)
	}
	g.w.mail.oracle.endEntry(n, e)
	if g.w.app.delivers {
		g.deliveries.expire()
		g.revision = max(g.revision, out.Revision)
	}
	if out.Revision != g.revision {
		g.w.fail("promise 5: the revision is %d, the last event has %d", out.Revision, g.revision)
	}
	g.events.forgetOld(e.index)
}

// followWallClock computes the time of an entry. If the proposer's clock is behind the
// previous entry, time stands still. From rules level 1 on it goes back with the clock
// if that is behind by more than a second.
func (g *oracle) followWallClock(e *entry) {
	if now := e.content.Wall; now > g.wall || g.rules > 0 && g.wall-now > 1000 {
		g.wall = now
	}
}

// countEvents returns how many of the events belong to the command with this result.
func countEvents(events []history.Event, res *registry.Result) (n int) {
	for n < len(events) && events[n].Revision <= res.Revision {
		n++
	}
	return n
}

// followEvents runs after the oracle has followed the command that made the events. It must know
// every lease that began or ended in them.
func (g *oracle) followEvents(events []history.Event) {
	for i := 0; i < len(events) && g.w.failure == nil; i++ {
		ev := &events[i]
		l := g.leaseOf(ev.Epoch)
		if l == nil || ev.EndRecord != nil && g.leaseOf(ev.EndRecord.Epoch).live {
			g.w.fail("promise 3: no command explains the event %+v", *ev)
			return
		}
		l.revision, l.held = ev.Revision, ev.Lease != nil && ev.Lease.State == lease.Held
		g.owners.followEvent(ev)
		g.deliveries.followEvent(ev)
	}
}

// countEffects checks that a request changes something at most once.
func (g *oracle) countEffects(r uint32, made int) {
	req := &g.w.requests[r]
	req.effects += made
	if req.effects > 1 {
		g.w.fail("promise 2: one request of %s took effect %d times", g.w.clients[req.about].name, req.effects)
	}
}

func (g *oracle) followCommand(n *node, e *entry, c registry.Command, res *registry.Result, events []history.Event) {
	for i := range events {
		g.checkEvent(&events[i])
	}
	switch c := c.(type) {
	case *registry.Renew:
		for j := range c.Beats.Len() {
			epoch, seq := c.Beats.At(j)
			g.checkBeat(e, epoch, seq, &res.Beats[j])
		}
	case *registry.RenewNamed:
		g.checkBeat(e, c.Epoch, c.Seq, &res.Beats[0])
	case *registry.Grant:
		g.checkGrant(e, c, res, events)
	case *registry.Contend:
		if g.checkGrant(e, &c.Grant, res, events); res.Code == core.OK && g.w.failure == nil {
			g.leaseOf(res.Lease.Epoch).limit = c.Limit
		}
	case *registry.Leave:
		g.checkLeave(n, c, res, events)
	case *registry.Evict:
		g.checkEvict(c, events)
	case *registry.Patch:
		g.checkPatch(c, res, events)
	case *registry.GrantBatch:
		g.checkBatch(e, c, res, events)
	case *registry.LeaveIdle:
		g.checkLeaveIdle(c, events)
	case *registry.Hold:
		g.checkHold(c, events)
	case *registry.Expire:
		g.checkExpire(n, e, c, events)
	case *registry.Txn:
		g.checkTxn(e, c, res, events)
	case *registry.CreateToken, *registry.RevokeToken, *registry.SetQuotas, *registry.AddTicketKey, *registry.RevokeTicketKey:
		g.policy.followCommand(e, c, res)
	case *registry.Serve:
		g.noteServe(e, c, res)
	case *registry.SetRules:
		g.rules = max(g.rules, c.Level)
	case *registry.SkipRevisions:
		g.checkSkip(res)
	case *registry.Check:
		if index, digest := n.replica.LastCheck(); index != e.index || digest == 0 {
			g.w.fail("promise 10: the check in entry %d was recorded for entry %d", e.index, index)
		}
	default:
		if g.w.app.delivers {
			g.deliveries.followCommand(c, res)
		} else {
			g.w.mail.oracle.followCommand(e, c, res)
		}
	}
}

// checkSkip checks that the revision has risen, at least to the clock.
func (g *oracle) checkSkip(res *registry.Result) {
	if want := max(g.revision+1, registry.FirstRevision(g.wall)); res.Revision < want {
		g.w.fail("promise 5: a skip leads to revision %d, want at least %d", res.Revision, want)
	}
	g.revision = res.Revision
}

// checkEvent checks the revision and the time of an event.
func (g *oracle) checkEvent(ev *history.Event) {
	if g.revision++; g.w.app.delivers { // the oracle does not predict the revisions that copies take
		g.revision = max(g.revision, ev.Revision)
	}
	if ev.Revision != g.revision {
		g.w.fail("promise 5: an event has revision %d, want %d", ev.Revision, g.revision)
	}
	if ev.At != g.wall {
		g.w.fail("promise 10: an event has the time %d, its entry has %d", ev.At, g.wall)
	}
	g.events.addEvent(g.w, ev)
}

// checkBeat checks the answer to a heartbeat (promises 2 and 6).
func (g *oracle) checkBeat(e *entry, epoch, seq uint64, b *registry.BeatResult) {
	l := g.leaseOf(epoch)
	if l == nil || !l.live {
		if b.Code == core.OK || b.Code == core.Duplicate || b.Code == core.StaleSequence {
			g.w.fail("promise 5: a heartbeat of epoch %d, which has ended, was answered with code %d", epoch, b.Code)
		}
		return
	}
	g.w.mail.oracle.checkPendingCount(l, int(b.Pending))
	want := core.OK
	switch {
	case seq == l.seq:
		want = core.Duplicate
	case seq < l.seq:
		want = core.StaleSequence
	}
	switch {
	case b.Code != want:
		g.w.fail("promise 6: seq %d after %d of epoch %d was answered with code %d, want %d", seq, l.seq, epoch, b.Code, want)
	case seq > l.asked:
		g.w.fail("promise 2: epoch %d was renewed with seq %d, but the highest that a client sent is %d", epoch, seq, l.asked)
	case want == core.OK:
		g.w.report.Renewals++
		l.seq, l.proposed, l.committed, l.heard = seq, e.proposed, e.committed, g.wall
		l.renewals++
		l.slowest = max(l.slowest, time.Duration(l.heard-l.granted)*time.Millisecond/time.Duration(l.renewals))
	default:
		g.w.report.Duplicates++
	}
}

// checkGrant checks that an id has one holder (promise 5), and the idempotency key.
func (g *oracle) checkGrant(e *entry, c *registry.Grant, res *registry.Result, events []history.Event) {
	client := g.w.clientIndex(c.ID)
	holder := g.holders[client]
	g.checkTies(c, res.Code)
	g.checkLeaseQuota(1-min(holder, 1), res.Code)
	switch {
	case res.Code == core.Duplicate && (holder == 0 || g.leases[holder-1].epoch != res.Lease.Epoch || g.keys[c.Key] != res.Lease.Epoch):
		g.w.fail("promise 2: the grant of key %q was repeated with epoch %d, it was %d", c.Key, res.Lease.Epoch, g.keys[c.Key])
	case res.Code == core.Taken && holder == 0:
		g.w.fail("promise 5: a grant of %s was refused as taken, but the id has no holder", c.ID)
	case res.Code != core.OK:
		return
	case len(events) != 1 || res.Lease.Epoch <= g.epoch:
		g.w.fail("promise 5: epoch %d was granted after %d", res.Lease.Epoch, g.epoch)
		return
	case c.Key != "" && g.keys[c.Key] != 0 && !g.mayForget(g.keys[c.Key]):
		g.w.fail("promise 2: key %q was granted epoch %d and epoch %d", c.Key, g.keys[c.Key], res.Lease.Epoch)
	case res.Created != (holder == 0):
		g.w.fail("promise 5: %s has two holders", c.ID)
	}
	if g.w.failure != nil {
		return
	}
	g.followGrant(e, c, &events[0])
	g.w.mail.oracle.checkPendingCount(g.leaseOf(res.Lease.Epoch), res.Pending)
}

// followGrant adds the lease that a grant has made, and ends the one that it took over.
func (g *oracle) followGrant(e *entry, c *registry.Grant, ev *history.Event) {
	if old := g.holderOf(c.ID); old != nil {
		if parent := g.parentOf(old); parent != nil && !parent.live {
			g.w.report.Adopted++
		}
		g.endLease(ev, old, lease.CauseReplaced)
	}
	client, epoch := g.w.clientIndex(c.ID), ev.Epoch
	spec, ttl := g.inherit(c)
	g.live++
	g.w.report.Grants++
	g.epoch = epoch
	g.leases = append(g.leases, leaseModel{
		client: client, id: c.ID, epoch: epoch, spec: spec, ttl: ttl, live: true, heard: g.wall, granted: g.wall,
		proposed: e.proposed, committed: e.committed,
	})
	g.byEpoch[epoch] = int32(len(g.leases))
	g.holders[client] = len(g.leases)
	if c.Key != "" {
		g.keys[c.Key] = epoch
	}
}

func (g *oracle) checkPatch(c *registry.Patch, res *registry.Result, events []history.Event) {
	switch l := g.leaseOf(c.Epoch); {
	case (res.Code == core.OK) != (l != nil && l.live):
		g.w.fail("promise 5: a patch of epoch %d has code %d", c.Epoch, res.Code)
	case res.Code == core.OK && c.Merge != nil:
		g.checkMerge(l, c.Merge, events)
	}
}

// checkLeave checks that a request to end an epoch ended only that epoch.
func (g *oracle) checkLeave(n *node, c *registry.Leave, res *registry.Result, events []history.Event) {
	l := g.leaseOf(c.Epoch)
	if len(events) == 0 {
		if l != nil && l.live && l.client == g.w.clientIndex(c.ID) {
			g.w.fail("promise 2: a leave of the living epoch %d had no effect (code %d)", c.Epoch, res.Code)
		}
		if l != nil && l.limit > 0 && res.Revision == g.revision+1 { // it freed its blocked slot
			g.revision++
			g.blocked = slices.DeleteFunc(g.blocked, func(epoch uint64) bool { return epoch == c.Epoch })
		}
		return
	}
	if l == nil || !l.live {
		g.w.fail("promise 5: a leave of epoch %d, which has ended, ended epoch %d", c.Epoch, events[0].Epoch)
		return
	}
	g.w.report.Leaves++
	l.failure = c.Reason
	g.endLease(&events[0], l, lease.CauseLeft)
	g.checkCertificateKept(n, l.epoch)
}

// checkEvict checks that an eviction ended the lease of the id.
func (g *oracle) checkEvict(c *registry.Evict, events []history.Event) {
	holder := g.holders[g.w.clientIndex(c.ID)]
	if (holder != 0) != (len(events) == 1) {
		g.w.fail("promise 5: the eviction of %s ended %d leases", c.ID, len(events))
	} else if holder != 0 {
		g.endLease(&events[0], &g.leases[holder-1], lease.CauseEvicted)
	}
}

// endLease checks the certificate of an ended lease and ends the oracle's copy.
func (g *oracle) endLease(ev *history.Event, l *leaseModel, cause lease.Cause) {
	l.live, l.cause, l.ended = false, cause, g.w.now
	g.holders[l.client] = 0
	if g.live--; l.limit > 0 {
		g.maybeBlocked++
	}
	switch c := ev.EndRecord; {
	case c == nil:
		g.w.fail("certificate: epoch %d ended without a certificate", l.epoch)
	case c.Epoch != l.epoch || c.Cause != cause || c.LastSeq != l.seq || c.Missed != l.seq-l.renewals ||
		c.ID != l.id || time.Duration(c.TTL)*time.Millisecond != l.ttl || c.WithParent != l.withParent ||
		c.Failed != (l.failure != "") || c.Reason != l.failure:
		g.w.fail("certificate: epoch %d (seq %d, %d renewals, cause %v): %+v", l.epoch, l.seq, l.renewals, cause, *c)
	}
}

// checkCertificateKept checks that the replica can find the certificate of an epoch.
func (g *oracle) checkCertificateKept(n *node, epoch uint64) {
	if _, ok := n.replica.History().EndRecordOf(epoch); !ok && !g.mayForget(epoch) {
		g.w.fail("certificate: the replica has lost the certificate of epoch %d", epoch)
	}
}

// NoteServe records which node serves in a term.
func (g *oracle) noteServe(e *entry, c *registry.Serve, res *registry.Result) {
	if (res.Code == core.OK) != (c.Term == e.term) {
		g.w.fail("rule 3: a Serve of term %d in term %d has code %d", c.Term, e.term, res.Code)
	}
	if res.Code != core.OK {
		return
	}
	for uint64(len(g.served)) <= e.term {
		g.served = append(g.served, 0)
	}
	g.served[e.term] = int8(e.by + 1)
	g.events.keep = c.Retention
}
