package notify

import "sync"

// BacklogSize is how many values a Backlog keeps.
const BacklogSize = 16

// Backlog is a channel of the latest values, for a reader that may never come. A channel allocates its
// whole buffer, so a Backlog makes one only when Chan is called. The zero value is empty.
type Backlog[T any] struct {
	mu    sync.Mutex // guards the fields below
	early []T        // the values, as long as ch is nil
	ch    chan T
}

// Add adds v, and drops the oldest value if the backlog is full.
func (b *Backlog[T]) Add(v T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		Latest(b.ch, v)
		return
	}
	b.early = append(b.early[max(len(b.early)+1-BacklogSize, 0):], v)
}

// Chan returns the channel with the values. Only the caller of Add may close it.
func (b *Backlog[T]) Chan() chan T {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan T, BacklogSize)
		for _, v := range b.early {
			b.ch <- v
		}
		b.early = nil
	}
	return b.ch
}
