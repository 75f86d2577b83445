package dns

import (
	"sync"
	"sync/atomic"
	"time"
)

// The size of a value is the number of its instances and their tags, or of its names.
const (
	maxCacheEntries = 16_384
	maxCacheSize    = 2_000_000
	// A value above smallSize is reused for reusePerItem times its size even if the
	// registry changes. That bounds the share of time that goes into copying it.
	smallSize    = 1000
	reusePerItem = 10 * time.Microsecond
	maxReuse     = 5 * time.Second
	// rebuildGrace is how much longer it is reused while another query builds the next one.
	rebuildGrace = time.Second
)

// cache keeps values that were built from the replica. The zero value is an empty cache.
type cache[V any] struct {
	mu      sync.Mutex // protects entries, size, and the size of each entry
	entries map[string]*cacheEntry[V]
	size    int
}

type cacheEntry[V any] struct {
	building sync.Mutex // lets one query build the value for all
	current  atomic.Pointer[cached[V]]
	size     int
}

type cached[V any] struct {
	value      V
	revision   uint64
	reuseUntil time.Time // zero for a small value
}

func (c *cached[V]) usable(revision uint64, grace time.Duration) bool {
	return c != nil && (c.revision == revision || time.Now().Before(c.reuseUntil.Add(grace)))
}

// load returns the value of a key, and calls build if it has none for that revision.
func (c *cache[V]) load(key string, revision uint64, build func() (value V, size int)) V {
	e := c.findEntry(key)
	old := e.current.Load()
	if old.usable(revision, 0) {
		return old.value
	}
	if !e.building.TryLock() {
		if old.usable(revision, rebuildGrace) {
			return old.value
		}
		e.building.Lock()
	}
	defer e.building.Unlock()
	if latest := e.current.Load(); latest.usable(revision, 0) {
		return latest.value
	}
	value, size := build()
	next := &cached[V]{value: value, revision: revision}
	if size > smallSize {
		next.reuseUntil = time.Now().Add(min(maxReuse, time.Duration(size)*reusePerItem))
	}
	e.current.Store(next)
	c.resizeEntry(key, e, size)
	return value
}

func (c *cache[V]) findEntry(key string) *cacheEntry[V] {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		if c.entries == nil {
			c.entries = make(map[string]*cacheEntry[V])
		}
		e = new(cacheEntry[V])
		c.entries[key] = e
	}
	return e
}

// resizeEntry notes the size of an entry, and evicts others at random while the cache is
// too large. One entry counts for half the cache at most, so that a huge service and the
// small ones do not evict each other in turn.
func (c *cache[V]) resizeEntry(key string, e *cacheEntry[V], size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[key] != e {
		return
	}
	size = min(size, maxCacheSize/2)
	c.size += size - e.size
	e.size = size
	for otherKey, other := range c.entries {
		if c.size <= maxCacheSize && len(c.entries) <= maxCacheEntries {
			return
		}
		if other != e {
			c.size -= other.size
			delete(c.entries, otherKey)
		}
	}
}
