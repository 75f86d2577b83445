package lifecycle

import (
	"maps"
	"sync"
	"time"
)

// streakGap is the silence that ends a streak. It is above Raft's longest pause between retries, 10 s.
const streakGap = 15 * time.Second

// streaks limits a fact that can hold again and again. For each node, it follows the current streak
// of messages that the fact explains.
type streaks struct {
	mu     sync.Mutex
	byNode map[string]streak
}

type streak struct{ first, last time.Time }

// isBrief records a message about node, and reports whether its streak is younger than restartGrace.
func (s *streaks) isBrief(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	maps.DeleteFunc(s.byNode, func(_ string, old streak) bool { return now.Sub(old.last) > streakGap })
	if s.byNode == nil {
		s.byNode = map[string]streak{}
	}

	current, ongoing := s.byNode[node]
	if !ongoing {
		current.first = now
	}
	current.last = now
	s.byNode[node] = current
	return now.Sub(current.first) < restartGrace
}
