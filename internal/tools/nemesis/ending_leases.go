//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/history"
)

// flapTTL is the TTL of the flappers' leases.
const flapTTL = 6 * time.Second

// flapper registers a lease and renews it a few times. Then it ends the lease,
// registers it again, or just stops renewing. After each registration it checks that
// the previous epoch no longer works.
type flapper struct {
	*fleet
	id          string
	client      int
	life        int
	epoch       uint64
	seq         uint64
	fencedEpoch uint64 // epoch of the previous registration
}

func newFlapper(f *fleet, i int) *flapper {
	return &flapper{fleet: f, id: fmt.Sprint("flap-", i), client: f.newClientNumber()}
}

func (p *flapper) run(ctx context.Context) {
	for ctx.Err() == nil {
		if !p.register(ctx) {
			continue
		}
		p.readBack(ctx)
		for range rand.IntN(4) {
			p.renew(ctx)
			backoff.Sleep(ctx, rand.N(time.Second))
		}
		p.sendOldEpoch(ctx)
		switch rand.IntN(3) {
		case 0:
			p.leave(ctx)
			backoff.Sleep(ctx, rand.N(time.Second))
		case 1:
			backoff.Sleep(ctx, rand.N(2*flapTTL))
		}
	}
}

func (p *flapper) register(ctx context.Context) bool {
	p.life++
	key := fmt.Sprint(p.id, "-", p.life)
	reg := wire.Registration{Service: "flap", TTLMS: flapTTL.Milliseconds(), Meta: map[string]string{"life": key}}
	g, _, _ := p.grant(ctx, p.client, p.id, key, reg, 2*time.Second)
	if g == nil {
		return false
	}
	if g.Epoch <= p.epoch {
		p.ledger.addFinding(twice, "lease %s got epoch %d after epoch %d", p.id, g.Epoch, p.epoch)
	}
	p.fencedEpoch, p.epoch, p.seq = p.epoch, g.Epoch, 0
	return true
}

// readBack reads the lease from a node that must know the grant.
func (p *flapper) readBack(ctx context.Context) {
	a := p.ask(ctx, p.randomNode(), get(fmt.Sprintf("%s/%s?min_revision=%d", wire.PathLeases, p.id, p.epoch), 2*time.Second))
	var l wire.Lease
	switch {
	case a.isUnsettled():
	case !a.isOK() || a.decode(&l) != nil:
		p.ledger.addFinding(lost, "lease %s was granted epoch %d, but a node at that revision answers %s", p.id, p.epoch, a.describe())
	case l.Epoch != p.epoch:
		p.ledger.addFinding(lost, "lease %s has epoch %d, but %d was granted: %s", p.id, l.Epoch, p.epoch, a.describe())
	}
}

func (p *flapper) renew(ctx context.Context) {
	if a, _ := p.askUntilAnswered(ctx, p.heartbeat(p.client, p.id, p.epoch, p.seq+1, time.Second)); a.isOK() {
		p.seq++
	}
}

// sendOldEpoch sends a heartbeat and an end with the previous epoch. The checker of the
// history knows which answers are right, and that the end must change nothing.
func (p *flapper) sendOldEpoch(ctx context.Context) {
	if p.fencedEpoch == 0 {
		return
	}
	a := p.ask(ctx, p.randomNode(), p.heartbeat(p.client, p.id, p.fencedEpoch, 100, time.Second))
	if a.isOK() {
		p.ledger.addFinding(twice, "lease %s was renewed with epoch %d after epoch %d was granted: %s", p.id, p.fencedEpoch, p.epoch, a.describe())
	}
	p.ask(ctx, p.randomNode(), p.leaveRequest(p.fencedEpoch))
}

func (p *flapper) leaveRequest(epoch uint64) request {
	return request{
		method: http.MethodDelete, path: fmt.Sprintf("%s/%s?epoch=%d", wire.PathLeases, p.id, epoch), within: 2 * time.Second,
		record: func() *history.Op { return p.history.Leave(p.client, p.id, epoch) },
	}
}

func (p *flapper) leave(ctx context.Context) {
	epoch := p.epoch
	a, _ := p.askUntilAnswered(ctx, p.leaveRequest(epoch))
	var c wire.Certificate
	if a.isOK() && (a.decode(&c) != nil || c.Epoch != epoch || c.LastSeq < p.seq) {
		p.ledger.addFinding(lost, "lease %s was ended with epoch %d and seq %d, but the answer is %s", p.id, epoch, p.seq, a.describe())
	}
}

// silentTTL is the TTL of the silent leases.
const silentTTL = 5 * time.Second

// replayEvery is how often an old heartbeat of a silent lease is sent again.
const replayEvery = 500 * time.Millisecond

// silentLeases registers leases and stops renewing them. For some it sends old
// heartbeats again, which must not extend the lease.
type silentLeases struct {
	fleet *fleet

	mu   sync.Mutex     // guards what follows
	open []*silentLease // leases whose end is not checked yet
}

