package rollcalltest

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

const anyLoopbackPort = "127.0.0.1:0"

// listener hands the connections of several ports to the node. Each client has a port of its
// own, which tells its connections from those of others, whatever they carry.
type listener struct {
	shared   *port // of Server.URL
	accepted chan net.Conn
	closed   chan struct{}

	mu        sync.Mutex // guards ports and the closing of closed
	ports     []*port
	accepting sync.WaitGroup
}

func listen() (l *listener, err error) {
	l = &listener{accepted: make(chan net.Conn), closed: make(chan struct{})}
	l.shared, err = l.openPort()
	return l, err
}

// openPort listens on one more port, until the listener is closed.
func (l *listener) openPort() (*port, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed() {
		return nil, errors.New("the server has stopped")
	}
	socket, err := net.Listen("tcp", anyLoopbackPort)
	if err != nil {
		return nil, fmt.Errorf("open a port: %w", err)
	}
	p := &port{socket: socket.(*net.TCPListener), conns: make(map[*conn]bool)}
	l.ports = append(l.ports, p)
	l.accepting.Go(func() { l.acceptFrom(p) })
	return p, nil
}

func (l *listener) acceptFrom(p *port) {
	for !l.isClosed() {
		c, err := p.accept()
		if err != nil { // closed, or out of file descriptors for the moment
			select {
			case <-time.After(10 * time.Millisecond):
			case <-l.closed:
			}
			continue
		}
		select {
		case l.accepted <- c:
		case <-l.closed:
			c.Close()
		}
	}
}

func (l *listener) isClosed() bool {
	select {
	case <-l.closed:
		return true
	default:
		return false
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return l.shared.socket.Addr() }

func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isClosed() {
		close(l.closed)
	}
	for _, p := range l.ports {
		_ = p.socket.Close()
	}
	l.accepting.Wait()
	return nil
}

// port is a listening socket whose connections can be cut. It stays bound meanwhile, so that
// no other test gets its number.
type port struct {
	socket *net.TCPListener

	mu           sync.Mutex // guards the fields below
	conns        map[*conn]bool
	disconnected bool
}

func (p *port) url() string { return "http://" + p.socket.Addr().String() }

// accept returns the next connection, and closes those that arrive while p is disconnected.
func (p *port) accept() (net.Conn, error) {
	for {
		tcp, err := p.socket.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if c := (&conn{tcp, p}); p.admit(c) {
			return c, nil
		}
		_ = tcp.Close()
	}
}

func (p *port) admit(c *conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.disconnected {
		p.conns[c] = true
	}
	return !p.disconnected
}

func (p *port) disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disconnected = true
	for c := range p.conns {
		_ = c.TCPConn.Close()
	}
	clear(p.conns)
}

func (p *port) reconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disconnected = false
}

// conn is the server's end of a connection. Its port forgets it when it is closed.
type conn struct {
	*net.TCPConn
	port *port
}

func (c *conn) Close() error {
	c.port.mu.Lock()
	delete(c.port.conns, c)
	c.port.mu.Unlock()
	return c.TCPConn.Close()
}
