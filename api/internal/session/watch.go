package session

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/feed"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/snapshot"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/watch"
)

// watchPool stands for the subscriptions of the Node, which has at least this capacity.
func (s *Server) watchPool() tenancy.Pool {
	return tenancy.Pool{Name: "watches of sessions", Size: int64(backend.SessionWatches(s.Limits.Sessions)), PerOwner: tenancy.OwnerWatches}
}

// watcher is one watch of a session. Except for opening and closing the
// feed, only the writer uses it.
type watcher struct {
	rid  rid
	ns   string
	room string // the service of its filter
	feed feed.Feed
	// snapshot is nil if the client named a revision, and once all its parts are sent.
	snapshot *snapshot.Snapshot
	partSent int  // how much of the next part has been pushed; see snapshot.Part.Cut
	queued   bool // in writer.queuedWatches
	quiet    bool // no event was pushed between the last two pings: a bookmark is due
	busy     bool // something was pushed since the last ping

	// The session's mu guards the fields below.
	closed      bool           // not open yet, or closed
	readingPart bool           // a goroutine is reading a part of the snapshot
	part        *snapshot.Part // the part that was read, to be pushed next
	partErr     error          // why the part could not be read
	refusal     error          // why the watch has to end; see recheckWatches
}

// eventsPerStep is how many events of one watch are read at once.
const eventsPerStep = 64

// openWatch opens a watch, which keeps the rid of its request until it ends.
func (c *session) openWatch(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	filter, after, named := f.WatchFilter(q.ns)
	if err := f.Done(); err != nil {
		return nil, nil, err
	}
	if err := c.server.Access.AuthorizeWatch(c.caller, &filter); err != nil {
		return nil, nil, err
	}
	if err := c.server.RefuseWhenCrowded(); err != nil {
		return nil, nil, err
	}
	if err := c.server.AwaitPosition(context.Background(), after); err != nil {
		return nil, nil, err
	}
	w := &watcher{rid: q.rid, ns: q.ns, room: filter.Service}
	isPeople := filter.View == watch.ViewPeople
	open := c.server.feeds.Open
	if isPeople {
		open, w.busy = c.server.rooms.Open, true // no bookmark comes before the snapshot
		c.mu.Lock()
		c.window.required = true // a slow client has to skip to the latest state
		c.mu.Unlock()
	}
	asked := feed.Request{Filter: filter, After: after, CBOR: c.format == cborFrames, Tenant: c.caller.Tenant(), Wake: c.wakeForEvents}
	var err error
	if !named && filter.View != watch.ViewCount && !isPeople {
		if w.snapshot, err = c.server.snapshots.Begin(c.payer(), filter, asked.CBOR); err != nil {
			return nil, nil, err
		}
		asked.After, w.part = w.snapshot.Revision, w.snapshot.Take()
		c.awaitLinkTest(w.snapshot, w.part)
	}
	if w.feed, after, err = open(asked); err == nil {
		if err = c.beginWatch(w); err != nil {
			w.feed.Close()
		}
	}
	if err != nil {
		w.releasePart(c.server)
		return nil, nil, err
	}
	c.recheckWatch(w, &filter) // a refresh of the ticket may have missed it
	return watchOpened{after}, func() { c.startWatch(w) }, nil
}

// recheckWatches ends the watches whose filters the session's ticket does not allow. Each gets
// the error under its rid, in place of its next event. The caller does not hold mu.
func (c *session) recheckWatches() {
	for _, w := range c.openWatches() {
		c.recheckWatch(w, new(w.feed.Filter()))
	}
}

// recheckRooms is recheckWatches after a ban.
func (c *session) recheckRooms() {
	for _, w := range c.openWatches() {
		c.refuseWatch(w, c.server.Access.AuthorizeRoom(c.caller, access.PermissionWatch, w.room))
	}
}

func (c *session) openWatches() []*watcher {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.watches)
}

func (c *session) recheckWatch(w *watcher, filter *watch.Filter) {
	c.refuseWatch(w, c.server.Access.AuthorizeWatch(c.caller, filter))
}

// refuseWatch ends a watch, unless err is nil.
func (c *session) refuseWatch(w *watcher, err error) {
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		w.refusal = err
		c.wakeForEvents()
	}
}

// beginWatch returns an error if events after the watch's revision are compacted, as
// the HTTP endpoint does, and adds the watch to the session.
func (c *session) beginWatch(w *watcher) error {
	if err := w.feed.Begin(); err != nil {
		return err
	}
	if err := c.server.Shares.Acquire(c.caller.Tenant(), c.server.watchPool(), 1); err != nil {
		return err
	}
	err := c.addWatch(w)
	if err != nil {
		c.server.Shares.Release(c.caller.Tenant(), c.server.watchPool(), 1)
	}
	return err
}

