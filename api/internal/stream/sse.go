package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry/watch"
)

// maxStreamEvents is how many events a stream reads at once.
const maxStreamEvents = 64

// sseOverhead is enough for the id and the name of an event, in bytes.
const sseOverhead = 64

// noBuffering is a header value that asks proxies not to buffer the stream.
var noBuffering = []string{"no"}

var keepaliveComment = appendComment(nil, wire.KeepaliveComment)

// streamWatch sends a watch as server-sent events. If package http can hand over the
// connection, a goroutine of its own does so, and the memory of the request is freed.
func (s *Server) streamWatch(rw http.ResponseWriter, r *exchange.Request, w *httpWatch) {
	h := r.Header
	h["Content-Type"], h["X-Accel-Buffering"] = []string{wire.TypeEvents}, noBuffering
	control := http.NewResponseController(rw)
	conn, _, err := control.Hijack()
	if err != nil {
		rw.WriteHeader(http.StatusOK)
		_ = control.Flush() // if this fails, so does the first write
		defer w.close()
		defer hurryOnClose(control, s.Watches.Done)()
		w.sendAll(newFlushWriter(rw, r.HTTP))
		return
	}
	head, log := streamHead(r), r.Logger()
	s.Watches.TrackConn(conn)
	_ = conn.SetDeadline(time.Time{}) // each write sets its own deadline
	go func() {
		defer w.close()
		gone := notifyDisconnect(conn)
		defer func() { <-gone }()
		defer s.Watches.CloseConn(conn)
		defer problem.LogPanic(log, "stream")
		if out := (connWriter{conn, s.Watches.Done, gone}); out.write(head) == nil {
			w.sendAll(out)
		}
	}()
}

// streamHead returns the status line and headers of a stream. The body ends when the
// connection closes.
func streamHead(r *exchange.Request) []byte {
	h := r.Header
	h["Connection"] = []string{"close"}
	h["Date"] = []string{time.Now().UTC().Format(http.TimeFormat)}
	version := "HTTP/1.1"
	if !r.HTTP.ProtoAtLeast(1, 1) {
		version = "HTTP/1.0"
	}
	b := bytes.NewBufferString(version + " 200 OK\r\n")
	_ = h.Write(b) // cannot fail
	return append(b.Bytes(), "\r\n"...)
}

// sendAll sends the snapshot and the events of a watch until the client disconnects,
// the node cuts the stream off, or the server closes.
func (w *httpWatch) sendAll(out streamWriter) {
	err := w.sendSnapshot(out)
	if err == nil {
		err = w.sendEvents(out)
	}
	if err == nil && w.keepalive {
		err = out.write(keepaliveComment) // tells the client that it can expect them
	}
	if err == nil {
		err = w.followEvents(out)
	}
	w.reportCutOff(out, err)
}

// sendSnapshot sends the leases that are alive, part by part. Only the last part has an
// event id, so a client that missed it begins with a new snapshot when it reconnects.
func (w *httpWatch) sendSnapshot(out streamWriter) error {
	if w.snapshot == nil {
		return nil
	}
	for {
		var head []byte
		if !w.part.More {
			head = appendID(head, w.part.Revision)
		}
		if err := sendSharedEvent(out, head, w.snapshot.EventType(), w.part.Raw); err != nil {
			return err
		}
		if !w.part.More {
			w.server.Snapshots.Release(w.part)
			w.part, w.snapshot = nil, nil
			return nil
		}
		if notify.Closed(w.server.Watches.Done) || notify.Closed(out.gone()) {
			return errClosing
		}
		if err := w.nextPart(); err != nil {
			return err
		}
	}
}

// errClosing is returned when the server closes, or the client has disconnected.
var errClosing = errors.New("the stream is closing")

// sendEvents sends the events that have been read.
func (w *httpWatch) sendEvents(out streamWriter) error {
	if len(w.events) == 0 {
		return nil
	}
	size := 0
	for _, e := range w.events {
		size += len(e.Raw) + sseOverhead
	}
	b := make([]byte, 0, size)
	for _, e := range w.events {
		b = appendSSE(appendID(b, e.Revision), e.Type, e.Raw)
	}
	w.server.Metrics.Events.Add(float64(len(w.events)))
	w.events = nil
	defer w.hold.Release()
	return out.write(b)
}

// staleStreamSpread is the time over which a node without a leader ends its streams at
// random, so that the clients do not all reconnect to another node at once.
const staleStreamSpread = 5 * time.Second

