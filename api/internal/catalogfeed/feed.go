package catalogfeed

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/watch"
)

// The limits of the changes that a Feed keeps.
const (
	maxKeptEntries = 16 * maxPageEntries
	maxKeptBytes   = 16 * maxPageBytes
)

// followPause lets the events of a busy cluster gather.
const followPause = 5 * time.Millisecond

// Node is the part of backend.Node that a Feed uses.
type Node interface {
	View(func(r *registry.Replica, mono time.Duration))
	AwaitRevision(ctx context.Context, revision uint64) error
}

// Feed keeps the newest changes of the catalogs of all namespaces, so that a node decodes each
// event once, however many agents follow it. The hub cannot do that: its filters would wake every
// agent for the presence in its namespace. A Feed works only while somebody asks or listens.
type Feed struct {
	node     Node
	listings listings

	mu          sync.Mutex // guards all below; taken before the lock of the replica
	version     registry.Version
	origin      uint64   // the replica's Origin
	indexOrigin uint64   // the replica's IndexOrigin
	oldest      uint64   // the replica's OldestEvent
	from, upTo  uint64   // changes has all after from, up to upTo, which ends a transaction
	changes     []change // oldest first
	size        tally    // of changes
	// bookmark is the revision at which all polls were last told to respond, so that no agent holds a
	// revision that the event log is about to drop.
	bookmark      uint64
	listeners     map[string]map[chan struct{}]bool // by namespace
	stopFollowing func()                            // nil without listeners
}

// New returns a feed that has read nothing yet.
func New(node Node) *Feed {
	f := &Feed{node: node, listeners: make(map[string]map[chan struct{}]bool)}
	f.listings.waiting = make(map[place]func() listed)
	return f
}

// Changes returns a page of the changes after a revision, which the replica has reached. due is
// false if a long poll should wait for more. The error is a *watch.CompactedError.
func (f *Feed) Changes(ns string, after uint64) (page wire.Catalog, due bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance()
	if after < f.origin {
		return page, true, &watch.CompactedError{After: after, Oldest: f.oldest}
	}
	changes, upTo := f.changes, f.upTo
	if from := f.skipOthers(ns, after); from < f.from {
		if changes, upTo, err = f.readOlder(from); err != nil {
			return page, true, err
		}
	}
	page = wire.Catalog{Revision: upTo, FirstRevision: f.indexOrigin, Entries: []wire.CatalogEntry{}, More: upTo < f.upTo}
	var size tally
	for i := sort.Search(len(changes), func(i int) bool { return changes[i].Revision > after }); i < len(changes); i++ {
		c := &changes[i]
		if c.ns != ns {
			continue
		}
		if size.fillsPage() {
			page.Revision, page.More = page.Entries[len(page.Entries)-1].Revision, true
			break
		}
		page.Entries = append(page.Entries, c.CatalogEntry)
		size.add(&c.CatalogEntry, 1)
	}
	return page, len(page.Entries) > 0 || page.More || after < f.bookmark, nil
}

// skipOthers returns the last revision, from after up to f.from, until which the catalog of a
// namespace has no event. So its agents need not page through the changes of other namespaces.
func (f *Feed) skipOthers(ns string, after uint64) uint64 {
	first := max(after, f.from)
	for _, name := range []string{ns, catalog.RecordNS(ns)} {
		for upTo := after; upTo < first; {
			var events []history.Event
			var kept bool
			blocks, before := history.NewBlockFilter(history.Interest{NS: name}), upTo
			f.node.View(func(r *registry.Replica, _ time.Duration) {
				events, upTo, kept = r.History().FilterEvents(blocks, before, 1)
			})
			if !kept || upTo <= before { // the events are forgotten, or the replica was replaced
				return after
			}
			if len(events) > 0 {
				first = min(first, events[0].Revision-1)
			}
		}
	}
	return first
}

