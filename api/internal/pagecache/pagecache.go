// Package pagecache lets equal list requests share one encoded response.
package pagecache

import (
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

const (
	// MaxBytes limits the memory of the pages that are kept.
	MaxBytes = 16 << 20
	// pageCost is the memory in bytes that a page takes besides its body and key.
	pageCost = 256
	// maxPageAge is how long a page may be served. Its expires_in_ms and hints are thus
	// never older than one tick of the lease clock.
	maxPageAge = expiry.TickEvery
)

// Cache keeps the answers to list requests, so that equal requests at about the same
// time share one encoding. A page is served until the replica applies another entry,
// and for maxPageAge at most.
type Cache struct {
	maxBytes int

	mu    sync.Mutex
	byKey map[string]*Page
	kept  []*Page // finished pages, the oldest first
	bytes int     // size of kept
}

// ReadPoint is the state of the replica and the time at which a request read it.
type ReadPoint struct {
	Version registry.Version
	Mono    time.Duration
}

// Page is one encoded answer. Only the goroutine that makes the page writes the fields
// after users, before it closes ready.
type Page struct {
	cache *Cache
	key   string
	ready chan struct{}
	users int // requests that use the page, and 1 for the cache; guarded by Cache.mu

	ReadAt   ReadPoint // zero if making the page failed
	Revision uint64
	Tag      string
	Text     *Text // nil if only the tag was requested, or with TooLarge
	TooLarge bool  // each request encodes the page for itself, piece by piece
}

// Text is a reusable buffer for the body of a page.
type Text struct{ Body []byte }

// maxReusedText is the size in bytes up to which the buffer of a body is reused.
const maxReusedText = 1 << 20

var pageTexts = sync.Pool{New: func() any { return new(Text) }}

// New returns a cache that keeps at most maxBytes.
func New(maxBytes int) *Cache { return &Cache{maxBytes: maxBytes, byKey: make(map[string]*Page)} }

// Get returns a page for a request that read the replica at now, and reports whether
// another request has made it. The first request for a key makes the page with fill;
// others wait for it. enough reports whether a page has what the request needs. The
// caller releases the page when its body has been sent.
func (c *Cache) Get(key []byte, now ReadPoint, enough func(*Page) bool, fill func(*Page)) (p *Page, shared bool) {
	for {
		p, mine := c.joinOrAdd(key, now, enough)
		if mine {
			c.fillPage(p, fill)
			return p, false
		}
		<-p.ready // making a page waits for nothing but the replica's lock
		if p.isFresh(now) && enough(p) {
			return p, true
		}
		p.Release()
	}
}

// joinOrAdd returns the page of a key with one more user. If there is none that can
// answer, it adds a new page, and mine is true: the caller must make it.
func (c *Cache) joinOrAdd(key []byte, now ReadPoint, enough func(*Page) bool) (p *Page, mine bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.byKey[string(key)]; p != nil && (!notify.Closed(p.ready) || p.isFresh(now) && enough(p)) {
		p.users++
		return p, false
	}
	p = &Page{cache: c, key: string(key), ready: make(chan struct{}), users: 2}
	c.byKey[p.key] = p
	return p, true
}

// fillPage makes a page and keeps it.
func (c *Cache) fillPage(p *Page, fill func(*Page)) {
	defer func() {
		close(p.ready)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.kept = append(c.kept, p)
		c.bytes += p.size()
		c.trim(p.ReadAt.Mono)
	}()
	fill(p)
}

// trim removes the pages that are too old to be served, and then the oldest until
// maxBytes holds. The caller holds mu.
func (c *Cache) trim(now time.Duration) {
	for len(c.kept) > 0 && (c.bytes > c.maxBytes || now-c.kept[0].ReadAt.Mono >= maxPageAge) {
		p := c.kept[0]
		c.kept[0] = nil
		c.kept = c.kept[1:]
		c.bytes -= p.size()
		if c.byKey[p.key] == p {
			delete(c.byKey, p.key)
		}
		c.releaseLocked(p)
	}
}

// releaseLocked is Release for a caller that holds mu.
func (c *Cache) releaseLocked(p *Page) {
	if p.users--; p.users == 0 && p.Text != nil && cap(p.Text.Body) <= maxReusedText {
		pageTexts.Put(p.Text)
	}
}

// isFresh reports whether a page is as good as one that is made now.
func (p *Page) isFresh(now ReadPoint) bool {
	return p.ReadAt.Version.Reaches(now.Version) && now.Mono-p.ReadAt.Mono < maxPageAge
}

// size returns the bytes that count against maxBytes.
func (p *Page) size() int {
	size := len(p.key) + pageCost
	if p.Text != nil {
		size += cap(p.Text.Body)
	}
	return size
}

// NewText returns a buffer for a body of size bytes. A small body gets a new buffer
// of its exact size, since one from the pool may be much larger.
func NewText(size int) *Text {
	if size < maxReusedText/16 {
		return &Text{make([]byte, 0, size)}
	}
	t := pageTexts.Get().(*Text)
	t.Body = t.Body[:0]
	if cap(t.Body) < size {
		t.Body = make([]byte, 0, size)
	}
	return t
}

// Release ends the use of a page, which may be nil.
func (p *Page) Release() {
	if p != nil {
		p.cache.mu.Lock()
		defer p.cache.mu.Unlock()
		p.cache.releaseLocked(p)
	}
}

// Bytes returns the size of the pages that the cache keeps.
func (c *Cache) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}
