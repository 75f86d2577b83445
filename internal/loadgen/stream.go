package loadgen

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sse"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// connectAtOnce is how many connections are opened at the same time. More could
// overflow a node's backlog.
const connectAtOnce = 128

// holder keeps a long-lived connection open until the run ends. It calls ready whenever
// the connection works, and failed after each failure.
type holder func(ready func(), failed func(error))

// startAll starts n holders in a group and returns when all of them are ready. At most
// connectAtOnce are not ready at a time. It fails if one is refused for good, if none has
// become ready within the timeout, or if ctx ends.
func startAll(ctx context.Context, g *group, n int, timeout time.Duration, newHolder func(i int) holder) error {
	ctx, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)
	var last atomic.Pointer[error] // the last failure
	last.Store(new(error))
	failed := func(err error) {
		last.Store(&err)
		if isFinal(err) {
			refuse(err)
		}
	}
	slots := make(chan struct{}, connectAtOnce) // holds one value for each holder that is not ready yet
	for i := range n + connectAtOnce {          // the last rounds only wait for slots, so that all holders are ready at the end
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(timeout):
			return errors.Join(fmt.Errorf("no connection became ready for %v", timeout), *last.Load())
		}
		if i < n {
			g.Go(func() { newHolder(i)(sync.OnceFunc(func() { <-slots }), failed) })
		}
	}
	return nil
}

// keepOpen calls hold until the run ends. After each failure it calls failed, switches to
// another node, and backs off.
func (c *conn) keepOpen(hold func() error, failed func(error)) {
	defer c.close()
	c.gracePeriod = 0
	for err := hold(); c.ctx.Err() == nil; err = hold() {
		failed(err)
		c.switchHost()
		c.backOff()
	}
}

// streamSilence is how long a stream may be silent. In that time a node sends three
// bookmarks.
const streamSilence = 3 * wire.BookmarkEvery

// openStream requests a watch as server-sent events, and returns the body of the response.
func (c *conn) openStream(query, lastID string) (*bufio.Reader, error) {
	c.header = appendField(c.header[:0], "Accept: ", wire.TypeEvents)
	if lastID != "" {
		c.header = appendField(c.header, "Last-Event-ID: ", lastID)
	}
	if err := c.send("GET", c.pathOf(wire.PathWatch, "?", query), "", nil); err != nil {
		return nil, err
	}
	h, err := c.expectHead(http.StatusOK)
	if err == nil && h.Chunked {
		return bufio.NewReaderSize(httputil.NewChunkedReader(c.in.In), c.buffer), nil
	}
	return c.in.In, err
}

// readStream watches a service until the stream breaks. It resumes after the revision
// lastID, unless that is empty. A refusal is returned as a *wire.Problem.
func (c *conn) readStream(service, lastID string, opened func(), handle func(sse.Event) error) error {
	body, err := c.openStream("service="+service, lastID)
	if err != nil {
		return err
	}
	opened()
	for events := sse.NewReader(body, driver.MaxBody); err == nil; {
		c.allowSilence(streamSilence)
		var e sse.Event
		if e, err = events.Next(); err == nil {
			err = handle(e)
		}
	}
	return err
}

// watcher is one watch. When its connection breaks, it continues over another. It
// belongs to one goroutine.
type watcher struct {
	*conn
	service     string
	onEvent     func(revision uint64, data []byte, at time.Time) // called once for every change of a lease
	last        uint64                                           // revision of the last event; valid if hasRevision is set
	hasRevision bool
	counts      *watchCounts
}

// watchCounts are the counters of all watchers together.
type watchCounts struct {
	ready      atomic.Int64 // watchers that receive events
	disordered atomic.Int64 // events whose revision was not higher than the previous one
	broken     atomic.Int64 // streams that ended during the run, or could not be opened
	restarted  atomic.Int64 // watches that lost events and had to start again
}

func newWatcher(ctx context.Context, t *Target, number int, service string, counts *watchCounts, onEvent func(uint64, []byte, time.Time)) *watcher {
	w := &watcher{conn: newConn(ctx, t, number), service: service, counts: counts, onEvent: onEvent}
	w.buffer = 1 << 10 // an event of a lease that this driver makes has about 600 bytes
	return w
}

// watch is the holder of a watcher. The watcher is ready when it knows a revision. A new
// stream resumes after the last event, or starts over if the nodes no longer keep the
// events that follow.
func (w *watcher) watch(ready func(), failed func(error)) {
	reportReady := sync.OnceFunc(func() {
		w.counts.ready.Add(1)
		ready()
	})
	noteProgress := func() {
		if w.hasRevision {
			reportReady()
		}
	}
	w.keepOpen(func() error {
		lastID := ""
		if w.hasRevision {
			lastID = strconv.FormatUint(w.last, 10)
		}
		return w.readStream(w.service, lastID, noteProgress, func(e sse.Event) error {
			defer noteProgress()
			return w.handleEvent(e)
		})
	}, func(err error) {
		failed(err)
		w.counts.broken.Add(1)
		if problemOf(err).Code == wire.CodeCompacted {
			w.counts.restarted.Add(1)
			w.last, w.hasRevision = 0, false
		}
	})
}

func (w *watcher) handleEvent(e sse.Event) error {
	if e.Name == "error" {
		return &wire.Problem{Code: wire.CodeCompacted} // a node sends an error event only if the events were compacted
	}
	w.delay = 0
	revision, err := strconv.ParseUint(e.ID, 10, 64)
	switch {
	case err != nil: // only the last part of a snapshot has a revision
		return nil
	case e.Name == wire.EventSnapshot || e.Name == wire.EventBookmark:
	case w.hasRevision && revision <= w.last:
		w.counts.disordered.Add(1)
	default:
		w.onEvent(revision, e.Data, time.Now())
	}
	w.last, w.hasRevision = max(w.last, revision), true
	return nil
}
