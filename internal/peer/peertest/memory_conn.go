package peertest

import (
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/notify"
)

// memoryConn is one end of a connection in a Memory.
type memoryConn struct {
	memory        *Memory
	link          *memoryLink
	in, out       *pipe
	local, remote memoryAddr
	readUntil     deadline
	writeUntil    deadline
	closing       sync.Once
}

func newMemoryConns(m *Memory, link *memoryLink, near, far memoryAddr) (dialled, accepted *memoryConn) {
	dialled = &memoryConn{memory: m, link: link, in: link.toDialler, out: link.toAcceptor, local: near, remote: far}
	accepted = &memoryConn{memory: m, link: link, in: link.toAcceptor, out: link.toDialler, local: far, remote: near}
	for _, c := range []*memoryConn{dialled, accepted} {
		c.readUntil.init()
		c.writeUntil.init()
	}
	return dialled, accepted
}

// Read reads data that the other end has written.
func (c *memoryConn) Read(b []byte) (int, error) { return c.in.read(b, &c.readUntil) }

// Write blocks while the buffer between the two ends is full.
func (c *memoryConn) Write(b []byte) (int, error) { return c.out.write(b, &c.writeUntil) }

// Close closes both directions. The other end can still read data that were written
// before.
func (c *memoryConn) Close() error {
	c.out.finish()
	c.in.close(net.ErrClosed)
	c.readUntil.set(time.Time{})
	c.writeUntil.set(time.Time{})
	c.closing.Do(func() { c.memory.removeEnd(c.link) })
	return nil
}

// LocalAddr returns the address of this end.
func (c *memoryConn) LocalAddr() net.Addr { return c.local }

// RemoteAddr returns the address of the other end.
func (c *memoryConn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline sets both deadlines.
func (c *memoryConn) SetDeadline(t time.Time) error {
	c.readUntil.set(t)
	c.writeUntil.set(t)
	return nil
}

// SetReadDeadline makes reads fail from t on.
func (c *memoryConn) SetReadDeadline(t time.Time) error {
	c.readUntil.set(t)
	return nil
}

// SetWriteDeadline makes writes fail from t on.
func (c *memoryConn) SetWriteDeadline(t time.Time) error {
	c.writeUntil.set(t)
	return nil
}

// BufferSize is the capacity of one direction of a connection, in bytes.
const BufferSize = 64 << 10

// pipe is one direction of a connection. The writer's end and the reader's end are
// closed separately, so that the reader can read the rest after the writer has closed.
type pipe struct {
	mu      sync.Mutex
	buffer  []byte
	held    bool          // the direction is cut: no data can be read
	ended   bool          // the writer's end was closed
	broken  error         // set when the reader's end was closed or the connection was reset
	changed notify.Signal // broadcast by every change

	delay       func() time.Duration // nil: data arrive at once
	inFlight    int                  // bytes at the end of buffer that have not arrived
	lastArrival time.Time
}

// send lets n bytes arrive after the delay, and after all earlier ones. The caller holds the lock.
func (p *pipe) send(n int) {
	if p.delay == nil || n == 0 {
		return
	}
	wait := max(p.delay(), time.Until(p.lastArrival))
	if wait <= 0 {
		return
	}
	p.inFlight, p.lastArrival = p.inFlight+n, time.Now().Add(wait)
	time.AfterFunc(wait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.inFlight -= n
		p.changed.Broadcast()
	})
}

// awaitChange releases the lock until something changes or the deadline has passed.
func (p *pipe) awaitChange(until *deadline) error {
	changed := p.changed.Next()
	p.mu.Unlock()
	defer p.mu.Lock()
	select {
	case <-changed:
		return nil
	case <-until.passed():
		return os.ErrDeadlineExceeded
	}
}

func (p *pipe) read(b []byte, until *deadline) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		switch {
		case notify.Closed(until.passed()):
			return 0, os.ErrDeadlineExceeded
		case p.broken != nil:
			return 0, p.broken
		case len(b) == 0:
			return 0, nil
		case !p.held && len(p.buffer) > p.inFlight:
			n := copy(b, p.buffer[:len(p.buffer)-p.inFlight])
			p.buffer = p.buffer[n:]
			p.changed.Broadcast()
			return n, nil
		case !p.held && p.ended && p.inFlight == 0:
			return 0, io.EOF
		}
		if err := p.awaitChange(until); err != nil {
			return 0, err
		}
	}
}

func (p *pipe) write(b []byte, until *deadline) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for written := 0; ; {
		switch {
		case notify.Closed(until.passed()):
			return written, os.ErrDeadlineExceeded
		case p.ended:
			return written, net.ErrClosed
		case p.broken != nil && !p.held:
			return written, errMemoryReset
		}
		n := min(len(b)-written, BufferSize-len(p.buffer))
		p.buffer = append(p.buffer, b[written:written+n]...)
		p.send(n)
		written += n
		p.changed.Broadcast()
		if written == len(b) {
			return written, nil
		}
		if err := p.awaitChange(until); err != nil {
			return written, err
		}
	}
}

func (p *pipe) hold(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held = on
	p.changed.Broadcast()
}

// finish closes the writer's end.
func (p *pipe) finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	p.changed.Broadcast()
}

// close breaks the pipe and discards its data.
func (p *pipe) close(cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.broken == nil {
		p.broken, p.buffer = cause, nil
	}
	p.changed.Broadcast()
}

// deadline is a channel that closes at a time that can be changed, like the deadlines
// of net.Pipe.
type deadline struct {
	mu    sync.Mutex
	timer *time.Timer
	over  chan struct{}
}

func (d *deadline) init() { d.over = make(chan struct{}) }

func (d *deadline) passed() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.over
}

// set changes the deadline; the zero time means never. Goroutines that wait for an
// earlier deadline that has not passed continue to wait on the same channel.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil && !d.timer.Stop() {
		<-d.over // the timer has fired: wait until it has closed the channel
	}
	d.timer = nil
	if notify.Closed(d.over) {
		d.over = make(chan struct{})
	}
	switch left := time.Until(t); {
	case t.IsZero():
	case left <= 0:
		close(d.over)
	default:
		over := d.over
		d.timer = time.AfterFunc(left, func() { close(over) })
	}
}
