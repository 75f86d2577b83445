package stream

import (
	"net"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// streamWriter is the client's end of a stream.
type streamWriter interface {
	// write writes all of b. It fails if the client has disconnected or reads too slowly.
	write(b []byte) error
	// gone returns a channel that is closed when the client has disconnected.
	gone() <-chan struct{}
}

// connWriter writes to a connection that package http has handed over.
type connWriter struct {
	net.Conn
	done         <-chan struct{} // closed when the server closes its streams
	disconnected <-chan struct{}
}

func (c connWriter) gone() <-chan struct{} { return c.disconnected }

func (c connWriter) write(b []byte) error { return conns.WritePieces(b, c.setWriteDeadline, c.Write) }

// setWriteDeadline sets the deadline of a piece, which is closer while the server
// closes.
func (c connWriter) setWriteDeadline(end time.Time) error {
	if notify.Closed(c.done) {
		end = time.Now().Add(conns.ClosingWriteTimeout)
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
	if err := conns.WritePieces(b, f.control.SetWriteDeadline, f.Write); err != nil {
		return err
	}
	err := f.control.Flush()
	// HTTP/2 resets a stream at its write deadline, even if nothing is being written.
	_ = f.control.SetWriteDeadline(time.Now().Add(conns.ResponseTimeout))
	return err
}

// notifyDisconnect returns a channel that is closed when either side has closed a hijacked
// connection, whose input is discarded. As in package http, a half-close counts. So does a
// client that keeps sending.
func notifyDisconnect(c net.Conn) <-chan struct{} {
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		discard := make([]byte, 64) // io.Discard would hold 8 KiB for each idle stream
		for range 1024 {
			if _, err := c.Read(discard); err != nil {
				return
			}
		}
	}()
	return gone
}

// hurryOnClose gives an answer that package http keeps conns.ClosingWriteTimeout from when done is
// closed, as longlived.Pool does for hijacked connections. The handler must call stop before it returns.
func hurryOnClose(control *http.ResponseController, done <-chan struct{}) (stop func()) {
	stopped, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-stopped:
			return
		case <-done:
		}
		select {
		case <-stopped:
		case <-time.After(conns.ClosingWriteTimeout):
			_ = control.SetWriteDeadline(time.Unix(1, 0)) // a deadline that has passed resets the stream
		}
	}()
	return func() {
		close(stopped)
		<-ended
	}
}
