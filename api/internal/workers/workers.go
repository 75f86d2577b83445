// Package workers runs functions on goroutines that it reuses. A new goroutine has to grow its
// stack, which costs more than a short task, and one that waits for work keeps that stack.
package workers

import (
	"container/list"
	"sync"
)

// maxIdle limits the goroutines that wait for a task.
const maxIdle = 64

// Pool runs tasks concurrently, and begins them in order. As with the go statement, no task waits
// for another to end, so tasks may block, and callers have to limit their number. The zero value
// is ready.
type Pool struct {
	mu    sync.Mutex // guards the fields below
	tasks list.List  // of func()
	// summoned says that a goroutine is on its way to take a task. It is true while there are tasks.
	summoned bool
	idle     []chan struct{} // of the goroutines that wait; the last one has the warmest stack
	stopped  bool
}

// Go runs a task. It does not block, and takes no lock but the pool's.
func (p *Pool) Go(task func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tasks.PushBack(task)
	p.summon()
}

// Stop ends the idle goroutines. The others end after their tasks, which Go still accepts.
func (p *Pool) Stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, wake := range p.idle {
		close(wake)
	}
	p.idle, p.stopped = nil, true
}

// summon sends for one goroutine, which sends for the next once it has taken a task. So a burst of
// short tasks is run by few goroutines. The caller holds mu.
func (p *Pool) summon() {
	if p.summoned || p.tasks.Len() == 0 {
		return
	}
	p.summoned = true
	if last := len(p.idle) - 1; last >= 0 {
		p.idle[last] <- struct{}{}
		p.idle = p.idle[:last]
		return
	}
	go p.work()
}

func (p *Pool) work() {
	wake := make(chan struct{}, 1)
	for summoned := true; ; {
		task, waits := p.takeTask(summoned, wake)
		if summoned = false; task != nil {
			task()
			continue
		}
		if waits {
			_, summoned = <-wake
		}
		if !summoned {
			return
		}
	}
}

// takeTask returns the next task. If there is none, it reports whether the caller is to wait on wake.
func (p *Pool) takeTask(summoned bool, wake chan struct{}) (task func(), waits bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.summoned = p.summoned && !summoned
	if first := p.tasks.Front(); first != nil {
		task = p.tasks.Remove(first).(func())
		p.summon()
		return task, false
	}
	if p.stopped || len(p.idle) == maxIdle {
		return nil, false
	}
	p.idle = append(p.idle, wake)
	return nil, true
}
