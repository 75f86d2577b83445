package node

import "sync"

// workerGroup runs short-lived goroutines that the node waits for. Unlike a WaitGroup it
// may be used during and after Wait: then Go starts nothing. The zero value is ready.
type workerGroup struct {
	mu     sync.Mutex // guards over, and the group's growth against its wait
	over   bool
	active sync.WaitGroup
}

// Go runs f in a goroutine, or returns false after Wait was called.
func (h *workerGroup) Go(f func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.over {
		return false
	}
	h.active.Go(f)
	return true
}

// Wait prevents further goroutines and waits for those that run.
func (h *workerGroup) Wait() {
	h.mu.Lock()
	h.over = true
	h.mu.Unlock()
	h.active.Wait()
}