// addWatch adds a watch to the session, which pushes nothing for it before startWatch.
func (c *session) addWatch(w *watcher) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing != nil {
		return fmt.Errorf("%w: the session is closing", backend.ErrOverloaded)
	}
	if len(c.watches) >= wire.MaxSessionWatches {
		return fmt.Errorf("%w: a session has at most %d watches", backend.ErrOverloaded, wire.MaxSessionWatches)
	}
	if err := c.server.WatchQuota.Enter(w.ns); err != nil {
		return err
	}
	w.closed = true // until its answer is queued
	c.watches = append(c.watches, w)
	c.server.Metrics.Watches.Inc()
	return nil
}

// startWatch begins to push the events of a watch.
func (c *session) startWatch(w *watcher) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.watches, w) {
		return // the client has read the answer and closed the watch already
	}
	w.closed = false
	c.wakeForEvents()
}

// closeWatch closes the watch that an unwatch request names.
func (c *session) closeWatch(q *call, f *params.Members) error {
	r := watchRID(f, q.rid)
	if err := f.Done(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	open := slices.Contains(c.calls.watches, r) // its request was answered, so the client may close it
	if c.calls.inUse(q.rid) && !(open && r == q.rid) {
		return ridInUseProblem()
	}
	for _, w := range c.watches {
		if open && w.rid == r {
			c.removeWatch(w)
			return nil
		}
	}
	return problem.Invalid("watch", "watch: no open watch has this rid")
}

// watchRID takes the rid of the watch that an unwatch request is to close. Without one,
// it is the request's own rid.
func watchRID(f *params.Members, own rid) rid {
	for _, name := range []string{"watch", "id"} {
		if f.Peek(name) != nil {
			r, _ := takeRID(f, name)
			return r
		}
	}
	return own
}

// removeWatch closes a watch and frees its rid. The caller holds mu.
func (c *session) removeWatch(w *watcher) {
	if i := slices.Index(c.watches, w); i >= 0 {
		c.watches = slices.Delete(c.watches, i, i+1)
		w.closed = true
		c.calls.releaseRID(w.rid)
		c.releaseWatch(w)
	}
}

// releaseWatch frees everything that a watch holds. The caller holds mu.
func (c *session) releaseWatch(w *watcher) {
	w.releasePart(c.server)
	w.feed.Close()
	c.server.WatchQuota.Leave(w.ns)
	c.server.Shares.Release(c.caller.Tenant(), c.server.watchPool(), 1)
	c.server.Metrics.Watches.Dec()
}

// releasePart releases a part that will not be pushed. The caller holds the session's
// mu.
func (w *watcher) releasePart(s *Server) {
	s.snapshots.Release(w.part)
	w.part = nil
}

// queueWatches queues the watches that have something to push.
func (w *writer) queueWatches() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queueWatchesLocked(false)
}

// queueWatchesLocked is queueWatches for a caller that holds mu. With tick, which is set once in each
// pingInterval, it queues all, and a watch that had nothing since the last tick is due a bookmark.
func (w *writer) queueWatchesLocked(tick bool) {
	for _, sw := range w.watches {
		if sw.closed {
			continue
		}
		if tick {
			sw.quiet, sw.busy = !sw.busy, false
		}
		if !sw.queued && (tick || sw.feed.Ready() || sw.refusal != nil) {
			sw.queued = true
			w.queuedWatches = append(w.queuedWatches, sw)
		}
	}
}

// pushEvents appends events to b while there is room, some of each queued watch in
// turn.
func (w *writer) pushEvents(b []byte) (_ []byte, count int) {
	w.stalenessMS = nil
	if len(w.blocked) > 0 {
		w.queuedWatches, w.blocked = append(w.blocked, w.queuedWatches...), nil
	}
	if w.retryAt.IsZero() {
		w.queuedWatches, w.postponed = append(w.queuedWatches, w.postponed...), nil
	}
	for len(w.queuedWatches) > 0 {
		if len(b) >= maxPushBytes {
			w.hasMore = true
			return b, count
		}
		sw := w.queuedWatches[0]
		w.queuedWatches = w.queuedWatches[1:]
		sw.queued = false
		start, n := len(b), 0
		b, n = w.pushWatch(b, sw)
		b = w.countBulk(b, len(b)-start)
		count += n
	}
	w.queuedWatches = nil
	return b, count
}

