package conns

import (
	"net"
	"sync"
)

// Burst is a connection that is read into the caller's small buffer while little arrives,
// and through a large pooled one while much does, so that idle sessions hold no large
// buffers. One goroutine reads it.
type Burst struct {
	net.Conn
	buf  *[burstSize]byte // from the pool, while it holds something
	rest []byte           // of buf
	full bool             // the last read filled its buffer
}

// burstSize is the size in bytes of the large buffer.
const burstSize = 8 << 10

var bursts = sync.Pool{New: func() any { return new([burstSize]byte) }}

func (c *Burst) Read(p []byte) (int, error) {
	if len(c.rest) == 0 && !c.full {
		n, err := c.Conn.Read(p)
		c.full = n == len(p)
		return n, err
	}
	if len(c.rest) == 0 {
		if err := c.fillBuffer(); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.rest)
	if c.rest = c.rest[n:]; len(c.rest) == 0 {
		c.releaseBuffer()
	}
	return n, nil
}

func (c *Burst) fillBuffer() error {
	c.buf = bursts.Get().(*[burstSize]byte)
	n, err := c.Conn.Read(c.buf[:])
	c.rest, c.full = c.buf[:n], n == len(c.buf)
	if n == 0 {
		c.releaseBuffer()
		return err
	}
	return nil
}

func (c *Burst) releaseBuffer() {
	if c.buf != nil {
		bursts.Put(c.buf)
		c.buf, c.rest = nil, nil
	}
}

// CloseWrite closes this side of the connection, if the connection supports that.
func (c *Burst) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
