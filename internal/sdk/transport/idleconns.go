package transport

import (
	"sync"
	"time"
)

// silenceClock measures for how long an endpoint has left all requests without a response.
// It is safe for concurrent use.
type silenceClock struct {
	mu           sync.Mutex
	lastResponse time.Time
	since        time.Time // when the first request without a response was sent; zero if there is none
}

// note takes the result of a request, and returns how long the silence has lasted.
func (s *silenceClock) note(sent time.Time, err error) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !isSilence(err) {
		s.lastResponse = time.Now()
		s.since = time.Time{}
		return 0
	}
	if s.lastResponse.After(sent) {
		return 0
	}

	if s.since.IsZero() {
		s.since = sent
	}
	return time.Since(s.since)
}

// dropIdleConnsIfSilent takes the result of a request to the client's only endpoint. That may be a TCP load
// balancer which has removed a frozen node. The idle connections would still lead there, and each would waste a try.
func (c *Client) dropIdleConnsIfSilent(sent time.Time, err error) {
	silence := c.silence.note(sent, err)
	if silence > 0 && silence > c.checkTimeout() && !c.isCongested() {
		c.CloseIdleConnections()
	}
}
