package conns

import (
	"log/slog"
	"net/http"
	"time"
)

// Timeouts of a connection, for package http and loops alike.
const (
	HeadTimeout     = 5 * time.Second  // for the head of a request, and the first byte of a connection
	bodyTimeout     = 15 * time.Second // for a request to its end
	ResponseTimeout = 30 * time.Second // for the client to read an answer; the longest wait before one, for min_revision, is 5 s
	IdleTimeout     = 2 * time.Minute  // for the next request
)

const (
	// WritePieceSize is how many bytes are written to a client at once, and
	// writePieceTimeout how long that may take. A client that reads more slowly is cut
	// off.
	WritePieceSize    = 64 << 10
	writePieceTimeout = 10 * time.Second
	// ClosingWriteTimeout replaces writePieceTimeout while the server closes.
	ClosingWriteTimeout = time.Second
)

// WritePieces writes b in pieces, each with its own deadline.
func WritePieces(b []byte, deadline func(time.Time) error, write func([]byte) (int, error)) error {
	for len(b) > 0 {
		n := min(len(b), WritePieceSize)
		_ = deadline(time.Now().Add(writePieceTimeout)) // a writer without deadlines works without them
		if _, err := write(b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// NewHTTPServer returns a server for the connections of a listener, with the timeouts of this package.
func NewHTTPServer(handler http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: HeadTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      ResponseTimeout,
		IdleTimeout:       IdleTimeout,
		MaxHeaderBytes:    16 << 10,
		ConnContext:       withConn,
		ConnState:         noteConnState,
		HTTP2:             http2Config(),
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}
