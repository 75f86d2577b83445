package clientsdk

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	thinDelay   = 50 * time.Millisecond // each way
	packetSize  = 1400
	headerBytes = 400 // of an HTTP response
)

// thinLink is the way from the nodes to a client. All connections share it, first in, first out.
type thinLink struct {
	rate int // bytes per second
	next http.RoundTripper

	mu      sync.Mutex
	free    time.Time // when the queue is empty
	carried bytes.Buffer
}

// throttle puts a link of this many kbit/s in front of the client of a bench. s may be nil.
func (b *bench) throttle(s *sessions, kbits int) *thinLink {
	l := &thinLink{rate: kbits * 1000 / 8, next: b.cluster}
	b.route.RoundTripper = l
	if s != nil {
		b.client.transport.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := s.dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			r, w := io.Pipe()
			go l.forward(conn, w)
			return &thinConn{conn, r}, nil
		}
	}
	return l
}

func (l *thinLink) timeOf(size int) time.Duration {
	return time.Duration(size) * time.Second / time.Duration(l.rate)
}

// enqueue returns when the last byte of data leaves the link.
func (l *thinLink) enqueue(data []byte) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.carried.Write(data)
	l.free = time.Now().Add(max(time.Until(l.free), 0) + l.timeOf(len(data)))
	return l.free
}

// count returns how often a byte has crossed the link.
func (l *thinLink) count(c byte) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Count(l.carried.Bytes(), []byte{c})
}

// RoundTrip queues the whole response at once, as a proxy with large buffers does.
func (l *thinLink) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	if err := backoff.Wait(ctx, 2*thinDelay); err != nil {
		return nil, err
	}
	res, err := l.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}

	body, _ := io.ReadAll(res.Body)
	end := l.enqueue(append(make([]byte, headerBytes), body...))
	if err := backoff.Wait(ctx, time.Until(end)-l.timeOf(len(body))); err != nil {
		return nil, err
	}
	res.Body = io.NopCloser(&thinBody{ctx, l, body})
	return res, nil
}

// thinBody fills the caller's buffer before it returns, as a chunked body does.
type thinBody struct {
	ctx  context.Context
	link *thinLink
	rest []byte
}

func (b *thinBody) Read(p []byte) (int, error) {
	n := copy(p, b.rest)
	if err := backoff.Wait(b.ctx, b.link.timeOf(n)); err != nil {
		return 0, err
	}
	if b.rest = b.rest[n:]; len(b.rest) == 0 {
		return n, io.EOF
	}
	return n, nil
}

// forward passes one packet after another from a node to the client.
func (l *thinLink) forward(from net.Conn, to *io.PipeWriter) {
	for packet := make([]byte, packetSize); ; {
		n, err := from.Read(packet)
		if err == nil {
			backoff.Sleep(context.Background(), time.Until(l.enqueue(packet[:n])))
			_, err = to.Write(packet[:n])
		}
		if err != nil {
			to.CloseWithError(err)
			return
		}
	}
}

type thinConn struct {
	net.Conn
	in *io.PipeReader
}

func (c *thinConn) Read(p []byte) (int, error) { return c.in.Read(p) }

func (c *thinConn) Close() error {
	_ = c.in.Close()
	return c.Conn.Close()
}
