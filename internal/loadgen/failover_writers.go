package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// failoverWriters are the clients of one round: writers that renew or register one lease
// each, as fast as the cluster responds, and keepers that renew the rest of the cohort.
// Only the outage may be used until all of them have finished.
type failoverWriters struct {
	outage                    *outage
	renewals, grants, batches tallies
	granted                   []lease         // the leases of the writers that register
	gaps                      []time.Duration // by renewing writer: the longest time between two acknowledged writes
}

// writePause is the time between two writes of a writer.
const writePause = 5 * time.Millisecond

// startWriters starts the clients of a round. They end with the group.
func startWriters(g *group, c *cohort) *failoverWriters {
	renewers := min(failoverRenewers, len(c.leases))
	f := &failoverWriters{
		outage: newOutage(renewers + failoverGranters), granted: make([]lease, failoverGranters), gaps: make([]time.Duration, renewers),
	}
	for i := range renewers {
		w := client{newConn(g.ctx, c.Target, i), f.renewals.add()}
		g.Go(func() {
			f.gaps[i] = f.writeUntilEnd(w, i, func() (err error) { _, err = w.renew(&c.leases[i]); return err })
		})
	}
	body := (&leaseTemplate{ttl: changerTTL}).body(0)
	for i := range f.granted {
		number, l := renewers+i, &f.granted[i]
		l.id = c.Prefix + "writer-" + strconv.Itoa(number)
		w := client{newConn(g.ctx, c.Target, number), f.grants.add()}
		g.Go(func() {
			f.writeUntilEnd(w, number, func() (err error) { _, err = w.register(l, body); return err })
		})
	}
	keepers := c.newKeepers(g.ctx, c.leases[renewers:])
	keepers.start(g, (*worker).keepAlive)
	f.batches = keepers.tallies
	return f
}

// writeUntilEnd writes until the run ends. It returns the longest time between two
// acknowledged writes.
func (f *failoverWriters) writeUntilEnd(w client, number int, write func() error) (longest time.Duration) {
	defer w.close()
	for last := (time.Time{}); w.ctx.Err() == nil; backoff.Sleep(w.ctx, writePause) {
		sent := time.Now()
		if err := write(); err != nil {
			w.countFailure(err, 1)
			continue
		}
		now := time.Now()
		w.succeed(1, sent)
		longest, last = max(longest, now.Sub(cmp.Or(last, now))), now
		f.outage.noteWrite(number, sent, now)
	}
	return longest
}

// checkAcknowledged reads from the leader whether every write that was acknowledged in
// the round is there.
func (f *failoverWriters) checkAcknowledged(ctx context.Context, leases *cohort, one *FailoverRound) error {
	found, err := leases.verify(ctx)
	if err != nil {
		return err
	}
	one.RenewalsLost = found.renewals
	one.LeasesEnded = found.ended
	one.Unverified = found.unverified
	c := newConn(ctx, leases.Target, 0)
	defer c.close()
	for _, granted := range f.granted {
		var l wire.Lease
		if err := c.getWithRetry(c.pathOf(wire.PathLeases, "/", granted.id, "?consistency=", readLeader), &l); err != nil && !isFinal(err) {
			return fmt.Errorf("read a granted lease: %w", err)
		}
		if l.Epoch < granted.epoch {
			one.GrantsLost++
		}
	}
	return nil
}

// outage is the time from the kill of a leader until every writer has written again.
type outage struct {
	writers int

	mu     sync.Mutex   // guards all below
	killed time.Time    // just before the kill
	dead   time.Time    // when the leader had ended; zero: not yet
	first  time.Time    // when the first write that was sent after that was acknowledged
	wrote  map[int]bool // by the writers that have written since

	back chan struct{} // closed when every writer has written again
}

// newOutage returns an outage for the writers 0 to n-1.
func newOutage(n int) *outage {
	return &outage{writers: n, wrote: make(map[int]bool, n), back: make(chan struct{})}
}

// noteKill records a kill. Writes that were sent before the leader had ended do not
// count, because the old leader may have acknowledged them.
func (o *outage) noteKill(killed, dead time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.killed, o.dead = killed, dead
}

// noteWrite records an acknowledged write.
func (o *outage) noteWrite(writer int, sent, responded time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dead.IsZero() || sent.Before(o.dead) || len(o.wrote) == o.writers {
		return
	}
	if o.first.IsZero() || responded.Before(o.first) {
		o.first = responded
	}
	o.wrote[writer] = true
	if len(o.wrote) == o.writers {
		close(o.back)
	}
}

// firstCommit returns the time from just before the kill until the first write that
// counts was acknowledged.
func (o *outage) firstCommit() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.first.Sub(o.killed)
}
