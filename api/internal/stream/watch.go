// Package stream serves watches over HTTP, as server-sent events or long polls.
package stream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/feed"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/snapshot"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/watch"
)

// Server serves /v1/watch.
type Server struct {
	*ops.Service
	Snapshots *snapshot.Reader
	Feeds     *feed.Opener
}

const headerLastEventID = "Last-Event-Id"

// watchQuery holds the parameters of /v1/watch.
type watchQuery struct {
	watch.Filter
	after    uint64
	snapshot bool          // begin with a snapshot, because no revision was named
	restart  bool          // if the revision is compacted, begin with a snapshot instead of an error
	wait     time.Duration // of a long poll
}

func parseWatch(r *exchange.Request) (q watchQuery, err error) {
	in := &r.Query
	q.Filter = in.WatchFilter(strings.Clone(r.NS)) // which the watch keeps, unlike the request line
	q.wait, q.restart = in.Wait(wire.DefaultWait), in.Yes(params.Restart)
	q.after = in.Integer(params.After, 0, wire.Unknown, 0)
	if err := in.Err(); err != nil {
		return q, err
	}
	err = watchPosition(r, &q)
	*in = params.Query{} // the request may wait for long, and its lists are large
	return q, err
}

// watchPosition finds the revision after which a watch goes on. A browser names the last
// event that it received in the header Last-Event-ID when it reconnects, and polyfills
// in the parameter lastEventId. Either takes precedence over after.
func watchPosition(r *exchange.Request, q *watchQuery) (err error) {
	last := r.HTTP.Header.Values(headerLastEventID)
	if inQuery, _ := r.Query.Get(params.LastEventID); len(last) == 0 && inQuery != "" {
		last = []string{inQuery}
	}
	if len(last) == 0 || len(last) == 1 && last[0] == "" {
		q.snapshot = !r.Query.Values.Has(params.After)
		return nil
	}
	q.after, err = strconv.ParseUint(last[0], 10, 64)
	if err != nil || len(last) > 1 || q.after > wire.Unknown {
		return problem.Invalid("Last-Event-ID", "Last-Event-ID: want a single integer from 0 to %d", uint64(wire.Unknown))
	}
	return nil
}

// httpWatch is a watch over HTTP: a stream of server-sent events, or one long poll.
type httpWatch struct {
	server *Server
	feed.Feed
	snapshot *snapshot.Snapshot // nil without one, and once a stream has sent it
	part     *snapshot.Part     // the part of snapshot to be sent next
	events   []feed.Event       // read, and not sent yet
	upTo     uint64             // the revision up to which events were read
	hold     *budget.Hold       // of events; that of the request in a long poll
	polled   bool

	postponed bool // the last readEvents of a stream read nothing, because the budget was full

	ns           string
	caller       access.Caller
	admitted     context.Context // ends with the token of the caller
	stopTokenUse func()

	maxStaleMS uint64 // the staleness that the client allows; wire.Unknown if it set none
	keepalive  bool   // the client has sent wire.HeaderKeepalive
	bookmarks  bool   // its value is wire.KeepaliveBookmarks
}

// Watch answers GET and POST /v1/watch with a stream, or with one page of events.
func (s *Server) Watch(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	q, err := parseWatch(r)
	if err != nil {
		return exchange.Response{}, err
	}
	if err := s.Access.AuthorizeWatch(r.Caller, &q.Filter); err != nil {
		return exchange.Response{}, err
	}
	streamed := codec.Preferred(r.HTTP.Header["Accept"], wire.TypeEvents, wire.TypeJSON, wire.TypeCBOR) == wire.TypeEvents
	limit := maxPollEvents
	if streamed {
		limit = maxStreamEvents
		// A page cannot see why its EventSource was refused, and the browser does not try again.
		q.restart = q.restart || strings.HasPrefix(r.HTTP.UserAgent(), "Mozilla/")
	}
	w, err := s.resumeWatch(r, &q, limit)
	if problem.IsCompacted(err) && q.restart {
		q.after, q.snapshot = 0, true
		w, err = s.openWatch(r, &q, limit)
	}
	if err != nil {
		return exchange.Response{}, err
	}
	switch {
	case !streamed:
		return s.answerPoll(ctx, r, w, q.wait)
	case r.HTTP.Method == http.MethodHead:
		w.close()
		return exchange.Response{Status: http.StatusOK, Media: wire.TypeEvents}, nil
	}
	keepalive := r.HTTP.Header.Get(wire.HeaderKeepalive)
	w.bookmarks = keepalive == wire.KeepaliveBookmarks
	w.keepalive = w.bookmarks || keepalive == "true"
	return exchange.Response{Status: http.StatusOK, Stream: func(rw http.ResponseWriter) { s.streamWatch(rw, r, w) }}, nil
}

