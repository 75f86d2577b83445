package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/watch"
)

const headerLastEventID = "Last-Event-Id"

// watchQuery holds the parameters of GET /v1/watch.
type watchQuery struct {
	watch.Filter
	after    uint64
	snapshot bool          // begin with a snapshot, because no revision was named
	restart  bool          // if the revision is compacted, begin with a snapshot instead of an error
	wait     time.Duration // of a long poll
}

func (r *request) watchQuery() (q watchQuery, err error) {
	q.NS = r.ns
	if q.Service, err = r.query.text(paramService, isService); err != nil {
		return q, err
	}
	if q.ID, err = r.query.text(paramID, isID); err != nil {
		return q, err
	}
	if q.Prefix, err = r.query.text(paramPrefix, isPrefix); err != nil {
		return q, err
	}
	if q.Tags, err = r.query.tags(); err != nil {
		return q, err
	}
	waitMS, err := r.query.integer(paramWait, 0, uint64(wire.MaxWait.Milliseconds()), uint64(wire.DefaultWait.Milliseconds()))
	if err != nil {
		return q, err
	}
	q.wait = time.Duration(waitMS) * time.Millisecond
	if q.restart, err = r.query.yes(paramRestart); err != nil {
		return q, err
	}
	return q, r.watchPosition(&q)
}

// watchPosition finds the revision after which a watch goes on. A browser names the last
// event that it received in the header Last-Event-ID when it reconnects, and polyfills
// in the parameter lastEventId. Either takes precedence over after.
func (r *request) watchPosition(q *watchQuery) (err error) {
	if q.after, err = r.query.integer(paramAfter, 0, wire.Unknown, 0); err != nil {
		return err
	}
	_, named := r.query.get(paramAfter)
	last := r.http.Header.Values(headerLastEventID)
	if inQuery, _ := r.query.get(paramLastEventID); len(last) == 0 && inQuery != "" {
		last = []string{inQuery}
	}
	if len(last) == 0 || len(last) == 1 && last[0] == "" {
		q.snapshot = !named
		return nil
	}
	q.after, err = strconv.ParseUint(last[0], 10, 64)
	if err != nil || len(last) > 1 || q.after > wire.Unknown {
		return invalid("Last-Event-ID", "Last-Event-ID: want it once, an integer from 0 to %d", uint64(wire.Unknown))
	}
	return nil
}

// httpWatch is a watch over HTTP: a stream of server-sent events, or one long poll.
type httpWatch struct {
	server *Server
	*watch.Subscription
	snapshot *snapshot     // nil if a revision was named
	part     *part         // the part of snapshot to be sent next
	events   []watch.Event // read, and not sent yet
	upTo     uint64        // the revision up to which events were read

	ns           string
	caller       caller
	admitted     context.Context // ends with the token of the caller
	stopTokenUse func()

	maxStaleMS uint64 // the staleness that the client allows; wire.Unknown if it set none
	keepalive  bool   // the client has sent wire.HeaderKeepalive
}

// getWatch answers GET /v1/watch with a stream, or with one page of events.
func (s *Server) getWatch(ctx context.Context, r *request) (answer, error) {
	q, err := r.watchQuery()
	if err != nil {
		return answer{}, err
	}
	streamed := preferred(r.http.Header["Accept"], wire.TypeEvents, wire.TypeJSON, wire.TypeCBOR) == wire.TypeEvents
	limit := maxPollEvents
	if streamed {
		limit = maxStreamEvents
		// A page cannot see why its EventSource was refused, and the browser does not try again.
		q.restart = q.restart || strings.HasPrefix(r.http.UserAgent(), "Mozilla/")
	}
	w, err := s.resumeWatch(r, &q, limit)
	if _, gone := asCompacted(err); gone && q.restart {
		q.after, q.snapshot = 0, true
		w, err = s.openWatch(r, &q, limit)
	}
	if err != nil {
		return answer{}, err
	}
	switch {
	case !streamed:
		return s.answerPoll(ctx, r, w, q.wait)
	case r.http.Method == http.MethodHead:
		w.close()
		return answer{status: http.StatusOK, media: wire.TypeEvents}, nil
	}
	w.keepalive = r.http.Header.Get(wire.HeaderKeepalive) == "true"
	return answer{status: http.StatusOK, stream: func(rw http.ResponseWriter) { s.streamWatch(rw, r, w) }}, nil
}