// followEvents sends events as they happen, and a bookmark after each
// wire.BookmarkEvery without one. If this node's data is too old for a bookmark, the
// stream ends.
func (w *httpWatch) followEvents(out streamWriter) error {
	idle := time.NewTimer(wire.BookmarkEvery)
	defer idle.Stop()
	var keepalive <-chan time.Time
	postponeKeepalive := func() {}
	if w.keepalive {
		timer := time.NewTimer(wire.KeepaliveEvery)
		defer timer.Stop()
		keepalive, postponeKeepalive = timer.C, func() { timer.Reset(wire.KeepaliveEvery) }
	}
	for leaving := false; ; {
		quiet := false
		select {
		case <-w.server.Watches.Done:
			return errClosing
		case <-out.gone():
			return errClosing
		case <-w.admitted.Done():
			return context.Cause(w.admitted)
		case <-keepalive:
			if err := w.sendKeepalive(out); err != nil {
				return err
			}
			postponeKeepalive()
			continue
		case <-idle.C:
			quiet = true
		case <-w.Wait():
		}
		if err := w.readEvents(maxStreamEvents); err != nil {
			return err
		}
		if w.postponed && w.keepalive {
			if err := out.write(keepaliveComment); err != nil {
				return err
			}
			postponeKeepalive()
			continue
		}
		if len(w.events) == 0 {
			if !quiet {
				continue
			}
			if err := w.server.CheckQuiet(w.maxStaleMS); err != nil {
				if leaving {
					return err
				}
				leaving = true
				idle.Reset(rand.N(staleStreamSpread))
				continue
			}
		}
		leaving = false
		if err := w.sendEventsOrBookmark(out); err != nil {
			return err
		}
		idle.Reset(wire.BookmarkEvery)
		if !w.bookmarks {
			postponeKeepalive()
		}
	}
}

// sendKeepalive sends the comment, or a bookmark if the client asked for those. A stream that
// lags gets no bookmark, because its data is older than the node's.
func (w *httpWatch) sendKeepalive(out streamWriter) error {
	if !w.bookmarks {
		return out.write(keepaliveComment)
	}
	staleness := w.server.StalenessMS()
	select {
	case <-w.Wait(): // readEvents sets it again if it leaves events behind
	default:
	}
	if err := w.readEvents(maxStreamEvents); err != nil {
		return err
	}
	lags := len(w.Wait()) > 0
	if err := w.sendEvents(out); err != nil {
		return err
	}
	if lags {
		return out.write(keepaliveComment)
	}
	return w.sendBookmark(out, staleness)
}

// sendEventsOrBookmark sends the events that have been read, or a bookmark if there are none.
func (w *httpWatch) sendEventsOrBookmark(out streamWriter) error {
	if len(w.events) > 0 {
		return w.sendEvents(out)
	}
	return w.sendBookmark(out, w.server.StalenessMS())
}

func (w *httpWatch) sendBookmark(out streamWriter, stalenessMS uint64) error {
	data := fmt.Appendf(nil, `{"revision":%d,"type":%q,"staleness_ms":%d}`, w.upTo, wire.EventBookmark, stalenessMS)
	return out.write(appendSSE(appendID(nil, w.upTo), wire.EventBookmark, data))
}

// reportCutOff counts a stream that the node cut off, and sends the reason as a
// comment. When the client reconnects, it gets the reason as a problem.
func (w *httpWatch) reportCutOff(out streamWriter, err error) {
	m := w.server.Metrics
	if c, ok := errors.AsType[*watch.CompactedError](err); ok {
		m.Compacted.Inc()
		_ = out.write(appendComment(nil, fmt.Sprintf("compacted: the oldest revision is %d", c.Oldest)))
		return
	}
	switch {
	case w.admitted.Err() != nil && errors.Is(err, context.Cause(w.admitted)):
		_ = out.write(appendComment(nil, err.Error()))
	case errors.Is(err, backend.ErrTooStale):
		m.Stale.Inc()
		_ = out.write(appendComment(nil, string(wire.CodeTooStale)+": "+err.Error()))
	case errors.Is(err, os.ErrDeadlineExceeded):
		m.Slow.Inc()
	}
}

// appendID appends the id line of a server-sent event (HTML standard, section 9.2). A
// client that reconnects sends the last id that it got.
func appendID(b []byte, id uint64) []byte {
	return append(strconv.AppendUint(append(b, "id: "...), id, 10), '\n')
}

// appendSSE appends the name and data of a server-sent event; data must be one line.
func appendSSE(b []byte, name string, data []byte) []byte {
	b = append(append(b, "event: "...), name...)
	b = append(append(b, "\ndata: "...), data...)
	return append(b, "\n\n"...)
}

// sendSharedEvent sends an event whose data is shared with other clients. It does not
// copy long data.
func sendSharedEvent(out streamWriter, head []byte, name string, data []byte) error {
	if len(data) < conns.WritePieceSize {
		return out.write(appendSSE(head, name, data))
	}
	head = append(append(append(head, "event: "...), name...), "\ndata: "...)
	for _, piece := range [][]byte{head, data, []byte("\n\n")} {
		if err := out.write(piece); err != nil {
			return err
		}
	}
	return nil
}

// appendComment appends a comment line, which clients ignore.
func appendComment(b []byte, text string) []byte {
	return append(append(append(b, ": "...), text...), "\n\n"...)
}