// resumeWatch waits until this node has reached the client's position, and opens the
// watch.
func (s *Server) resumeWatch(r *exchange.Request, q *watchQuery, limit int) (*httpWatch, error) {
	if err := s.AwaitPosition(r.HTTP.Context(), q.after); err != nil {
		return nil, err
	}
	return s.openWatch(r, q, limit)
}

// openWatch opens a watch, or returns why it cannot. The caller closes it.
func (s *Server) openWatch(r *exchange.Request, q *watchQuery, limit int) (w *httpWatch, err error) {
	if err := s.EnterPool(s.Watches, r.Caller); err != nil {
		return nil, err
	}
	if err := s.WatchQuota.Enter(q.NS); err != nil {
		s.LeavePool(s.Watches, r.Caller)
		return nil, err
	}
	w = &httpWatch{server: s, ns: q.NS, caller: r.Caller, upTo: q.after, maxStaleMS: r.Reading.MaxStaleMS}
	w.admitted, w.stopTokenUse = s.Access.TokenContext(r.Caller, strings.Clone(q.Service))
	defer func() {
		if err != nil {
			w.close()
		}
	}()
	polled := limit == maxPollEvents
	if w.polled = polled; polled {
		w.hold = r.ListHold()
	} else {
		w.hold = new(s.Budgets.Replies.For(r.Payer()))
	}
	asked := feed.Request{Filter: q.Filter, CBOR: polled && r.WantsCBOR(), Tenant: r.Caller.Tenant(), Polled: polled && !q.snapshot}
	asked.Paced = asked.Polled && q.wait >= time.Second // long enough to see the next sample
	if q.snapshot && q.View != watch.ViewCount {
		if err := w.beginSnapshot(r, q.Filter, asked.CBOR); err != nil {
			return w, err
		}
	}
	asked.After = w.upTo
	if w.Feed, _, err = s.Feeds.Open(asked); err != nil {
		return w, err
	}
	if w.snapshot == nil {
		err = w.readEvents(limit)
	}
	if err == nil && asked.Polled && q.View != watch.ViewCount {
		err = w.catchUp(r.HTTP.Context())
	}
	s.Metrics.Watches.Inc()
	return w, err
}

// beginSnapshot begins a snapshot and reads its first part. The headers of the answer
// name the snapshot's revision.
func (w *httpWatch) beginSnapshot(r *exchange.Request, f watch.Filter, asCBOR bool) (err error) {
	if w.snapshot, err = w.server.Snapshots.Begin(r.Payer(), f, asCBOR); err != nil {
		return err
	}
	w.upTo = w.snapshot.Revision
	r.SetRevision(w.upTo)
	if w.part, err = w.snapshot.Next(); err != nil {
		return err
	}
	return context.Cause(w.admitted)
}

// nextPart releases the current part of the snapshot and reads the next one.
func (w *httpWatch) nextPart() (err error) {
	w.server.Snapshots.Release(w.part)
	w.part = nil
	if err := context.Cause(w.admitted); err != nil {
		return err
	}
	w.part, err = w.snapshot.Next()
	return err
}

