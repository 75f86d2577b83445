// Package peertest has a network in memory for the tests of package peer and its users.
package peertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// Memory is a network within one process, for tests. It blocks on channels and timers
// only, so that it works in testing/synctest bubbles. A cut behaves like a real
// partition: dialling blocks until its context ends, and written data arrives after the
// cut has healed.
type Memory struct {
	mu        sync.Mutex
	listeners map[string]*memoryListener // by host:port
	links     map[*memoryLink]struct{}   // open connections
	cuts      map[direction]bool
	healed    notify.Signal // broadcast by every Heal
	ports     int           // last port that was given for port 0
	latency   Latency       // nil: data arrive at once
}

// direction is the way from one host to another.
type direction struct{ from, to string }

// memoryLink is one open connection and the hosts at its ends.
type memoryLink struct {
	dialler, acceptor     string
	toAcceptor, toDialler *pipe // the data that the dialler and the acceptor have written
	openEnds              int   // number of ends that are open
}

// NewMemory returns a network without hosts.
func NewMemory() *Memory {
	return &Memory{
		listeners: make(map[string]*memoryListener),
		links:     make(map[*memoryLink]struct{}),
		cuts:      make(map[direction]bool),
		ports:     40000,
	}
}

// Host returns the network for the host with that name. The host can listen on its own
// name only. A node that changes its address is a new host.
func (m *Memory) Host(name string) Host { return Host{m, name} }

// Latency returns how long data take that one host sends to another now. It may be called concurrently.
type Latency func(from, to string) time.Duration

// SetLatency delays new connections and their data.
func (m *Memory) SetLatency(l Latency) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latency = l
}

// delayOf returns the latency of one direction, or nil. The caller holds the lock.
func (m *Memory) delayOf(from, to string) func() time.Duration {
	if l := m.latency; l != nil {
		return func() time.Duration { return l(from, to) }
	}
	return nil
}

// travel waits for as long as a packet takes.
func (m *Memory) travel(ctx context.Context, from, to string) error {
	m.mu.Lock()
	delay := m.delayOf(from, to)
	m.mu.Unlock()
	if delay == nil {
		return nil
	}
	return backoff.Wait(ctx, delay())
}

// Cut stops all data between two hosts.
func (m *Memory) Cut(a, b string) {
	m.CutOneWay(a, b)
	m.CutOneWay(b, a)
}

// CutOneWay stops all data in one direction, and new connections in both.
func (m *Memory) CutOneWay(from, to string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cuts[direction{from, to}] = true
	m.holdLinks()
}

// Heal undoes the cuts between two hosts.
func (m *Memory) Heal(a, b string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.cuts, direction{a, b})
	delete(m.cuts, direction{b, a})
	m.holdLinks()
	m.healed.Broadcast()
}

// Reset breaks the open connections between two hosts.
func (m *Memory) Reset(a, b string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for link := range m.links {
		if link.connects(a, b) {
			link.toAcceptor.close(errMemoryReset)
			link.toDialler.close(errMemoryReset)
		}
	}
}

var (
	errMemoryReset   = syscall.ECONNRESET
	errMemoryRefused = errors.New("connection refused")
	errMemoryInUse   = errors.New("address already in use")
)

func (l *memoryLink) connects(a, b string) bool {
	return l.dialler == a && l.acceptor == b || l.dialler == b && l.acceptor == a
}

// holdLinks stops data in the directions that are cut, and releases it in the others.
// The caller holds the lock.
func (m *Memory) holdLinks() {
	for link := range m.links {
		link.toAcceptor.hold(m.cuts[direction{link.dialler, link.acceptor}])
		link.toDialler.hold(m.cuts[direction{link.acceptor, link.dialler}])
	}
}

// removeEnd records that one end of a connection was closed. Data that it has written
// can still arrive until the other end is closed, too.
func (m *Memory) removeEnd(link *memoryLink) {
	m.mu.Lock()
	defer m.mu.Unlock()
	link.openEnds--
	if link.openEnds == 0 {
		delete(m.links, link)
	}
}

// awaitReachable waits until the connection between a and b is not cut in any
// direction.
func (m *Memory) awaitReachable(ctx context.Context, a, b string) error {
	for {
		m.mu.Lock()
		cut, healed := m.cuts[direction{a, b}] || m.cuts[direction{b, a}], m.healed.Next()
		m.mu.Unlock()
		if !cut {
			return nil
		}
		select {
		case <-healed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// connect creates both ends of a connection and queues one of them at the listener.
func (m *Memory) connect(from, addr string) (net.Conn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	listener := m.listeners[addr]
	if listener == nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, errMemoryRefused)
	}
	link := &memoryLink{dialler: from, acceptor: listener.host, openEnds: 2}
	link.toAcceptor, link.toDialler = &pipe{delay: m.delayOf(from, listener.host)}, &pipe{delay: m.delayOf(listener.host, from)}
	near, far := newMemoryConns(m, link, memoryAddr(from+":0"), memoryAddr(addr))
	select {
	case listener.backlog <- far:
	default:
		return nil, fmt.Errorf("connect to %s: %w", addr, errMemoryRefused)
	}
	m.links[link] = struct{}{}
	m.holdLinks()
	return near, nil
}

// Host is the peer.Network of one host.
type Host struct {
	memory *Memory
	name   string
}

// Dial connects to host:port of another host.
func (h Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(h.memory.travel(ctx, h.name, host), h.memory.awaitReachable(ctx, h.name, host), h.memory.travel(ctx, host, h.name)); err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	return h.memory.connect(h.name, addr)
}

// Listen listens on the port in addr; the host in addr is ignored.
func (h Host) Listen(addr string) (net.Listener, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	m := h.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if port == "0" {
		m.ports++
		port = strconv.Itoa(m.ports)
	}
	bound := net.JoinHostPort(h.name, port)
	if m.listeners[bound] != nil {
		return nil, fmt.Errorf("listen on %s: %w", bound, errMemoryInUse)
	}
	l := newMemoryListener(m, h.name, bound)
	m.listeners[bound] = l
	return l, nil
}

// memoryBacklog is how many connections may wait for Accept.
const memoryBacklog = 256

type memoryListener struct {
	memory  *Memory
	host    string
	addr    memoryAddr
	backlog chan net.Conn
	closed  chan struct{}
	close   sync.Once
}

func newMemoryListener(m *Memory, host, bound string) *memoryListener {
	return &memoryListener{
		memory:  m,
		host:    host,
		addr:    memoryAddr(bound),
		backlog: make(chan net.Conn, memoryBacklog),
		closed:  make(chan struct{}),
	}
}

// Accept waits for the next connection.
func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.backlog:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close releases the address, and closes the connections that wait for Accept.
func (l *memoryListener) Close() error {
	l.close.Do(func() {
		l.memory.mu.Lock()
		delete(l.memory.listeners, string(l.addr))
		l.memory.mu.Unlock()
		close(l.closed)
		for {
			select {
			case conn := <-l.backlog:
				_ = conn.Close()
			default:
				return
			}
		}
	})
	return nil
}

// Addr returns the bound address.
func (l *memoryListener) Addr() net.Addr { return l.addr }

// memoryAddr is a host:port of a Memory.
type memoryAddr string

// Network names the kind of address.
func (memoryAddr) Network() string { return "memory" }

func (a memoryAddr) String() string { return string(a) }
