package interop

import (
	"context"
	"net"
	"sync"
	"testing"
)

// cable forwards TCP connections. While it is cut it delivers nothing and closes nothing, like a
// network that drops packets.
type cable struct {
	addr string

	mu     sync.Mutex
	intact chan struct{} // closed unless the cable is cut
}

func startCable(t *testing.T, target string) *cable {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	c := &cable{addr: listener.Addr().String(), intact: make(chan struct{})}
	c.restore()
	var copies sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		copies.Wait()
	})
	copies.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", target)
			if err != nil {
				near.Close()
				continue
			}
			copies.Go(func() { c.forward(t.Context(), near, far) })
			copies.Go(func() { c.forward(t.Context(), far, near) })
		}
	})
	return c
}

func (c *cable) forward(ctx context.Context, from, to net.Conn) {
	defer to.Close()
	defer context.AfterFunc(ctx, func() { from.Close() })()
	buffer := make([]byte, 32<<10)
	for {
		n, readErr := from.Read(buffer)
		c.mu.Lock()
		intact := c.intact
		c.mu.Unlock()
		select {
		case <-intact:
		case <-ctx.Done():
			return
		}
		if _, err := to.Write(buffer[:n]); err != nil || readErr != nil {
			return
		}
	}
}

func (c *cable) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intact = make(chan struct{})
}

func (c *cable) restore() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.intact)
}