// readEvents reads the next events, if there are any.
func (w *httpWatch) readEvents(limit int) (err error) {
	if err := context.Cause(w.admitted); err != nil {
		return err
	}
	w.postponed = false
	reserved, within := streamReserve, watch.Limit{Events: limit, Bytes: streamReserve / 2}
	if w.polled {
		reserved, within.Bytes = budget.Page, maxPollBytes
	}
	if !w.hold.TryReserve(reserved) {
		if w.events, w.upTo, err = w.Next(feed.SmallLimit(limit)); !errors.Is(err, watch.ErrTooLarge) {
			return err
		}
		if w.polled {
			if err := w.hold.Reserve(w.admitted, reserved); err != nil {
				return err
			}
		} else if w.postponed = !w.reserveForStream(); w.postponed {
			return nil // the stream tries again, since its feed is still ready
		}
	}
	w.events, w.upTo, err = w.Next(within)
	if !w.polled || len(w.events) == 0 { // else the reservation stays until the response is encoded
		w.hold.Force(feed.Size(w.events))
	}
	return err
}

// reserveForStream waits for the budget, but so briefly that the next keepalive is not late.
func (w *httpWatch) reserveForStream() bool {
	ctx, cancel := context.WithTimeout(w.admitted, wire.KeepaliveEvery/3)
	defer cancel()
	if w.hold.Reserve(ctx, streamReserve) == nil {
		return true
	}
	<-ctx.Done() // a refusal may come at once, and the stream must not spin
	return false
}

const (
	// streamReserve is reserved while a stream reads events: a batch, and one of the largest events.
	streamReserve = 512 << 10
	// maxPollBytes ends the page of a long poll early.
	maxPollBytes = budget.Page * 3 / 4
)

// catchUp adds events until the page of a long poll is full, or reaches the revision that the
// replica has now. One read of the event log covers only a few revisions, and beside a busy
// namespace most of them do not match.
func (w *httpWatch) catchUp(ctx context.Context) error {
	now, _ := w.server.Revisions()
	for size := feed.Size(w.events); w.upTo < now && len(w.events) < maxPollEvents && w.Ready(); {
		runtime.Gosched() // renewals go first
		if err := cmp.Or(ctx.Err(), context.Cause(w.admitted)); err != nil {
			return err
		}
		limit := feed.SmallLimit(maxPollEvents - len(w.events))
		if len(w.events) == 0 {
			if err := w.readEvents(limit.Events); err != nil {
				return err
			}
			size = feed.Size(w.events)
			continue
		}
		if !w.hold.IsEmpty() {
			limit.Bytes = maxPollBytes
		}
		limit.Bytes -= size
		more, upTo, err := w.Next(limit)
		if errors.Is(err, watch.ErrTooLarge) {
			break
		} else if err != nil {
			return err
		}
		w.events, w.upTo, size = append(w.events, more...), upTo, size+feed.Size(more)
	}
	return nil
}

func (w *httpWatch) close() {
	w.server.Snapshots.Release(w.part)
	w.part = nil
	if !w.polled {
		w.hold.Release()
	}
	if w.Feed != nil {
		w.Feed.Close()
		w.server.Metrics.Watches.Dec()
	}
	w.stopTokenUse()
	w.server.WatchQuota.Leave(w.ns)
	w.server.LeavePool(w.server.Watches, w.caller)
}

// maxPollEvents is how many events the answer to a long poll may hold.
const maxPollEvents = wire.MaxLimit

// eventPage is a wire.EventPage whose events are already encoded, or one part of a
// snapshot.
type eventPage struct {
	Events []any  `json:"events"`
	Next   uint64 `json:"next"`
}