// silentLease is one lease that must end.
type silentLease struct {
	id     string
	epoch  uint64
	seq    uint64
	before time.Time // when the first attempt of the last renewal, or of the grant, was sent
	after  time.Time // when that renewal or grant was acknowledged
}

func (s *silentLeases) run(ctx context.Context) {
	var lives sync.WaitGroup
	defer lives.Wait()
	for n := 0; ctx.Err() == nil; n++ {
		lives.Go(func() { s.runLease(ctx, n) })
		backoff.Sleep(ctx, 500*time.Millisecond+rand.N(500*time.Millisecond))
	}
}

// runLease registers a lease, renews every second one once, and then only replays old
// heartbeats.
func (s *silentLeases) runLease(ctx context.Context, n int) {
	f := s.fleet
	one := &silentLease{id: fmt.Sprint("silent-", n)}
	client := 1000 + n
	reg := wire.Registration{Service: "silent", TTLMS: silentTTL.Milliseconds()}
	g, first, got := f.grant(ctx, client, one.id, one.id, reg, 2*time.Second)
	if g == nil {
		return
	}
	one.epoch, one.before, one.after = g.Epoch, first, got
	if n%2 == 0 { // with seq 3, so that there are lower numbers to replay
		a, first := f.askUntilAnswered(ctx, f.heartbeat(client, one.id, one.epoch, 3, 2*time.Second))
		if !a.isOK() {
			return // the lease or the run has ended
		}
		one.seq, one.before, one.after = 3, first, a.got
	}
	s.mu.Lock()
	s.open = append(s.open, one)
	s.mu.Unlock()
	if one.seq > 0 {
		s.replay(ctx, client, *one)
	}
}

// replay sends heartbeats with the last seq or a lower one until the lease must have
// ended.
func (s *silentLeases) replay(ctx context.Context, client int, one silentLease) {
	for time.Since(one.after) < 2*silentTTL && ctx.Err() == nil {
		backoff.Sleep(ctx, replayEvery)
		seq := 1 + rand.Uint64N(3)
		a := s.fleet.ask(ctx, s.fleet.randomNode(), s.fleet.heartbeat(client, one.id, one.epoch, seq, 2*time.Second))
		var renewed wire.Renewed
		switch {
		case a.isOK() && a.decode(&renewed) == nil && (seq < 3 || !renewed.Duplicate):
			s.fleet.ledger.addFinding(twice, "the old heartbeat %d of %s, which was renewed with seq 3, took effect: %s", seq, one.id, a.describe())
		case a.status == http.StatusConflict && seq == 3:
			s.fleet.ledger.addFinding(twice, "the repeated last heartbeat of %s was refused: %s", one.id, a.describe())
		}
	}
}

// slack is how late a lease may end: 250 ms at p99, as promised, and more because the
// test keeps the machine busy.
const slack = time.Second

// checkEnds compares every silent lease with its end in the events. It keeps those that
// may still live for the next time.
func (s *silentLeases) checkEnds(ends map[uint64]wire.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(one *silentLease) bool { return s.checkEnd(one, ends) })
}

func (s *silentLeases) checkEnd(one *silentLease, ends map[uint64]wire.Event) (done bool) {
	f := s.fleet
	end, ended := ends[one.epoch]
	by, known := f.unrest.latestEnd(one.after, silentTTL, slack)
	if !ended {
		if known && time.Since(by) > silentTTL {
			f.ledger.addFinding(late, "lease %s, epoch %d, has been silent for %v and has not ended", one.id, one.epoch, time.Since(one.after))
			return true
		}
		return false
	}
	if !known {
		return false
	}
	c := end.Certificate
	if c == nil || c.Cause != "expired" {
		f.ledger.addFinding(late, "silent lease %s did not end by its TTL: %+v", one.id, end)
		return true
	}
	at := c.At.Time()
	if c.JudgeStallMS > 0 {
		by = by.Add(time.Duration(c.JudgeStallMS)*time.Millisecond + silentTTL/2)
	}
	switch {
	case at.Before(one.before.Add(silentTTL - rounding)):
		f.ledger.addFinding(early, "lease %s ended %v after its last renewal was sent: %+v", one.id, at.Sub(one.before), c)
	case c.LastSeq < one.seq:
		f.ledger.addFinding(lost, "lease %s was renewed with seq %d, but its certificate has a lower one: %+v", one.id, one.seq, c)
	case c.LastSeq > one.seq:
		f.ledger.addFinding(twice, "lease %s was last renewed with seq %d, but its certificate has a higher one: %+v", one.id, one.seq, c)
	case at.After(by.Add(f.clock.stalledSince(one.before))):
		f.ledger.addFinding(late, "lease %s ended %v after its last renewal, which is %v too late: %+v", one.id, at.Sub(one.after), at.Sub(by), c)
	}
	return true
}
