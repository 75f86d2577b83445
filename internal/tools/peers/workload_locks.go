package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// locksName names the workload of make bench-locks.
const locksName = "locks"

// lockTTL is the default TTL of a session of etcd.
const lockTTL = time.Minute

func lockWorkload() *workload {
	const (
		meansRollcall = "the previous holder's release is on the disks of a majority"
		meansEtcd     = "the same, and a linearizable read has confirmed the key"
	)
	few := on(func(ctx context.Context, b *bench, s lockServer) (sample, error) {
		return measureHandovers(ctx, s, b.size.fewContenders, b.duration)
	})
	many := on(func(ctx context.Context, b *bench, s lockServer) (sample, error) {
		return measureHandovers(ctx, s, b.size.manyContenders, b.duration)
	})
	return &workload{
		name:  locksName,
		title: "Handovers",
		about: "Contenders acquire one lock and release it at once, in a closed loop.",
		columns: []column{
			{"per second: median (min; max)", formatCount},
			{"time per handover", formatMillis},
			{"server CPU per handover", formatMicros},
			{"client CPU per handover", formatMicros},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall, 50 contenders", goSDK, meansRollcall, few},
			{rollcallPeer, "rollcall, 1,000 contenders", goSDK, meansRollcall, many},
			{etcdPeer, "etcd, 50 contenders", etcdClient, meansEtcd, few},
			{etcdPeer, "etcd, 1,000 contenders", etcdClient, meansEtcd, many},
		},
		once:   []string{"etcd, 1,000 contenders"},
		ratios: []ratio{{work: "lock handovers among 50 contenders", ours: "rollcall, 50 contenders", theirs: "etcd, 50 contenders", peer: "etcd", unit: "/s"}},
	}
}

// lockServer is a system that has locks.
type lockServer interface {
	server

	// openContender makes a client of one node, with a TTL of lockTTL. The contenders,
	// numbered from 0, take the nodes in turn.
	openContender(ctx context.Context, number int, lock string) (contender, error)
}

// contender competes for one lock. It belongs to one goroutine.
type contender struct {
	acquire func(context.Context) (token uint64, err error) // token is the fencing token
	release func(context.Context) error
	close   func()
}

func (c contender) Close() { c.close() }

func (r *rollcall) openContender(_ context.Context, number int, lock string) (contender, error) {
	c, err := clientsdk.New(clientsdk.Config{Endpoints: []string{"http://" + r.hosts[number%len(r.hosts)]}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return contender{}, err
	}
	var held *clientsdk.Lock
	return contender{
		acquire: func(ctx context.Context) (_ uint64, err error) {
			if held, err = c.Acquire(ctx, lock, clientsdk.LockTTL(lockTTL)); err != nil {
				return 0, err
			}
			return held.Epoch(), nil
		},
		release: func(ctx context.Context) error { return held.Release(ctx) },
		close:   func() { c.Close() },
	}, nil
}

// openContender makes one session, which all acquisitions of the contender share.
func (e *etcd) openContender(ctx context.Context, number int, lock string) (contender, error) {
	c, err := e.dial(ctx, number%len(e.hosts))
	if err != nil {
		return contender{}, err
	}
	session, err := concurrency.NewSession(c)
	if err != nil {
		c.Close()
		return contender{}, err
	}
	mutex := concurrency.NewMutex(session, lock)
	return contender{
		acquire: func(ctx context.Context) (uint64, error) {
			if err := mutex.Lock(ctx); err != nil {
				return 0, err
			}
			owner := mutex.IsOwner()
			return uint64(owner.GetCompare().GetCreateRevision()), nil
		},
		release: mutex.Unlock,
		close:   func() { c.Close() }, // the session expires
	}, nil
}

// joinsPerTurn is how many contenders start for each handover. If a thousand start at once,
// etcd's requests can time out.
const joinsPerTurn = 10

// measureHandovers lets n contenders compete for one lock.
// driver.MeasureClients does not fit, because it would count the time in which the queue
// fills and drains.
func measureHandovers(ctx context.Context, s lockServer, n int, duration time.Duration) (sample, error) {
	contenders, err := driver.OpenAll(ctx, n, func(ctx context.Context, i int) (contender, error) {
		return s.openContender(ctx, i, fmt.Sprintf("lock-%d", n))
	})
	defer driver.CloseAll(contenders)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancelCause(ctx)
	ref := &referee{turns: make([]int, n), turned: make(chan struct{}, 1)}
	var running sync.WaitGroup
	defer running.Wait()
	defer stop(nil)
	for i, c := range contenders {
		running.Go(func() { stop(ref.compete(ctx, i, c)) })
		if (i+1)%joinsPerTurn == 0 {
			select {
			case <-ref.turned:
			case <-ctx.Done():
			}
		}
	}
	if _, err := ref.countTurns(ctx, duration/5); err != nil {
		return nil, fmt.Errorf("warm up: %w", err)
	}
	serversBefore, err := cpuTime(s.nodes())
	if err != nil {
		return nil, err
	}
	began, ownBefore := time.Now(), driver.OwnCPUTime()
	turns, err := ref.countTurns(ctx, duration)
	if err != nil {
		return nil, err
	}
	took, own := time.Since(began), driver.OwnCPUTime()-ownBefore
	servers, err := cpuTime(s.nodes())
	micros := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(turns) }
	return sample{float64(turns) / took.Seconds(), micros(took) / 1000, micros(servers - serversBefore), micros(own)}, err
}

var (
	errOverlap = errors.New("two contenders held the lock at once")
	errOrder   = errors.New("the fencing token did not grow")
	errStarved = errors.New("a contender got no turn")
)

// referee counts the turns of a lock's contenders, and checks that the lock works.
type referee struct {
	holding sync.Mutex // locked by the holder; protects token
	token   uint64     // of the last holder

	mu    sync.Mutex // protects turns
	turns []int      // by contender, since countTurns began

	turned chan struct{} // signals a turn
}

// compete acquires and releases until that fails or ctx ends.
func (r *referee) compete(ctx context.Context, number int, c contender) error {
	for ctx.Err() == nil {
		token, err := c.acquire(ctx)
		if err != nil {
			return fmt.Errorf("acquire: %w", err)
		}
		if err := errors.Join(r.hold(number, token), c.release(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// hold is the critical section. It is so short that two holders seldom meet in it, but
// their tokens would soon arrive out of order.
func (r *referee) hold(number int, token uint64) error {
	if !r.holding.TryLock() {
		return errOverlap
	}
	defer r.holding.Unlock()
	if token <= r.token {
		return fmt.Errorf("%w: %d after %d", errOrder, token, r.token)
	}
	r.token = token
	runtime.Gosched() // lets a second holder run
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turns[number]++
	notify.Wake(r.turned)
	return nil
}

// countTurns counts the turns during atLeast, and further until every contender has had one.
func (r *referee) countTurns(ctx context.Context, atLeast time.Duration) (sum int, err error) {
	r.mu.Lock()
	clear(r.turns)
	r.mu.Unlock()
	for wait := atLeast; backoff.Wait(ctx, wait) == nil; wait = 10 * time.Millisecond {
		r.mu.Lock()
		turns := slices.Clone(r.turns)
		r.mu.Unlock()
		if slices.Min(turns) > 0 {
			for _, n := range turns {
				sum += n
			}
			return sum, nil
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return 0, errStarved
	}
	return 0, context.Cause(ctx)
}