// resumeWatch waits until this node has reached the client's position, and opens the
// watch.
func (s *Server) resumeWatch(r *request, q *watchQuery, limit int) (*httpWatch, error) {
	if err := s.awaitPosition(r.http.Context(), q.after); err != nil {
		return nil, err
	}
	return s.openWatch(r, q, limit)
}

// openWatch opens a watch, or returns why it cannot. The caller closes it.
func (s *Server) openWatch(r *request, q *watchQuery, limit int) (w *httpWatch, err error) {
	if err := s.enterPool(s.streams, r.caller); err != nil {
		return nil, err
	}
	if err := s.watchQuota.enter(q.NS); err != nil {
		s.leavePool(s.streams, r.caller)
		return nil, err
	}
	w = &httpWatch{server: s, ns: q.NS, upTo: q.after, maxStaleMS: r.reading.maxStaleMS}
	w.caller = r.caller
	w.admitted, w.stopTokenUse = s.tokenContext(r.caller)
	defer func() {
		if err != nil {
			w.close()
		}
	}()
	if q.snapshot {
		if err := w.beginSnapshot(r, q.Filter, limit == maxPollEvents && wantsCBOR(r.http.Header["Accept"])); err != nil {
			return w, err
		}
	}
	if w.Subscription, err = s.node.Hub().Subscribe(q.Filter, w.upTo); err != nil {
		return w, fmt.Errorf("%w: %w", ErrOverloaded, err)
	}
	if !q.snapshot {
		err = w.readEvents(limit)
	}
	s.metrics.watches.Inc()
	return w, err
}

// beginSnapshot begins a snapshot and reads its first part. The headers of the answer
// name the snapshot's revision.
func (w *httpWatch) beginSnapshot(r *request, f watch.Filter, cbor bool) (err error) {
	if w.snapshot, err = w.server.beginSnapshot(r.caller.tenant(), f, cbor); err != nil {
		return err
	}
	w.upTo = w.snapshot.revision
	r.reading.revision, r.reading.viewed = w.upTo, true
	return w.nextPart()
}

// nextPart releases the current part of the snapshot and reads the next one.
func (w *httpWatch) nextPart() (err error) {
	w.server.snapshots.release(w.part)
	w.part = nil
	if err := context.Cause(w.admitted); err != nil {
		return err
	}
	w.part, err = w.snapshot.next()
	return err
}

// readEvents reads the next events, if there are any.
func (w *httpWatch) readEvents(limit int) (err error) {
	if err := context.Cause(w.admitted); err != nil {
		return err
	}
	w.events, w.upTo, err = w.Next(limit)
	return err
}

func (w *httpWatch) close() {
	w.server.snapshots.release(w.part)
	w.part = nil
	if w.Subscription != nil {
		w.Subscription.Close()
		w.server.metrics.watches.Dec()
	}
	w.stopTokenUse()
	w.server.watchQuota.leave(w.ns)
	w.server.leavePool(w.server.streams, w.caller)
}

// compactedProblem returns the problem for a position whose later events are no longer
// kept.
func compactedProblem(err *watch.CompactedError) *wire.Problem {
	text := "events after revision %d are no longer all kept: start again without a revision"
	if err.Oldest > 0 && err.After >= err.Oldest {
		text = "revision %d is higher than any of this cluster, so another cluster gave it: start again without a revision"
	}
	p := wire.NewProblem(wire.CodeCompacted, fmt.Sprintf(text, err.After))
	p.OldestRevision = err.Oldest
	return p
}

