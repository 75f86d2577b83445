//go:build !race

package rawio

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxCall bounds the bytes of one system call, during which the garbage collector cannot stop the caller.
const maxCall = 256 << 10

// Wrap returns a connection that behaves like c. It returns c itself unless that is a TCP connection.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return c
	}

	w := &conn{TCPConn: tcp, socket: socket}
	w.in.try = w.in.read
	w.out.try = w.out.write
	return w
}

type conn struct {
	*net.TCPConn
	socket  syscall.RawConn // waits for the poller, and observes deadlines and Close
	in, out transfer
}

// transfer is the Read or the Write in progress. Keeping it in the connection saves two allocations per call.
type transfer struct {
	mu    sync.Mutex // held during the whole transfer; guards the other fields
	try   func(fd uintptr) (ended bool)
	data  []byte
	done  int
	errno syscall.Errno
}

func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return c.TCPConn.Read(b)
	}

	n, errno, err := c.in.run(b, c.socket.Read)
	if n == 0 && errno == 0 && err == nil {
		return 0, io.EOF
	}
	return n, c.describe("read", errno, err)
}

func (c *conn) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return c.TCPConn.Write(b)
	}

	n, errno, err := c.out.run(b, c.socket.Write)
	return n, c.describe("write", errno, err)
}

// describe returns the error that package net would return, or nil.
func (c *conn) describe(op string, errno syscall.Errno, err error) error {
	if errno != 0 {
		err = os.NewSyscallError(op, errno)
	}
	if err == nil {
		return nil
	}

	if polled, ok := errors.AsType[*net.OpError](err); ok {
		err = polled.Err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// run has poll call try whenever the socket is ready, until the transfer has ended.
func (t *transfer) run(data []byte, poll func(func(uintptr) bool) error) (int, syscall.Errno, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.data = data
	t.done = 0
	t.errno = 0
	err := poll(t.try)
	t.data = nil
	return t.done, t.errno, err
}

func (t *transfer) read(fd uintptr) (ended bool) {
	return t.call(syscall.SYS_READ, fd)
}

func (t *transfer) write(fd uintptr) (ended bool) {
	for t.done < len(t.data) && t.errno == 0 {
		if !t.call(syscall.SYS_WRITE, fd) {
			return false
		}
	}
	return true
}

// call makes one system call for the rest of the data. It returns false if the socket is not ready.
func (t *transfer) call(trap, fd uintptr) (ready bool) {
	rest := t.data[t.done:]
	n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&rest[0])), uintptr(min(len(rest), maxCall)))
	switch errno {
	case 0:
		t.done += int(n)
	case syscall.EAGAIN:
		return false
	case syscall.EINTR:
		return t.call(trap, fd)
	default:
		t.errno = errno
	}
	return true
}
