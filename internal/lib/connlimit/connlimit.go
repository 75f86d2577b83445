// Package connlimit bounds the connections of callers that have not authenticated.
//
// A full pool evicts the oldest connection of its busiest source. Refusing the new
// connection would let anybody lock others out by connecting and sending nothing.
package connlimit

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

// Pool is a bounded set of connections. It is safe for concurrent use.
type Pool struct {
	total, perSource int

	mu    sync.Mutex
	conns []*Conn // oldest first
}

// New returns a pool with two positive limits. A source is an IPv4 address or an IPv6 /64.
func New(total, perSource int) *Pool { return &Pool{total: total, perSource: perSource} }

// Conn is a connection that counts against its pool until it is released or closed.
type Conn struct {
	net.Conn
	pool   *Pool
	source string
	active atomic.Bool // it has received data
}

// Admit adds a connection. If that exceeds a limit, it closes another connection and
// returns the remote address of that one.
func (p *Pool) Admit(conn net.Conn) (admitted *Conn, evicted net.Addr) {
	admitted = &Conn{Conn: conn, pool: p, source: sourceOf(conn.RemoteAddr())}
	p.mu.Lock()
	victim := p.chooseVictim(admitted.source)
	p.removeLocked(victim)
	p.conns = append(p.conns, admitted)
	p.mu.Unlock()
	if victim == nil {
		return admitted, nil
	}
	_ = victim.Conn.Close()
	return admitted, victim.RemoteAddr()
}

// chooseVictim returns the connection to evict for a new one from source, or nil.
func (p *Pool) chooseVictim(source string) *Conn {
	var own []*Conn
	for _, c := range p.conns {
		if c.source == source {
			own = append(own, c)
		}
	}
	switch {
	case len(own) >= p.perSource:
		return oldestOfLargestGroup(own)
	case len(p.conns) >= p.total:
		return oldestOfLargestGroup(p.conns)
	}
	return nil
}

// oldestOfLargestGroup groups the silent connections of a source apart from its active
// ones, since a node may share its address with the program that opens them.
func oldestOfLargestGroup(conns []*Conn) *Conn {
	type group struct {
		source string
		active bool
	}
	groups, sizes := make([]group, len(conns)), make(map[group]int)
	for i, c := range conns {
		groups[i] = group{c.source, c.active.Load()}
		sizes[groups[i]]++
	}
	largest := slices.MaxFunc(groups, func(a, b group) int { return sizes[a] - sizes[b] })
	return conns[slices.Index(groups, largest)]
}

func (p *Pool) removeLocked(c *Conn) {
	p.conns = slices.DeleteFunc(p.conns, func(other *Conn) bool { return other == c })
}

func sourceOf(addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String())
	if ip, err := netip.ParseAddr(host); err == nil && ip.Unmap().Is6() {
		return netip.PrefixFrom(ip, 64).Masked().String()
	}
	return host
}

func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.active.Load() {
		c.active.Store(true)
	}
	return n, err
}

// Release takes the connection out of its pool and leaves it open.
func (c *Conn) Release() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.pool.removeLocked(c)
}

// Close releases and closes the connection.
func (c *Conn) Close() error {
	c.Release()
	return c.Conn.Close()
}
