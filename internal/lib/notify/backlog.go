package notify

import "sync"

// BacklogSize is how many values a Backlog keeps.
const BacklogSize = 16

// Backlog is a channel of the latest values, for a reader that may never come. A channel allocates its
// whole buffer, so a Backlog makes one only when it needs to. The zero value is empty.
type Backlog[T any] struct {
	mu    sync.Mutex // guards the fields below
	first []T        // the values, as long as ch is nil
	ch    chan T
}

// Add is Latest for a Backlog.
func (b *Backlog[T]) Add(v T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil && len(b.first) < BacklogSize {
		b.first = append(b.first, v)
		return
	}
	Latest(b.open(), v)
}

// Chan returns the channel. Only the caller of Add may close it.
func (b *Backlog[T]) Chan() chan T {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open()
}

func (b *Backlog[T]) open() chan T {
	if b.ch == nil {
		b.ch = make(chan T, BacklogSize)
		for _, v := range b.first {
			b.ch <- v
		}
		b.first = nil
	}
	return b.ch
}