// pushWatch appends the next frames of one watch. If there are more, its feed
// wakes the writer again.
func (w *writer) pushWatch(b []byte, sw *watcher) ([]byte, int) {
	w.mu.Lock()
	closed, refusal := sw.closed, sw.refusal
	w.mu.Unlock()
	switch {
	case closed:
		return b, 0
	case refusal != nil:
		return w.failWatch(b, sw, refusal)
	case !w.admitPush():
		sw.queued, w.blocked = true, append(w.blocked, sw)
		return b, 0
	case sw.snapshot != nil:
		return w.pushSnapshot(b, sw)
	}
	limit := watch.Limit{Events: eventsPerStep, Bytes: min(w.pieceSize, pushReserve/2)}
	if !w.reservePush() {
		limit = feed.SmallLimit(eventsPerStep)
		limit.Bytes -= len(b)
	}
	events, upTo, err := sw.feed.Next(limit)
	if errors.Is(err, watch.ErrTooLarge) {
		w.postponePush(b)
		w.postponeWatch(sw)
		return b, 0
	}
	if err != nil {
		return w.failWatch(b, sw, err)
	}
	for _, e := range events {
		start := len(b)
		b = w.deferIfLong(w.format.appendEvent(b, sw.rid, e.Raw), start)
	}
	count := len(events)
	if count > 0 {
		w.server.Metrics.Events.Add(float64(count))
		sw.busy = true
	} else if sw.quiet {
		if w.stalenessMS == nil { // reading it takes a lock that all sessions share with the leader's pulses
			if err := w.server.CheckQuiet(wire.Unknown); err != nil {
				return w.failWatch(b, sw, err)
			}
			w.stalenessMS = new(w.server.StalenessMS())
		}
		b = w.appendEvent(b, sw.rid, wire.Bookmark{Revision: upTo, Type: wire.EventBookmark, StalenessMS: w.stalenessMS})
		count = 1
	}
	sw.quiet = false
	return b, count
}

// postponeWatch queues a watch for the call of pushEvents that postponePush has arranged.
func (w *writer) postponeWatch(sw *watcher) { sw.queued, w.postponed = true, append(w.postponed, sw) }

// pushSnapshot appends the next part of a watch's snapshot if it has been read, or else
// has a goroutine read it. So answers do not wait while a part is read.
func (w *writer) pushSnapshot(b []byte, sw *watcher) ([]byte, int) {
	w.mu.Lock()
	p, failed := sw.part, sw.partErr
	if p != nil && !w.mayPush(b, len(p.Raw)) {
		w.mu.Unlock()
		w.postponeWatch(sw)
		return b, 0
	}
	sw.part = nil
	if p == nil && failed == nil && !sw.readingPart {
		sw.readingPart = true
		w.partReaders.Go(func() { w.readSnapshotPart(sw) })
	}
	w.mu.Unlock()
	switch {
	case failed != nil:
		return w.failWatch(b, sw, failed)
	case p == nil:
		return b, 0
	}

	sw.busy = true
	w.wakeForEvents() // for the next part, or the events since
	return w.appendSnapshotPart(b, sw, p), 1
}

// appendSnapshotPart appends a part of a snapshot, or its next piece if it is too long for the window.
func (w *writer) appendSnapshotPart(b []byte, sw *watcher, p *snapshot.Part) []byte {
	raw, start := p.Raw, len(b)
	if sw.partSent > 0 || w.wholeSize > 0 && len(raw) > w.wholeSize {
		raw, sw.partSent = p.Cut(sw.partSent, w.pieceSize-answerOverhead)
	}
	b = w.deferIfLong(w.format.appendEvent(b, sw.rid, raw), start)

	w.mu.Lock()
	defer w.mu.Unlock()
	if sw.partSent > 0 && !sw.closed {
		sw.part = p
		return b
	}
	if w.server.snapshots.Release(p); !p.More {
		sw.snapshot = nil
	}
	return b
}

// readSnapshotPart reads the next part of a watch's snapshot and signals the writer.
func (c *session) readSnapshotPart(sw *watcher) {
	p, err := sw.snapshot.Next()
	c.awaitLinkTest(sw.snapshot, p)

	c.mu.Lock()
	sw.part, sw.partErr, sw.readingPart = p, err, false
	if sw.closed {
		sw.releasePart(c.server)
	}
	c.mu.Unlock()
	c.wakeForEvents()
}

// awaitLinkTest returns when it is known whether a part, which may be nil, has to be cut.
func (c *session) awaitLinkTest(sn *snapshot.Snapshot, p *snapshot.Part) {
	if p == nil || sn.EventType() != wire.EventSnapshot || c.format != jsonFrames { // no other part can be cut
		return
	}
	if tested := c.beginLinkTest(len(p.Raw)); tested != nil {
		<-tested
	}
}

// appendEvent appends the frame of an event that is not encoded yet.
func (w *writer) appendEvent(b []byte, r rid, body any) []byte {
	raw, err := w.format.encode(body)
	if err != nil {
		w.fail(err)
		return b
	}
	return w.format.appendEvent(b, r, raw)
}

// failWatch closes a watch that cannot go on, and appends the problem that tells the
// client why.
func (w *writer) failWatch(b []byte, sw *watcher, err error) ([]byte, int) {
	payload, failed := w.encodeAnswer(wire.OpError, sw.rid, w.problemFor(err, wire.OpWatch))
	if failed != nil {
		w.fail(failed)
		return b, 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if sw.closed {
		return b, 0 // the client has closed it meanwhile
	}
	if problem.IsCompacted(err) {
		w.server.Metrics.Compacted.Inc()
	} else if errors.Is(err, backend.ErrTooStale) {
		w.server.Metrics.Stale.Inc()
	}
	w.removeWatch(sw)
	return w.deferIfLong(appendFrame(b, w.format.opcode, payload), len(b)), 1
}
