package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// maxStreamEvents is how many events a stream reads at once.
const maxStreamEvents = 64

// noBuffering is a header value that asks proxies not to buffer the stream.
var noBuffering = []string{"no"}

var keepaliveComment = appendComment(nil, wire.KeepaliveComment)

// streamWatch sends a watch as server-sent events. If package http can hand over the
// connection, a goroutine of its own does so, and the memory of the request is freed.
func (s *Server) streamWatch(rw http.ResponseWriter, r *request, w *httpWatch) {
	h := r.header
	h["Content-Type"], h["X-Accel-Buffering"] = []string{wire.TypeEvents}, noBuffering
	control := http.NewResponseController(rw)
	conn, _, err := control.Hijack()
	if err != nil {
		rw.WriteHeader(http.StatusOK)
		_ = control.Flush() // if this fails, so does the first write
		defer w.close()
		defer hurryOnClose(control, s.streams.done)()
		w.sendAll(newFlushWriter(rw, r.http))
		return
	}
	head := streamHead(r)
	s.streams.trackConn(conn)
	_ = conn.SetDeadline(time.Time{}) // each write sets its own deadline
	go func() {
		defer w.close()
		gone := notifyDisconnect(conn)
		defer func() { <-gone }()
		defer s.streams.closeConn(conn)
		defer s.logPanic("stream")
		if out := (connWriter{conn, s.streams.done, gone}); out.write(head) == nil {
			w.sendAll(out)
		}
	}()
}

// logPanic recovers from a panic and logs it, as package http does for handlers.
// Deferred by a goroutine, it keeps the panic from ending the process.
func (s *Server) logPanic(what string) {
	if p := recover(); p != nil {
		s.log.Error(what+" failed", "error", fmt.Errorf("panic: %v\n%s", p, debug.Stack()))
	}
}

// streamHead returns the status line and headers of a stream. The body ends when the
// connection closes.
func streamHead(r *request) []byte {
	h := r.header
	h["Connection"] = []string{"close"}
	h["Date"] = []string{time.Now().UTC().Format(http.TimeFormat)}
	version := "HTTP/1.1"
	if !r.http.ProtoAtLeast(1, 1) {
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
		if !w.part.more {
			head = appendID(head, w.part.revision)
		}
		if err := sendSharedEvent(out, head, wire.EventSnapshot, w.part.raw); err != nil {
			return err
		}
		if !w.part.more {
			w.server.snapshots.release(w.part)
			w.part = nil
			return nil
		}
		if w.isClosing(out) {
			return errClosing
		}
		if err := w.nextPart(); err != nil {
			return err
		}
	}
}

// errClosing is returned when the server closes, or the client has disconnected.
var errClosing = errors.New("the stream is closing")

// isClosing reports whether the server closes or the client has disconnected.
func (w *httpWatch) isClosing(out streamWriter) bool {
	select {
	case <-w.server.streams.done:
	case <-out.gone():
	default:
		return false
	}
	return true
}

// sendEvents sends the events that have been read.
func (w *httpWatch) sendEvents(out streamWriter) error {
	if len(w.events) == 0 {
		return nil
	}
	var b []byte
	for _, e := range w.events {
		b = appendSSE(appendID(b, e.Revision), e.Type.String(), e.Raw)
	}
	w.server.metrics.events.Add(float64(len(w.events)))
	w.events = nil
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
		case <-w.server.streams.done:
			return errClosing
		case <-out.gone():
			return errClosing
		case <-w.admitted.Done():
			return context.Cause(w.admitted)
		case <-keepalive:
			if err := out.write(keepaliveComment); err != nil {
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
		if len(w.events) == 0 {
			if !quiet {
				continue
			}
			if err := w.server.judgeQuiet(w.maxStaleMS); err != nil {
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
		postponeKeepalive()
	}
}

// sendEventsOrBookmark sends the events that have been read, or a bookmark if there are none.
func (w *httpWatch) sendEventsOrBookmark(out streamWriter) error {
	if len(w.events) > 0 {
		return w.sendEvents(out)
	}
	data := fmt.Appendf(nil, `{"revision":%d,"type":%q,"staleness_ms":%d}`, w.upTo, wire.EventBookmark, w.server.stalenessMS())
	return out.write(appendSSE(appendID(nil, w.upTo), wire.EventBookmark, data))
}

// reportCutOff counts a stream that the node cut off, and sends the reason as a
// comment. When the client reconnects, it gets the reason as a problem.
func (w *httpWatch) reportCutOff(out streamWriter, err error) {
	m := w.server.metrics
	if c, ok := asCompacted(err); ok {
		m.compacted.Inc()
		_ = out.write(appendComment(nil, fmt.Sprintf("compacted: the oldest revision is %d", c.Oldest)))
		return
	}
	switch {
	case w.admitted.Err() != nil && errors.Is(err, context.Cause(w.admitted)):
		_ = out.write(appendComment(nil, err.Error()))
	case errors.Is(err, ErrTooStale):
		m.stale.Inc()
		_ = out.write(appendComment(nil, string(wire.CodeTooStale)+": "+err.Error()))
	case errors.Is(err, os.ErrDeadlineExceeded):
		m.slow.Inc()
	}
}

const (
	// writePieceSize is how many bytes are written to a client at once, and
	// writePieceTimeout how long that may take. A client that reads more slowly is cut
	// off.
	writePieceSize    = 64 << 10
	writePieceTimeout = 10 * time.Second
	// closingWriteTimeout replaces writePieceTimeout while the server closes.
	closingWriteTimeout = time.Second
)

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
	if len(data) < writePieceSize {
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

// streamWriter is the client's end of a stream.
type streamWriter interface {
	// write writes all of b. It fails if the client has disconnected or reads too slowly.
	write(b []byte) error
	// gone returns a channel that is closed when the client has disconnected.
	gone() <-chan struct{}
}

// writePieces writes b in pieces, each with its own deadline.
func writePieces(b []byte, deadline func(time.Time) error, write func([]byte) (int, error)) error {
	for len(b) > 0 {
		n := min(len(b), writePieceSize)
		_ = deadline(time.Now().Add(writePieceTimeout)) // a writer without deadlines works without them
		if _, err := write(b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// connWriter writes to a connection that package http has handed over.
type connWriter struct {
	net.Conn
	done         <-chan struct{} // closed when the server closes its streams
	disconnected <-chan struct{}
}

func (c connWriter) gone() <-chan struct{} { return c.disconnected }
func (c connWriter) write(b []byte) error  { return writePieces(b, c.setWriteDeadline, c.Write) }

// setWriteDeadline sets the deadline of a piece, which is closer while the server
// closes.
func (c connWriter) setWriteDeadline(end time.Time) error {
	select {
	case <-c.done:
		end = time.Now().Add(closingWriteTimeout)
	default:
	}
	return c.SetWriteDeadline(end)
}

// flushWriter writes to a response that package http keeps, as for HTTP/2.
type flushWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	done    <-chan struct{}
}

func newFlushWriter(w http.ResponseWriter, r *http.Request) flushWriter {
	return flushWriter{w, http.NewResponseController(w), r.Context().Done()}
}

func (f flushWriter) gone() <-chan struct{} { return f.done }
func (f flushWriter) write(b []byte) error {
	if err := writePieces(b, f.control.SetWriteDeadline, f.Write); err != nil {
		return err
	}
	err := f.control.Flush()
	// HTTP/2 resets a stream at its write deadline, even if nothing is being written.
	_ = f.control.SetWriteDeadline(time.Now().Add(answerWithin))
	return err
}
