package forward

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// oneLog is the log of a single node. It encodes every batch, applies it to a replica and
// answers a little later. Some answers are lost, before or after the commit.
type oneLog struct {
	mu      sync.Mutex
	rnd     *rand.Rand
	began   time.Time
	replica *registry.Replica
	entries []registry.Entry
}

func (l *oneLog) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := registry.Entry{Wall: time.Now().UnixMilli(), Proposer: "n1", Commands: b.Commands}
	fate := l.rnd.IntN(100)
	var out registry.Outcome
	var err error
	if fate >= 3 {
		e, err = registry.DecodeEntry(e.Append(nil))
		if err == nil {
			l.entries = append(l.entries, e)
			out = l.replica.Apply(registry.Position{Index: uint64(len(l.entries)), Term: 1}, &e, time.Since(l.began))
		}
	}
	if fate < 6 {
		err = collector.ErrNoLeader
	}
	at := collector.Commit{Index: uint64(len(l.entries)), Revision: l.replica.Revision()}
	time.AfterFunc(time.Duration(500+l.rnd.IntN(1500))*time.Microsecond, func() { done(out.Results, at, err) })
}

// oneLeader is the backend of a leader whose log is a oneLog.
type oneLeader struct {
	*collector.Collector
	Followers
}

func (l *oneLeader) serve(ctx context.Context, from string, s Stream) error {
	return l.Serve(ctx, from, s, Backend{
		Propose:   l.ProposeFrame,
		ReadIndex: func(ctx context.Context, _ bool) (uint64, error) { return l.Barrier(ctx) },
		Ask:       func(context.Context, string, []byte) (any, error) { return nil, errors.New("nothing to ask") },
		PulseAck:  func(string, []byte) {},
	})
}

// linkStorm has a follower, its leader, and a stream between them that is cut again and
// again.
type linkStorm struct {
	t        *testing.T
	log      *oneLog
	leader   *oneLeader
	follower *collector.Collector
	link     atomic.Pointer[Link]
	parts    sync.WaitGroup
}

func newLinkStorm(t *testing.T, ctx context.Context, seed uint64) *linkStorm {
	s := &linkStorm{
		t:        t,
		log:      &oneLog{rnd: rand.New(rand.NewPCG(seed, 1)), began: time.Now(), replica: registry.NewReplica("n1")},
		leader:   &oneLeader{Collector: collector.New(collector.Config{})},
		follower: collector.New(collector.Config{}),
	}
	s.leader.Attach(s.log, true)
	s.parts.Go(func() { s.leader.Run(ctx) })
	s.parts.Go(func() { s.follower.Run(ctx) })
	s.parts.Go(func() { s.runLink(ctx, rand.New(rand.NewPCG(seed, 2))) })
	s.parts.Go(func() { s.interruptLeadership(ctx, rand.New(rand.NewPCG(seed, 3))) })
	return s
}

// runLink opens a stream, cuts it after a random time, and opens the next one.
func (s *linkStorm) runLink(ctx context.Context, rnd *rand.Rand) {
	for ctx.Err() == nil {
		near, far := newMemStreams()
		f := NewLink(near, func([]byte, time.Time) ([]byte, error) { return nil, nil })
		s.parts.Go(func() { _ = s.leader.serve(ctx, "n2", far) })
		s.link.Store(f)
		s.follower.Attach(f, false)
		cut := time.AfterFunc(time.Duration(rnd.ExpFloat64()*float64(20*time.Millisecond)), func() { _ = far.Close() })
		_ = f.Run(ctx)
		cut.Stop()
		s.follower.Attach(nil, false)
		<-time.After(time.Duration(rnd.IntN(3)) * time.Millisecond)
	}
}

// interruptLeadership takes the leadership from the leader for a moment, at random times.
func (s *linkStorm) interruptLeadership(ctx context.Context, rnd *rand.Rand) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Duration(rnd.ExpFloat64() * float64(60*time.Millisecond))):
		}
		s.leader.Attach(nil, false)
		<-time.After(time.Duration(rnd.IntN(5)) * time.Millisecond)
		s.leader.Attach(s.log, true)
	}
}

// grantLease registers an id, and repeats the command until it is answered. The
// idempotency key makes that safe.
func (s *linkStorm) grantLease(ctx context.Context, c *collector.Collector, id string) uint64 {
	for {
		r, _, err := c.Propose(ctx, &registry.Grant{NS: "n", ID: id, TTL: 3_600_000, Key: id})
		if err == nil {
			return r.Lease.Epoch
		}
		if !errors.Is(err, collector.ErrNoLeader) {
			s.t.Errorf("grant %s: %v", id, err)
			return 0
		}
	}
}