// answerPoll waits for the next events of a watch, or until wait is over, and answers
// with them. It closes the watch. A snapshot of several parts is sent one part at a
// time.
func (s *Server) answerPoll(ctx context.Context, r *exchange.Request, w *httpWatch, wait time.Duration) (exchange.Response, error) {
	if w.snapshot != nil && w.part.More && r.HTTP.Method != http.MethodHead {
		return exchange.Response{Status: http.StatusOK, Stream: func(rw http.ResponseWriter) { s.pollSnapshot(rw, r, w) }}, nil
	}
	defer w.close()
	if w.snapshot != nil {
		w.part.HandOver(w.hold)
		return exchange.OK(eventPage{[]any{w.part.Encoded(w.snapshot.AsCBOR)}, w.upTo}), nil
	}
	if r.HTTP.Method == http.MethodHead {
		wait = 0
	}
	if err := w.awaitEvents(ctx, r, wait); err != nil {
		return exchange.Response{}, err
	}
	s.Metrics.Events.Add(float64(len(w.events)))
	page := eventPage{showEvents(w.events, r.WantsCBOR()), w.upTo}
	return exchange.OK(page), nil
}

// awaitEvents reads events until there is one, or wait is over.
func (w *httpWatch) awaitEvents(ctx context.Context, r *exchange.Request, wait time.Duration) error {
	if len(w.events) > 0 || wait == 0 {
		return nil
	}
	r.ExtendDeadlines(wait)
	timer, end := time.NewTimer(min(wait, wire.BookmarkEvery)), time.Now().Add(wait)
	defer timer.Stop()
	for over := false; len(w.events) == 0 && !over; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.admitted.Done():
			return context.Cause(w.admitted)
		case <-w.server.Watches.Done:
			over = true
		case now := <-timer.C:
			over = !now.Before(end)
			timer.Reset(min(end.Sub(now), wire.BookmarkEvery))
		case <-w.Wait():
		}
		if err := r.CheckStaleness(); err != nil {
			return err
		}
		if err := w.readEvents(maxPollEvents); err != nil {
			return err
		}
		if len(w.events) == 0 {
			if err := r.CheckPoll(over); err != nil {
				return err
			}
		}
	}
	return nil
}

func showEvents(events []feed.Event, asCBOR bool) []any {
	shown := make([]any, len(events))
	for i := range events {
		if asCBOR {
			shown[i] = cbor.RawMessage(events[i].Raw)
		} else {
			shown[i] = json.RawMessage(events[i].Raw)
		}
	}
	return shown
}

// pageFormat has the text around the parts of an eventPage, for an answer that is too
// large to be encoded at once.
type pageFormat struct {
	media          []string
	begin, between string
	end            func(next uint64) []byte
}

var jsonPageFormat = pageFormat{
	media: exchange.TypeJSON, begin: `{"events":[`, between: ",",
	end: func(next uint64) []byte { return fmt.Appendf(nil, "],\"next\":%d}\n", next) },
}

// cborPageFormat writes a map with two members: events, a list of indefinite length
// (RFC 8949, section 3.2.2), and next.
var cborPageFormat = pageFormat{
	media: exchange.TypeCBOR, begin: "\xa2\x66events\x9f",
	end: func(next uint64) []byte { return codec.AppendCBORHead([]byte("\xff\x64next"), codec.CBORUint, next) },
}

// pollSnapshot answers a long poll with all parts of a snapshot, of which only one is
// in memory at a time. If a part fails, the connection is aborted, so that the client
// cannot mistake the answer for a complete one.
func (s *Server) pollSnapshot(rw http.ResponseWriter, r *exchange.Request, w *httpWatch) {
	defer w.close()
	f := jsonPageFormat
	if w.snapshot.AsCBOR {
		f = cborPageFormat
	}
	r.Header["Content-Type"] = f.media
	out := newFlushWriter(rw, r.HTTP)
	if f.writeParts(out, w) != nil {
		panic(http.ErrAbortHandler)
	}
}

// writeParts writes the parts of a snapshot as one eventPage.
func (f *pageFormat) writeParts(out streamWriter, w *httpWatch) error {
	before := f.begin
	for {
		if err := out.write([]byte(before)); err != nil {
			return err
		}
		if err := out.write(w.part.Raw); err != nil {
			return err
		}
		if !w.part.More {
			break
		}
		if err := w.nextPart(); err != nil {
			return err
		}
		before = f.between
	}
	return out.write(f.end(w.upTo))
}
