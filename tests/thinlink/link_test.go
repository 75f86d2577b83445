//go:build deploy && linux

package thinlink_test

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

const (
	bytesPerSecond = 64_000 / 8
	oneWayDelay    = 50 * time.Millisecond
	packetSize     = 1400
	queueLength    = 1 << 14 // packets of one connection, which is more than any case sends
)

// link is a TCP proxy that stands for a device's network. Towards the device, all its connections
// share one queue that drops nothing, so whatever a node has written delays all that follows.
type link struct {
	mu       sync.Mutex
	openedAt time.Time // of the first connection
	freeAt   time.Time // when the queue will be empty
	carried  int       // bytes towards the device
}

type packet struct {
	data []byte
	due  time.Time
}

// listen returns a URL that leads to target over the link, until the test ends.
func (l *link) listen(t testing.TB, target string) string {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })

	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			go l.connect(t.Context(), near, target)
		}
	}()
	return "http://" + listener.Addr().String()
}

func (l *link) connect(ctx context.Context, near net.Conn, target string) {
	defer near.Close()
	l.mu.Lock()
	if l.openedAt.IsZero() {
		l.openedAt = time.Now()
	}
	l.mu.Unlock()

	time.Sleep(2 * oneWayDelay) // the handshake of TCP
	far, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer far.Close()

	go carry(near, far, func(int) time.Time { return time.Now() })
	carry(far, near, l.enqueue)
}

// enqueue returns when n more bytes will have left the queue.
func (l *link) enqueue(n int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()

	if now := time.Now(); l.freeAt.Before(now) {
		l.freeAt = now
	}
	l.freeAt = l.freeAt.Add(time.Duration(n) * time.Second / bytesPerSecond)
	l.carried += n
	return l.freeAt
}

// usage returns how long the link has been in use, and the bytes that it has carried.
func (l *link) usage() (time.Duration, int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.openedAt), l.carried
}

// carry copies one direction of a connection. sentAt returns when a packet of n bytes has been sent.
func carry(from io.Reader, to io.WriteCloser, sentAt func(n int) time.Time) {
	defer to.Close()
	packets := make(chan packet, queueLength)
	go func() {
		defer close(packets)
		for {
			data := make([]byte, packetSize)
			n, err := from.Read(data)
			if err != nil {
				return
			}
			packets <- packet{data: data[:n], due: sentAt(n).Add(oneWayDelay)}
		}
	}()

	for p := range packets {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			return
		}
	}
}