// runClient renews one lease 60 times. It repeats each seq until it is acknowledged.
func (s *linkStorm) runClient(ctx context.Context, c *collector.Collector, n int, rnd *rand.Rand, acked *beatSet) {
	epoch := s.grantLease(ctx, c, fmt.Sprint("client-", n))
	for seq := uint64(1); seq <= 60; {
		patience, cancel := context.WithTimeout(ctx, time.Duration(1+rnd.IntN(40))*time.Millisecond)
		r, at, err := s.sendBeat(patience, c, epoch, seq, rnd)
		cancel()
		switch {
		case err != nil && !errors.Is(err, collector.ErrNoLeader):
			s.t.Errorf("beat: %v", err)
			return
		case err != nil:
			continue
		case r.Code != core.OK && r.Code != core.Duplicate:
			s.t.Errorf("beat %d of %d: %+v", seq, epoch, r)
			return
		}
		acked.add(epoch, seq)
		if seq%10 == 0 {
			s.checkReadIndex(ctx, at.Index)
		}
		seq++
	}
}

// sendBeat renews a lease by a single heartbeat or by a batch with one. It gives up when ctx ends.
func (s *linkStorm) sendBeat(ctx context.Context, c *collector.Collector, epoch, seq uint64, rnd *rand.Rand) (registry.BeatResult, collector.Commit, error) {
	renewal := collector.Renewal{Epoch: epoch, Seq: seq}
	if rnd.IntN(3) == 0 {
		renewal = collector.Renewal{NS: []string{"", "n"}[rnd.IntN(2)], Group: registry.Beats(nil).Append(epoch, seq)}
	}
	results := make(chan collector.RenewalResult, 1)
	c.Renew(renewal, func(r collector.RenewalResult) { results <- r })

	select {
	case r := <-results:
		if r.Err != nil {
			return registry.BeatResult{}, r.Commit, r.Err
		}
		return r.Beats[0], r.Commit, nil
	case <-ctx.Done():
		return registry.BeatResult{}, collector.Commit{}, collector.ErrNoLeader
	}
}

// checkReadIndex checks that the leader's read index covers an entry that was acknowledged
// before.
func (s *linkStorm) checkReadIndex(ctx context.Context, acknowledged uint64) {
	bounded, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	index, err := s.link.Load().ReadIndex(bounded, true)
	if err == nil && index < acknowledged {
		s.t.Errorf("read index %d after an acknowledgement at %d", index, acknowledged)
	}
}

// grantOnce registers ids without a key. None may be registered twice.
func (s *linkStorm) grantOnce(ctx context.Context, n int, granted *sync.Map) {
	for i := range 20 {
		id := fmt.Sprintf("once-%d-%d", n, i)
		if _, _, err := s.follower.Propose(ctx, &registry.Grant{NS: "n", ID: id, TTL: 3_600_000}); err == nil {
			granted.Store(id, true)
		}
		<-time.After(3 * time.Millisecond)
	}
}

type beatSet struct {
	mu  sync.Mutex
	set map[[2]uint64]bool
}

func (b *beatSet) add(epoch, seq uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.set == nil {
		b.set = make(map[[2]uint64]bool)
	}
	b.set[[2]uint64{epoch, seq}] = true
}

// checkLog checks that everything that was acknowledged is in the log, and no
// registration is there twice.
func (l *oneLog) checkLog(t *testing.T, acked map[[2]uint64]bool, granted *sync.Map) {
	beats, grants := make(map[[2]uint64]bool), make(map[string]int)
	for _, e := range l.entries {
		for _, cmd := range e.Commands {
			switch cmd := cmd.(type) {
			case *registry.Renew:
				for i := range cmd.Beats.Len() {
					epoch, seq := cmd.Beats.At(i)
					beats[[2]uint64{epoch, seq}] = true
				}
			case *registry.Grant:
				if cmd.Key == "" {
					grants[cmd.ID]++
				}
			}
		}
	}
	for beat := range acked {
		if !beats[beat] {
			t.Errorf("acknowledged, but not in the log: %v", beat)
		}
	}
	for id, n := range grants {
		if n > 1 {
			t.Errorf("%s was proposed %d times", id, n)
		}
	}
	granted.Range(func(id, _ any) bool {
		if grants[id.(string)] != 1 {
			t.Errorf("%v is granted, but %d times in the log", id, grants[id.(string)])
		}
		return true
	})
}

// TestStorm lets clients of a follower and of its leader work while the stream is cut,
// answers are lost and the leadership comes and goes. Every acknowledged heartbeat is in
// the log, every call gets its own result, no command is proposed twice, and no goroutine
// is left.
func TestStorm(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				s := newLinkStorm(t, ctx, seed)
				var calls sync.WaitGroup
				var acked beatSet
				var granted sync.Map
				for n := range 24 {
					c := s.follower
					if n%4 == 0 {
						c = s.leader.Collector
					}
					rnd := rand.New(rand.NewPCG(seed, 100+uint64(n)))
					calls.Go(func() { s.runClient(ctx, c, n, rnd, &acked) })
				}
				for n := range 4 {
					calls.Go(func() { s.grantOnce(ctx, n, &granted) })
				}
				calls.Wait()
				<-time.After(time.Second) // until late answers have arrived
				cancel()
				s.parts.Wait()
				synctest.Wait()
				s.log.checkLog(t, acked.set, &granted)
				if len(acked.set) != 24*60 {
					t.Errorf("%d beats were acknowledged", len(acked.set))
				}
			})
		})
	}
}
