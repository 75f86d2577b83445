package exchange

import (
	"net/http"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/conns"
)

const (
	minPiece      = 16 << 10    // takes 8 s at 16 kbit/s
	maxEarnedTime = time.Minute // the most that progress adds to the timeout of a piece
)

// progressWriter gives a client conns.ResponseTimeout for each piece of a body, so that a long
// response also arrives over a slow link. It adds the time for which the client has kept reading,
// because Linux wakes a writer only when a third of the socket's buffer is free, and that buffer
// grows. A client that reads nothing earns nothing: its buffers fill at once.
//
// Each piece costs a system call. So a connection that has taken a long body at once gets pieces of that size.
type progressWriter struct {
	http.ResponseWriter
	conn       *conns.Conn // nil unless the request has a connection of its own
	pieceSize  int
	written    int
	began      time.Time
	extendedAt time.Time
}

// newProgressWriter returns a writer for the response. The caller calls finish after the last write.
func (r *Request) newProgressWriter() *progressWriter {
	w := &progressWriter{ResponseWriter: r.Writer, conn: conns.Of(r.HTTP), pieceSize: minPiece, began: time.Now()}
	if w.conn != nil {
		w.pieceSize = max(minPiece, w.conn.FastBytes)
	}

	if !r.extended {
		w.extendedAt = r.Start
	}
	w.extendDeadline()
	return w
}

func (w *progressWriter) Write(b []byte) (int, error) {
	before := w.written
	for piece := range slices.Chunk(b, w.pieceSize) {
		w.extendDeadline()
		n, err := w.ResponseWriter.Write(piece)
		if w.written += n; err != nil {
			return w.written - before, err
		}
	}
	return len(b), nil
}

// extendDeadline moves the write deadline, at most once per second.
func (w *progressWriter) extendDeadline() {
	now := time.Now()
	if now.Sub(w.extendedAt) <= time.Second {
		return
	}
	w.extendedAt = now

	timeout := conns.ResponseTimeout + min(now.Sub(w.began), maxEarnedTime)
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(now.Add(timeout)) // a writer without deadlines works without them
}

// finish notes for the next response whether the connection has kept up.
func (w *progressWriter) finish() {
	switch {
	case w.conn == nil:
	case time.Since(w.began) < time.Second:
		w.conn.FastBytes = max(w.conn.FastBytes, w.written)
	default:
		w.conn.FastBytes = 0
	}
}