// asCompacted returns the CompactedError that err wraps, if there is one.
func asCompacted(err error) (*watch.CompactedError, bool) {
	var c *watch.CompactedError
	return c, errors.As(err, &c)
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
func (s *Server) answerPoll(ctx context.Context, r *request, w *httpWatch, wait time.Duration) (answer, error) {
	if w.snapshot != nil && w.part.more && r.http.Method != http.MethodHead {
		return answer{status: http.StatusOK, stream: func(rw http.ResponseWriter) { s.pollSnapshot(rw, r, w) }}, nil
	}
	defer w.close()
	if w.snapshot != nil {
		return answer{status: http.StatusOK, body: eventPage{[]any{w.part.encoded(w.snapshot.asCBOR)}, w.upTo}}, nil
	}
	if r.http.Method == http.MethodHead {
		wait = 0
	}
	if err := w.awaitEvents(ctx, r, wait); err != nil {
		return answer{}, err
	}
	s.metrics.events.Add(float64(len(w.events)))
	page := eventPage{showEvents(w.events, wantsCBOR(r.http.Header["Accept"])), w.upTo}
	return answer{status: http.StatusOK, body: page}, nil
}

// awaitEvents reads events until there is one, or wait is over.
func (w *httpWatch) awaitEvents(ctx context.Context, r *request, wait time.Duration) error {
	if len(w.events) > 0 || wait == 0 {
		return nil
	}
	r.extendDeadlines(wait)
	timer, end := time.NewTimer(min(wait, wire.BookmarkEvery)), time.Now().Add(wait)
	defer timer.Stop()
	for over := false; len(w.events) == 0 && !over; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.admitted.Done():
			return context.Cause(w.admitted)
		case <-w.server.streams.done:
			over = true
		case now := <-timer.C:
			over = !now.Before(end)
			timer.Reset(min(end.Sub(now), wire.BookmarkEvery))
		case <-w.Wait():
		}
		if err := w.server.judgeStaleness(r); err != nil {
			return err
		}
		if err := w.readEvents(maxPollEvents); err != nil {
			return err
		}
		if len(w.events) == 0 {
			if err := w.server.judgePoll(r, over); err != nil {
				return err
			}
		}
	}
	return nil
}

func showEvents(events []watch.Event, asCBOR bool) []any {
	shown := make([]any, len(events))
	for i := range events {
		if asCBOR {
			shown[i] = showWatched(&events[i])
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
	media: typeJSON, begin: `{"events":[`, between: ",",
	end: func(next uint64) []byte { return fmt.Appendf(nil, "],\"next\":%d}\n", next) },
}

// cborPageFormat writes a map with two members: events, a list of indefinite length
// (RFC 8949, section 3.2.2), and next.
var cborPageFormat = pageFormat{
	media: typeCBOR, begin: "\xa2\x66events\x9f",
	end: func(next uint64) []byte {
		number, err := codec.MarshalCBOR(next)
		if err != nil {
			panic("encode an integer: " + err.Error())
		}
		return append([]byte("\xff\x64next"), number...)
	},
}

// pollSnapshot answers a long poll with all parts of a snapshot, of which only one is
// in memory at a time. If a part fails, the connection is aborted, so that the client
// cannot mistake the answer for a complete one.
func (s *Server) pollSnapshot(rw http.ResponseWriter, r *request, w *httpWatch) {
	defer w.close()
	f := jsonPageFormat
	if w.snapshot.asCBOR {
		f = cborPageFormat
	}
	r.header["Content-Type"] = f.media
	out := newFlushWriter(rw, r.http)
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
		if err := out.write(w.part.raw); err != nil {
			return err
		}
		if !w.part.more {
			break
		}
		if err := w.nextPart(); err != nil {
			return err
		}
		before = f.between
	}
	return out.write(f.end(w.upTo))
}
