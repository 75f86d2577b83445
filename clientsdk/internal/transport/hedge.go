package transport

import (
	"sync"
	"time"
)

// hedge decides when a try has taken so long that the next one goes to another node. Two delays are the
// client's own, and do not count: the backlog of its queue, and the time for which the process did not
// get to run. Another try would only add to both.
type hedge struct {
	place      *Place
	patience   time.Duration
	maxBacklog time.Duration // 0 means no limit
	giveUp     func()

	mu     sync.Mutex // guards the fields below
	timer  *time.Timer
	began  time.Time
	due    time.Time // of the timer
	graced bool      // the timer was late once, and the response got more time
	hangs  bool      // the node was found to hang
	over   bool
}

// limitPatience calls pass and then k.slow when the endpoint has not answered within
// k.patience, or as soon as its node is found to hang. The caller calls stop when the call
// has ended.
func (n *Node) limitPatience(k *Call, pass func()) (stop func()) {
	if k.Patience <= 0 {
		return func() {}
	}

	slow := k.slow
	h := &hedge{place: k.place, patience: k.Patience, began: time.Now(), giveUp: func() {
		pass()
		slow(n.Host)
	}}
	if k.priority() <= ForBackground {
		h.maxBacklog = k.Patience // a renewal cannot wait for a node that serves, but too slowly
	}

	h.mu.Lock()
	h.due, h.timer = h.began.Add(h.patience), time.AfterFunc(h.patience, h.fire)
	h.mu.Unlock()

	leave := n.supervise(&openRequest{cancel: h.hurry})
	return func() {
		leave()
		h.stop()
	}
}

func (h *hedge) fire() {
	if h.expire() {
		h.giveUp()
	}
}

// expire returns true, at most once, if the time is over. Otherwise it sets the timer again.
func (h *hedge) expire() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.over {
		return false
	}

	backlog, now := h.place.backlog(), time.Now()
	if h.maxBacklog > 0 {
		backlog = min(backlog, h.maxBacklog)
	}
	left := h.patience + backlog - now.Sub(h.began)
	if left <= 0 && !h.graced {
		// If the timer is late, so is the goroutine that reads the response.
		left, h.graced = min(now.Sub(h.due), h.patience/4), true
	}

	if h.over = left <= 0 || h.hangs; !h.over {
		h.due = now.Add(left)
		h.timer.Reset(left)
	}
	return h.over
}

// hurry ends the wait, because the node hangs.
func (h *hedge) hurry(error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hangs = true
	h.timer.Reset(0)
}

func (h *hedge) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.over = true
	h.timer.Stop()
}
