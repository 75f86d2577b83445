package main

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// The length of a batch grows with the time that its test has had. Short batches keep the shares
// equal, and long ones save the cost of starting a process.
const (
	shortestBatch = 2 * time.Second
	longestBatch  = 30 * time.Second
)

// A queue shares time equally: the next batch goes to the test that has had the least.
type queue struct {
	deadline  time.Time // afterwards, only tests that have not run yet get a round
	maxRounds int

	mu      sync.Mutex
	waiting []*test // neither running nor finished
}

// take returns the next test and how many rounds to run, or nil if no waiting test is due.
func (q *queue) take() (*test, int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		return nil, 0
	}

	t := slices.MinFunc(q.waiting, func(a, b *test) int { return cmp.Compare(a.spent, b.spent) })
	rounds := 1
	if t.rounds > 0 {
		length := min(max(t.spent, shortestBatch), longestBatch, time.Until(q.deadline))
		if length <= 0 {
			return nil, 0
		}
		fitting := int(length / max(t.perRound, time.Microsecond))
		if t.rounds == 1 {
			fitting = max(fitting, 2) // it takes two rounds to time one without the start
		}
		rounds = min(max(fitting, 1), q.maxRounds-t.rounds)
	}

	q.waiting = slices.DeleteFunc(q.waiting, func(other *test) bool { return other == t })
	return t, rounds
}

// put adds a batch to the totals of its test. The test waits for another batch, unless it has had
// all its rounds or skips itself.
func (q *queue) put(t *test, b batch) {
	q.mu.Lock()
	defer q.mu.Unlock()

	t.spent += b.took
	t.rounds += b.rounds
	t.failures += b.failures
	t.perRound = b.perRound
	if b.rounds > 0 && t.rounds < q.maxRounds {
		q.waiting = append(q.waiting, t)
	}
}
