// Package gossiptest has a network in memory for the tests of package gossip and its users.
package gossiptest

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rollcall/rollcall/internal/lib/notify"
)

// Memory is a network in memory for tests. It blocks on channels and timers only, so
// that it works in a testing/synctest bubble. memberlist's own mock does not, because
// it blocks the sender of a packet.
type Memory struct {
	mu         sync.Mutex
	hosts      map[string]*MemoryTransport
	cut        map[[2]string]bool
	losePacket func(from, to string) bool // nil if no packet is lost
	conns      map[*memoryConn]struct{}
}

// NewMemory returns an empty network.
func NewMemory() *Memory {
	return &Memory{
		hosts: make(map[string]*MemoryTransport),
		cut:   make(map[[2]string]bool),
		conns: make(map[*memoryConn]struct{}),
	}
}

// Transport adds a host to the network at addr, such as "10.0.0.1:7702"; memberlist
// requires an IP address. After a Shutdown the same address can be used again.
func (m *Memory) Transport(addr string) *MemoryTransport {
	at := netip.MustParseAddrPort(addr)
	t := &MemoryTransport{
		network: m, addr: at,
		packets: make(chan *memberlist.Packet, packetQueue),
		streams: make(chan net.Conn),
		closed:  make(chan struct{}),
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hosts[addr] = t
	return t
}

// Cut stops all traffic between two addresses in both directions: packets are lost,
// open streams break, and dialling times out.
func (m *Memory) Cut(a, b string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cut[[2]string{a, b}], m.cut[[2]string{b, a}] = true, true
	for c := range m.conns {
		if c.connects(a, b) {
			c.abort()
		}
	}
}

// CutOneWay loses the packets from one address to another. Streams between the two
// break, and no new one can be opened.
func (m *Memory) CutOneWay(from, to string) {
	m.Cut(from, to)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.cut, [2]string{to, from})
}

// Lose sets a function that decides for every packet whether it is lost; nil ends that.
// It does not affect streams.
func (m *Memory) Lose(f func(from, to string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.losePacket = f
}

// Heal undoes Cut.
func (m *Memory) Heal(a, b string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.cut, [2]string{a, b})
	delete(m.cut, [2]string{b, a})
}

// Split cuts every address in one from every address in other.
func (m *Memory) Split(one, other []string) {
	for _, a := range one {
		for _, b := range other {
			m.Cut(a, b)
		}
	}
}

// HealAll undoes every Cut.
func (m *Memory) HealAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.cut)
}

// route returns the host at to, or nil if there is none. open says whether packets can
// reach it.
func (m *Memory) route(from, to string) (host *MemoryTransport, open bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hosts[to], !m.cut[[2]string{from, to}]
}

// isLost says whether the function set by Lose loses a packet.
func (m *Memory) isLost(from, to string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.losePacket != nil && m.losePacket(from, to)
}

func (m *Memory) remove(t *MemoryTransport) {
	m.mu.Lock()
	defer m.mu.Unlock()
	addr := t.addr.String()
	if m.hosts[addr] == t {
		delete(m.hosts, addr)
	}
	for c := range m.conns {
		if c.local == addr || c.remote == addr {
			c.abort()
		}
	}
}

// connect creates both ends of a stream.
func (m *Memory) connect(from, to string) (dialled, accepted *memoryConn) {
	a, b := net.Pipe()
	dialled = &memoryConn{Conn: a, network: m, local: from, remote: to}
	accepted = &memoryConn{Conn: b, network: m, local: to, remote: from}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns[dialled], m.conns[accepted] = struct{}{}, struct{}{}
	return dialled, accepted
}

// memoryConn is one end of a stream.
type memoryConn struct {
	net.Conn
	network       *Memory
	local, remote string
}

// Close implements net.Conn.
func (c *memoryConn) Close() error {
	c.network.mu.Lock()
	delete(c.network.conns, c)
	c.network.mu.Unlock()
	return c.Conn.Close()
}

// LocalAddr implements net.Conn.
func (c *memoryConn) LocalAddr() net.Addr { return memoryAddr(c.local) }

// RemoteAddr implements net.Conn.
func (c *memoryConn) RemoteAddr() net.Addr { return memoryAddr(c.remote) }

func (c *memoryConn) connects(a, b string) bool {
	return c.local == a && c.remote == b || c.local == b && c.remote == a
}

// abort closes the stream. The caller holds the lock of the network.
func (c *memoryConn) abort() {
	delete(c.network.conns, c)
	c.Conn.Close()
}

type memoryAddr string

func (memoryAddr) Network() string  { return "memory" }
func (a memoryAddr) String() string { return string(a) }

const packetQueue = 1024

var (
	errRefused = errors.New("connection refused")
	errDown    = errors.New("transport is shut down")
)

// MemoryTransport is one host of a Memory. It implements
// memberlist.NodeAwareTransport.
type MemoryTransport struct {
	network *Memory
	addr    netip.AddrPort
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

var _ memberlist.NodeAwareTransport = (*MemoryTransport)(nil)

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *MemoryTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.addr.Addr().AsSlice(), int(t.addr.Port()), nil
}

// WriteTo implements memberlist.Transport. Like UDP, it never blocks, and loses packets
// that cannot be delivered.
func (t *MemoryTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	now := time.Now()
	to, open := t.network.route(t.addr.String(), addr)
	if to == nil || !open || notify.Closed(t.closed) || t.network.isLost(t.addr.String(), addr) {
		return now, nil
	}
	p := &memberlist.Packet{Buf: append([]byte(nil), b...), From: net.UDPAddrFromAddrPort(t.addr), Timestamp: now}
	select {
	case to.packets <- p:
	default:
	}
	return now, nil
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *MemoryTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// DialTimeout implements memberlist.Transport.
func (t *MemoryTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	to, open := t.network.route(t.addr.String(), addr)
	_, back := t.network.route(addr, t.addr.String())
	open = open && back
	if to == nil && open {
		return nil, t.dialError(addr, errRefused)
	}
	if !open {
		select {
		case <-timer.C:
			return nil, t.dialError(addr, fmt.Errorf("no response in %v", timeout))
		case <-t.closed:
			return nil, t.dialError(addr, errDown)
		}
	}
	dialled, accepted := t.network.connect(t.addr.String(), addr)
	dialled.SetDeadline(time.Now().Add(timeout)) // memberlist replaces this deadline with its own
	var err error
	select {
	case to.streams <- accepted:
		return dialled, nil
	case <-to.closed:
		err = errRefused
	case <-t.closed:
		err = errDown
	case <-timer.C:
		err = fmt.Errorf("no response in %v", timeout)
	}
	dialled.Close()
	accepted.Close()
	return nil, t.dialError(addr, err)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *MemoryTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

func (t *MemoryTransport) dialError(addr string, err error) error {
	return &net.OpError{Op: "dial", Net: "tcp", Addr: memoryAddr(addr), Err: err}
}

// PacketCh implements memberlist.Transport.
func (t *MemoryTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *MemoryTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport. The host disappears without telling the
// others.
func (t *MemoryTransport) Shutdown() error {
	t.once.Do(func() {
		close(t.closed)
		t.network.remove(t)
	})
	return nil
}
