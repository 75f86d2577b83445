package rest

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// sharedScan shares the result of a scan of the whole replica among all requests, whatever
// their namespace or token. A pause follows each scan, and grows with its work. So scans
// take a bounded share of a core however many clients ask, and nothing while none does.
type sharedScan[T any] struct {
	scan func(backend.Node) (value T, pause time.Duration)

	mu   sync.Mutex // guards last, and is held during a scan
	last *scanResult[T]
}

// scanResult is a finished scan. It does not change.
type scanResult[T any] struct {
	value       T
	began, next time.Time // next: the end of the pause
	revision    uint64    // of the replica when the scan began
	stalenessMS uint64    // likewise
}

func (res *scanResult[T]) ageMS() int64 { return time.Since(res.began).Milliseconds() }

// resultFor returns a result for a read, with at least that revision. If the last one is
// older than the request allows, it waits for the end of the pause.
func (sc *sharedScan[T]) resultFor(ctx context.Context, s *ops.Service, r *exchange.Request, revision uint64) (*scanResult[T], error) {
	rd, asked := &r.Reading, time.Now() // the replica is as fresh as the request wants
	res := sc.latest(s)
	tooOld := rd.Level != backend.Local || res.revision < max(revision, rd.MinRevision) ||
		min(res.stalenessMS+uint64(res.ageMS()), wire.Unknown) > rd.MaxStaleMS
	if tooOld && res.began.Before(asked) {
		wait := time.Until(res.next)
		if wait > wire.MaxMinRevWait {
			return nil, fmt.Errorf("%w: this list is computed again in %v; retry then, or accept an older one", backend.ErrTooStale, wait.Round(time.Second))
		}
		r.ListHold().Release()
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(wait):
		}
		if err := s.Access.RecheckCaller(r.Caller); err != nil {
			r.Refused = true
			return nil, err
		}
		if err := r.Reserve(); err != nil {
			return nil, err
		}
		res = sc.latest(s)
	}
	r.SetRevision(res.revision)
	return res, nil
}

// latest returns the last result during its pause, and scans again after it.
func (sc *sharedScan[T]) latest(s *ops.Service) *scanResult[T] {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if sc.last == nil || !time.Now().Before(sc.last.next) {
		res := &scanResult[T]{began: time.Now(), stalenessMS: s.StalenessMS()}
		res.revision, _ = s.Revisions()
		value, pause := sc.scan(s.Node)
		res.value, res.next = value, time.Now().Add(pause)
		sc.last = res
	}
	return sc.last
}

// scanStep appends what it finds from a position on. It returns the next position, and whether another step follows.
type scanStep[T any] func(r *registry.Replica, from int, mono time.Duration, found []T) ([]T, int, bool)

// scanReplica runs each step in a view of its own, and calls visit outside of the views. It
// returns how many positions it has read.
func scanReplica[T any](node backend.Node, step scanStep[T], visit func(*T)) (positions int) {
	var found []T
	for more := true; more; {
		node.View(func(r *registry.Replica, mono time.Duration) {
			found, positions, more = step(r, positions, mono, found[:0])
		})
		for i := range found {
			visit(&found[i])
		}
		runtime.Gosched() // renewals go first
	}
	return positions
}
