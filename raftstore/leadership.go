package raftstore

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/notify"
)

// Leadership says whether this node leads, and in which term that began or ended.
type Leadership struct {
	Leading bool
	Term    uint64
}

// leadershipNotifier reports changes of this node's leadership. The channel holds only
// the latest change: a reader that gets {true, 5} and then {true, 7} knows that the
// node lost the leadership in between.
type leadershipNotifier struct {
	mu      sync.Mutex
	current Leadership
	ch      chan Leadership

	onLeader func() // Config.OnLeader
}

func newLeadershipNotifier(onLeader func()) *leadershipNotifier {
	return &leadershipNotifier{ch: make(chan Leadership, 1), onLeader: onLeader}
}

// observe registers for all changes of r's leadership, and reports a change that came
// earlier. Raft starts its goroutines before an observer can be registered, so that a
// node with the only vote may have been elected already.
func (l *leadershipNotifier) observe(r *raft.Raft) {
	r.RegisterObserver(l.observer(r))
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		term := r.CurrentTerm()
		leading := r.State() == raft.Leader
		if r.CurrentTerm() == term { // else leading may belong to another term
			l.setLocked(leading, term)
			return
		}
	}
}

// observer returns an observer of r. Raft calls the filter function in the goroutine
// that changes the state, before it does anything else. So the current term is still
// the one in which a new leader was elected.
func (l *leadershipNotifier) observer(r *raft.Raft) *raft.Observer {
	return raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if state, ok := o.Data.(raft.RaftState); ok {
			l.set(state == raft.Leader, r.CurrentTerm())
		} else if _, ok := o.Data.(raft.LeaderObservation); ok && l.onLeader != nil {
			l.onLeader()
		}
		return false
	})
}

func (l *leadershipNotifier) set(leading bool, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setLocked(leading, term)
}

// setLocked stores the present leadership, and reports it if it has changed. The caller
// holds the lock.
func (l *leadershipNotifier) setLocked(leading bool, term uint64) {
	if leading == l.current.Leading {
		return // from follower to candidate, or back
	}
	l.current = Leadership{Leading: leading, Term: term}
	notify.Latest(l.ch, l.current)
}

// leadsIn reports whether this node is the leader, and was elected in the given term.
func (l *leadershipNotifier) leadsIn(term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current == Leadership{Leading: true, Term: term}
}

// repeat reports the latest leadership once more, because a new replica has taken the
// place of the one that knew of it.
func (l *leadershipNotifier) repeat() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current.Leading {
		notify.Latest(l.ch, l.current)
	}
}
