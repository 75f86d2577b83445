package driver

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
)

// MaxBody is the size limit for the body of one response, in bytes. The longest response
// to expect, to a batch whose heartbeats were all refused, has about 700 kB.
const MaxBody = 8 << 20

var (
	// ErrMalformed says that a response is not HTTP/1.1 as this package reads it.
	ErrMalformed = errors.New("malformed HTTP response")
	// ErrTooLong says that a line or a body of a response exceeds its limit.
	ErrTooLong = errors.New("HTTP response is too long")
)

// ResponseReader reads the responses of HTTP/1.1 (RFC 9112) from one connection. The
// driver shares its machine with the servers under test more often than not, so this
// reader allocates nothing for a response, and net/http would. It reads the status, the
// body, whether the connection may be used again, and the ETag, and skips all else.
type ResponseReader struct {
	In   *bufio.Reader
	Body []byte // of the last response; the next response overwrites it

	KeepETag bool
	ETag     []byte // of the last response that had one, if KeepETag is set; reused
}

// Head holds the start line of a response and the fields that say where its body ends.
type Head struct {
	Status  int
	Length  int // of the body in bytes; -1: the response has no Content-Length
	Chunked bool
	closing bool // the server closes the connection after this response
}

// ReadResponse reads one response. Its body is valid until the next call.
func (r *ResponseReader) ReadResponse() (status int, body []byte, reusable bool, err error) {
	h, err := r.ReadHead()
	for err == nil && h.Status < 200 { // an interim response has no body
		h, err = r.ReadHead()
	}
	if err != nil {
		return 0, nil, false, err
	}
	if err := r.ReadBody(h); err != nil {
		return 0, nil, false, fmt.Errorf("read body of a %d: %w", h.Status, err)
	}
	return h.Status, r.Body, !h.closing, nil
}

// ReadHead reads the start line and the fields of a response.
func (r *ResponseReader) ReadHead() (Head, error) {
	line, err := r.readLine()
	if err != nil {
		return Head{}, err
	}
	h := Head{Length: -1}
	if h.Status, h.closing, err = parseStatusLine(line); err != nil {
		return Head{}, err
	}
	for {
		line, err := r.readLine()
		if err != nil {
			return Head{}, err
		}
		if len(line) == 0 {
			return h, nil
		}
		if err := r.readField(&h, line); err != nil {
			return Head{}, err
		}
	}
}

// readLine returns the next line without its end. The line is valid until the next
// read.
func (r *ResponseReader) readLine() ([]byte, error) {
	line, err := r.In.ReadSlice('\n')
	if err != nil {
		if errors.Is(err, bufio.ErrBufferFull) {
			return nil, ErrTooLong
		}
		return nil, err
	}
	return bytes.TrimSuffix(line[:len(line)-1], []byte("\r")), nil
}

// parseStatusLine reads a line like "HTTP/1.1 200 OK". A server that speaks HTTP/1.0
// closes the connection after its response.
func parseStatusLine(line []byte) (status int, closing bool, err error) {
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.")) || line[8] != ' ' {
		return 0, false, fmt.Errorf("%w: status line %q", ErrMalformed, line)
	}
	for _, digit := range line[9:12] {
		if digit < '0' || digit > '9' {
			return 0, false, fmt.Errorf("%w: status line %q", ErrMalformed, line)
		}
		status = 10*status + int(digit-'0')
	}
	return status, line[7] == '0', nil
}

// readField notes a field that says where the body ends or whether the connection does,
// and the ETag.
func (r *ResponseReader) readField(h *Head, line []byte) error {
	name, value, ok := bytes.Cut(line, []byte(":"))
	if !ok {
		return fmt.Errorf("%w: field %q", ErrMalformed, line)
	}
	value = bytes.TrimSpace(value)
	switch len(name) {
	case len("etag"):
		if r.KeepETag && bytes.EqualFold(name, []byte("etag")) {
			r.ETag = append(r.ETag[:0], value...)
		}
	case len("connection"):
		if bytes.EqualFold(name, []byte("connection")) {
			h.closing = bytes.EqualFold(value, []byte("close"))
		}
	case len("content-length"):
		if bytes.EqualFold(name, []byte("content-length")) {
			n, err := strconv.ParseUint(string(value), 10, 31)
			if err != nil {
				return fmt.Errorf("%w: Content-Length %q", ErrMalformed, value)
			}
			h.Length = int(n)
		}
	case len("transfer-encoding"):
		if bytes.EqualFold(name, []byte("transfer-encoding")) {
			h.Chunked = bytes.EqualFold(value, []byte("chunked"))
		}
	}
	return nil
}

// ReadBody reads the body of a response into r.Body.
func (r *ResponseReader) ReadBody(h Head) error {
	r.Body = r.Body[:0]
	switch {
	case h.Status == 204 || h.Status == 304:
		return nil
	case h.Chunked:
		return r.readChunks()
	case h.Length >= 0:
		return r.readMore(h.Length)
	default:
		return fmt.Errorf("%w: neither Content-Length nor chunked", ErrMalformed)
	}
}

// readMore appends n bytes to the body.
func (r *ResponseReader) readMore(n int) error {
	have := len(r.Body)
	if n > MaxBody-have {
		return ErrTooLong
	}
	r.Body = slices.Grow(r.Body, n)[:have+n]
	_, err := io.ReadFull(r.In, r.Body[have:])
	return err
}

// readChunks reads a chunked body (RFC 9112, section 7.1) with its trailer.
func (r *ResponseReader) readChunks() error {
	for {
		size, err := r.chunkSize()
		if err != nil {
			return err
		}
		if size == 0 {
			return r.skipTrailer()
		}
		if err := r.readMore(size); err != nil {
			return err
		}
		if end, err := r.readLine(); err != nil || len(end) != 0 {
			return errors.Join(ErrMalformed, err)
		}
	}
}

func (r *ResponseReader) chunkSize() (int, error) {
	line, err := r.readLine()
	if err != nil {
		return 0, err
	}
	digits, _, _ := bytes.Cut(line, []byte(";"))
	size, err := strconv.ParseUint(string(bytes.TrimSpace(digits)), 16, 31)
	if err != nil {
		return 0, fmt.Errorf("%w: chunk size %q", ErrMalformed, line)
	}
	return int(size), nil
}

func (r *ResponseReader) skipTrailer() error {
	for {
		line, err := r.readLine()
		if err != nil || len(line) == 0 {
			return err
		}
	}
}
