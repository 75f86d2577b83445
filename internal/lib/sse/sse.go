// Package sse reads server-sent events (WHATWG HTML, section 9.2). It only parses a
// stream: connecting, timeouts and resuming are the caller's job.
package sse

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

// bufferSize is the default size of the read buffer. It is also the largest buffer that
// a Reader keeps after a long line or a large event.
const bufferSize = 4 << 10

// ErrTooLarge is returned for an event that exceeds the limit of its Reader.
var ErrTooLarge = errors.New("the event is too large")

// Event is one server-sent event.
type Event struct {
	Name string
	ID   string // "" if this event has none; the last id is not kept for later events
	Data []byte // the data lines joined by newlines; valid until the next call of Next
}

// Reader reads the events of one stream. Lines end with LF or CRLF. A CR alone, which no
// node sends, does not end a line. Comments and unknown fields are ignored.
type Reader struct {
	// OnLine, unless it is nil, is called with every line that is not empty, comments
	// included. A line that is longer than the read buffer arrives in several parts.
	OnLine func(line []byte)

	in    *bufio.Reader
	limit int
	long  []byte // a line that is longer than the buffer of in
	data  []byte // the data lines of the current event, each followed by a newline
}

// NewReader returns a Reader for events of at most limit bytes, all lines together. If r
// is a *bufio.Reader, the Reader adds no buffer of its own.
func NewReader(r io.Reader, limit int) *Reader {
	in, ok := r.(*bufio.Reader)
	if !ok {
		in = bufio.NewReaderSize(r, bufferSize)
	}
	return &Reader{in: in, limit: limit}
}

// Next returns the next event that has data. The error is ErrTooLarge or that of the
// underlying reader. An event that was cut off is dropped.
func (r *Reader) Next() (Event, error) {
	var e Event
	r.data = reuse(r.data)
	for left := r.limit; ; {
		line, err := r.readLine(left)
		switch {
		case err != nil:
			return Event{}, err
		case len(line) > 0:
			left -= len(line)
			r.addLine(&e, line)
		case len(r.data) > 0:
			e.Data = r.data[:len(r.data)-1]
			return e, nil
		default:
			e, left = Event{}, r.limit
		}
	}
}

// readLine returns the next line without its line end. The slice is valid until the next
// call.
func (r *Reader) readLine(limit int) ([]byte, error) {
	r.long = reuse(r.long)
	for {
		part, err := r.in.ReadSlice('\n')
		if text := trimLineEnd(part); len(text) > 0 && r.OnLine != nil {
			r.OnLine(text)
		}
		switch {
		case len(r.long)+len(part)-len("\r\n") > limit:
			return nil, ErrTooLarge
		case errors.Is(err, bufio.ErrBufferFull):
			r.long = append(r.long, part...)
		case err != nil:
			return nil, err
		case len(r.long) == 0:
			return trimLineEnd(part), nil
		default:
			r.long = append(r.long, part...)
			return trimLineEnd(r.long), nil
		}
	}
}

func (r *Reader) addLine(e *Event, line []byte) {
	field, value, _ := bytes.Cut(line, []byte(":"))
	value = bytes.TrimPrefix(value, []byte(" "))
	switch string(field) {
	case "event":
		e.Name = string(value)
	case "id":
		e.ID = string(value)
	case "data":
		r.data = append(append(r.data, value...), '\n')
	}
}

// reuse empties a buffer, or drops it if it has grown large.
func reuse(b []byte) []byte {
	if cap(b) > bufferSize {
		return nil
	}
	return b[:0]
}

func trimLineEnd(line []byte) []byte {
	line = bytes.TrimSuffix(line, []byte("\n"))
	return bytes.TrimSuffix(line, []byte("\r"))
}