// readOlder reads the changes after a revision that is before f.from, and returns up to which
// revision they are complete. If they reach f.changes and fit, they are kept for the next agent.
func (f *Feed) readOlder(after uint64) (changes []change, upTo uint64, err error) {
	var size tally
	for upTo = after; upTo < f.from && !size.fillsPage(); {
		var events []history.Event
		var kept bool
		f.node.View(func(r *registry.Replica, _ time.Duration) { events, kept = r.History().EventsAfter(upTo, viewStep) })
		if !kept {
			return nil, 0, &watch.CompactedError{After: after, Oldest: f.oldest}
		}
		upTo = f.from
		if len(events) == viewStep {
			upTo = min(upTo, events[viewStep-1].Revision)
		}
		for i := range events {
			if c, ok := changeOf(&events[i]); ok && c.Revision <= upTo {
				changes = append(changes, c)
				size.add(&c.CatalogEntry, 1)
			}
		}
	}
	both := tally{f.size.entries + size.entries, f.size.bytes + size.bytes}
	if upTo < f.from || both.overflows() {
		return changes, upTo, nil
	}
	f.from, f.changes, f.size = after, slices.Concat(changes, f.changes), both
	return f.changes, f.upTo, nil
}

func (t tally) overflows() bool { return t.entries > maxKeptEntries || t.bytes > maxKeptBytes }

// advance reads the events up to the revision of the replica, and wakes whom they concern.
func (f *Feed) advance() {
	oldest, changed := f.oldest, map[string]bool{}
	for more := true; more; {
		var events []history.Event
		var kept bool
		var revision uint64
		f.node.View(func(r *registry.Replica, _ time.Duration) {
			if r.Version().Reaches(f.version) { // else a snapshot or a backup has replaced the replica
				events, kept = r.History().EventsAfter(f.upTo, viewStep)
			}

			f.version = r.Version()
			f.oldest = r.History().OldestEvent()
			f.origin = r.Origin()
			f.indexOrigin = r.IndexOrigin()
			revision = r.Revision()
		})
		if !kept {
			f.from, f.upTo, f.changes, f.size = revision, revision, nil, tally{}
			f.wakeAll()
			return
		}
		if more = len(events) == viewStep; more {
			revision = events[viewStep-1].Revision
		}
		for i := range events {
			if c, ok := changeOf(&events[i]); ok {
				f.keep(c)
				changed[c.ns] = true
			}
		}
		f.upTo = revision
	}
	for ns := range changed {
		f.wake(ns)
	}
	// A quarter of the log has turned over since the last bookmark.
	if f.oldest != oldest && f.oldest <= f.upTo && f.bookmark < f.upTo-(f.upTo-f.oldest)/4 {
		f.bookmark = f.upTo
		f.wakeAll()
	}
}

func (f *Feed) keep(c change) {
	f.changes = append(f.changes, c)
	for f.size.add(&c.CatalogEntry, 1); f.size.overflows(); f.changes = f.changes[1:] {
		f.size.add(&f.changes[0].CatalogEntry, -1)
		f.from, f.changes[0] = f.changes[0].Revision, change{}
	}
}

func (f *Feed) wake(ns string) {
	for listener := range f.listeners[ns] {
		notify.Wake(listener)
	}
}

func (f *Feed) wakeAll() {
	for ns := range f.listeners {
		f.wake(ns)
	}
}

// Listen returns a channel that is ready when Changes may be due for a namespace. The caller
// must call stop once. The first listener starts a goroutine, and the last one stops it.
func (f *Feed) Listen(ns string) (changed <-chan struct{}, stop func()) {
	listener := make(chan struct{}, 1)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.listeners) == 0 {
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { f.follow(ctx) })
		f.stopFollowing = func() { cancel(); running.Wait() }
	}
	if f.listeners[ns] == nil {
		f.listeners[ns] = make(map[chan struct{}]bool)
	}
	f.listeners[ns][listener] = true
	return listener, func() {
		if stopFollowing := f.removeListener(ns, listener); stopFollowing != nil {
			stopFollowing()
		}
	}
}

// removeListener returns f.stopFollowing to the last listener, which calls it without the lock.
func (f *Feed) removeListener(ns string, listener chan struct{}) (stopFollowing func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if delete(f.listeners[ns], listener); len(f.listeners[ns]) == 0 {
		delete(f.listeners, ns)
	}
	if len(f.listeners) == 0 {
		stopFollowing, f.stopFollowing = f.stopFollowing, nil
	}
	return stopFollowing
}

func (f *Feed) follow(ctx context.Context) {
	for {
		f.mu.Lock()
		f.advance()
		next := f.upTo + 1
		f.mu.Unlock()
		if !backoff.Sleep(ctx, followPause) {
			return
		}
		_ = f.node.AwaitRevision(ctx, next) // after an error the loop polls
	}
}
