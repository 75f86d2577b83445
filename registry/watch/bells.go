package watch

import (
	"fmt"
	"sync"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry/core"
)

// bells wakes listeners when a mailbox may have something new, or when the lock or the
// contender of that name has changed. A bell may ring although there is nothing new, so its
// listener has to look.
type bells struct {
	most int // most bells at once

	mu    sync.Mutex // guards the fields below, and all bells and listeners
	byID  map[core.Identity]*Bell
	count int
}

// Bell is the interest of one listener in the mailbox of one id. Callers embed it in what
// they keep for that id, since there may be a million bells, and an allocation or a map entry
// for each would take more memory. A bell must not be copied between Add and Remove.
type Bell struct {
	id       core.Identity
	listener *Listener // nil unless the bell was added to a listener

	next, previous *Bell // other bells of the same id
	later, earlier *Bell // other bells of the same listener
	rung           bool  // it rang since the last Take
}

// BellOf returns a bell for the mailbox of an id. It rings once it was added to a Listener.
func BellOf(id core.Identity) Bell { return Bell{id: id} }

// ID returns the id whose mailbox the bell is for.
func (b *Bell) ID() core.Identity { return b.id }

func newBells(most int) *bells {
	return &bells{most: most, byID: make(map[core.Identity]*Bell)}
}

// ringBells wakes the listeners of these ids. It is called while the replica is locked, so it does
// not wait.
func (b *bells) ringBells(ids []core.Identity) {
	if len(ids) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range ids {
		ringFrom(b.byID[id])
	}
}

// ringAllBells rings every bell.
func (b *bells) ringAllBells() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, first := range b.byID {
		ringFrom(first)
	}
}

// ringFrom rings a bell and the following bells of the same id.
func ringFrom(one *Bell) {
	for ; one != nil; one = one.next {
		if !one.rung {
			one.rung = true
			one.listener.rung = append(one.listener.rung, one)
			one.listener.wake()
		}
	}
}

func (b *bells) newListener() *Listener {
	woken := make(chan struct{}, 1)
	return &Listener{bells: b, wake: func() { notify.Wake(woken) }, woken: woken}
}

// Listener waits for the mailboxes of any number of ids on one channel. Its methods may be
// called concurrently.
type Listener struct {
	bells *bells
	wake  func()
	woken chan struct{} // which wake makes ready; nil after ListenFunc

	// The lock of bells guards the fields below.
	last *Bell   // the bell that was added last; the others follow by earlier
	rung []*Bell // bells that rang, each once; some may have been removed since
}

// C returns the channel that is ready when Take has something to return.
func (l *Listener) C() <-chan struct{} { return l.woken }

// Add listens to the mailbox of a bell, which must not have been added before. It does not
// ring for earlier messages, so look into the mailbox after Add. The error is ErrTooMany.
func (l *Listener) Add(one *Bell) error {
	b := l.bells
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.count >= b.most {
		return fmt.Errorf("%w: readers already wait for %d mailboxes", ErrTooMany, b.count)
	}
	b.count++
	one.listener = l
	if one.next = b.byID[one.id]; one.next != nil {
		one.next.previous = one
	}
	b.byID[one.id] = one
	if one.earlier = l.last; one.earlier != nil {
		one.earlier.later = one
	}
	l.last = one
	return nil
}

// Remove ends listening to the mailbox of a bell. It does nothing if the bell is not one of
// this listener.
func (l *Listener) Remove(one *Bell) {
	l.bells.mu.Lock()
	defer l.bells.mu.Unlock()
	if one.listener == l {
		l.bells.removeBell(one)
	}
}

// removeBell unlinks a bell from its id and its listener.
func (b *bells) removeBell(one *Bell) {
	b.count--
	switch {
	case one.previous != nil:
		one.previous.next = one.next
	case one.next != nil:
		b.byID[one.id] = one.next
	default:
		delete(b.byID, one.id)
	}
	if one.next != nil {
		one.next.previous = one.previous
	}
	if one.later != nil {
		one.later.earlier = one.earlier
	} else {
		one.listener.last = one.earlier
	}
	if one.earlier != nil {
		one.earlier.later = one.later
	}
	one.listener, one.rung = nil, false // the id stays: its owner may be reading it
	one.next, one.previous, one.later, one.earlier = nil, nil, nil, nil
}

// Take returns the ids whose bells rang since the last call, each once.
func (l *Listener) Take() []core.Identity {
	l.bells.mu.Lock()
	defer l.bells.mu.Unlock()
	ids := make([]core.Identity, 0, len(l.rung))
	for _, one := range l.rung {
		if one.rung {
			one.rung = false
			ids = append(ids, one.id)
		}
	}
	l.rung = nil
	return ids
}

// Close removes all bells of the listener. It may be called again.
func (l *Listener) Close() {
	l.bells.mu.Lock()
	defer l.bells.mu.Unlock()
	l.rung = nil
	for l.last != nil {
		l.bells.removeBell(l.last)
	}
}
