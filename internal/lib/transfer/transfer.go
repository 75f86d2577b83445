// Package transfer lets a client read in bulk over a link of any speed. [With] lifts the deadline
// of a request while its response arrives, a [Reader] reports that it arrives, and a [Pager] keeps
// pages so short that heartbeats get through between them.
package transfer

import (
	"context"
	"io"
	"time"
)

// Request describes a bulk read to the SDK, which fills in what it has measured.
type Request struct {
	PageBytes int  // size that a page of mail should not exceed; 0 means any
	Deadline  bool // the timeout limits the whole request, as usual, and not each silence

	Bytes     int       // size of the response's body
	Responded time.Time // when the response began to arrive
}

type requestKey struct{}

// With returns a context whose HTTP requests are bulk reads. They must not run concurrently.
func With(ctx context.Context, r *Request) context.Context {
	return context.WithValue(ctx, requestKey{}, r)
}

// From returns the argument of With, or nil.
func From(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}

const (
	minRead   = 1 << 10
	maxRead   = 32 << 10
	quickRead = 10 * time.Millisecond
)

// Reader reports the progress of a body. A chunked HTTP body blocks until the caller's buffer is
// full, which on a thin link looks like silence. So Reader asks for little while reads are slow.
type Reader struct {
	From       io.Reader
	OnProgress func(data []byte) // called after each read that returns data and no error

	size int // of the next read
}

func (r *Reader) Read(p []byte) (int, error) {
	r.size = max(r.size, minRead)
	began := time.Now()
	n, err := r.From.Read(p[:min(len(p), r.size)])

	switch {
	case time.Since(began) > quickRead:
		r.size = minRead
	case n == r.size:
		r.size = min(2*r.size, maxRead)
	}

	if n > 0 && err == nil {
		r.OnProgress(p[:n])
	}
	return n, err
}
