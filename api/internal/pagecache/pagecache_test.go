package pagecache

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// readPointOf returns the current state of a replica, at a given time.
func readPointOf(r *registry.Replica, mono time.Duration) ReadPoint {
	return ReadPoint{r.Version(), mono}
}

func hasText(p *Page) bool { return p.Text != nil }

// TestPageMemoryIsNotReusedWhileSent checks that the buffer of a page is not reused
// while the page is being sent, even if the cache drops the page, and that the cache
// stays below its limit.
func TestPageMemoryIsNotReusedWhileSent(t *testing.T) {
	const size = maxReusedText / 8
	ps := New(2 * maxReusedText)
	r := registry.NewReplica("n1")
	make := func(key byte, mono time.Duration) (*Page, bool) {
		return ps.Get([]byte{key}, readPointOf(r, mono), hasText, func(p *Page) {
			p.ReadAt, p.Text = readPointOf(r, mono), NewText(size)
			p.Text.Body = append(p.Text.Body, bytes.Repeat([]byte{key}, size)...)
		})
	}
	var sending []*Page
	for key := range byte(100) {
		p, _ := make(key, time.Duration(key)*time.Millisecond)
		if key%3 == 0 {
			sending = append(sending, p)
		} else {
			p.Release()
		}
		if ps.bytes > ps.maxBytes {
			t.Fatalf("the cache keeps %d bytes", ps.bytes)
		}
	}
	for i, p := range sending {
		if key := byte(3 * i); !bytes.Equal(p.Text.Body, bytes.Repeat([]byte{key}, size)) {
			t.Fatalf("the page of key %d has the body of key %d", key, p.Text.Body[0])
		}
		p.Release()
	}
	if len(ps.kept) != len(ps.byKey) || len(ps.kept) > 15 {
		t.Errorf("%d pages are kept, %d are in byKey", len(ps.kept), len(ps.byKey))
	}
	if _, shared := make(99, 99*time.Millisecond+maxPageAge-1); !shared {
		t.Error("a page younger than maxPageAge is not shared")
	}
	if _, shared := make(99, 99*time.Millisecond+maxPageAge); shared {
		t.Error("a page older than maxPageAge is shared")
	}
}

// TestFailedPageIsMadeAgain checks that a request which waits for a page makes the page
// itself if the first request fails.
func TestFailedPageIsMadeAgain(t *testing.T) {
	ps := New(MaxBytes)
	r := registry.NewReplica("n1")
	making, fail := make(chan struct{}), make(chan struct{})
	var both sync.WaitGroup
	both.Go(func() {
		defer func() { _ = recover() }()
		ps.Get([]byte("k"), readPointOf(r, 0), hasText, func(*Page) {
			close(making)
			<-fail
			panic("on purpose")
		})
	})
	<-making
	both.Go(func() {
		p, shared := ps.Get([]byte("k"), readPointOf(r, 0), hasText, func(p *Page) { p.ReadAt, p.Text = readPointOf(r, 0), NewText(1) })
		if shared || p.Text == nil {
			t.Errorf("got %+v", p)
		}
	})
	close(fail)
	both.Wait()
}
