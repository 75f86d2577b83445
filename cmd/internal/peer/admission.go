package peer

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// arrivals holds the accepted connections whose handshake is not over. When there are too
// many, the oldest of the largest group gives way. Refusing the new one would let anybody
// keep the other nodes out by saying nothing. The zero value is ready for use.
type arrivals struct {
	mu      sync.Mutex
	waiting []arrival // oldest first; at most handshakesMax
}

type arrival struct {
	conn  net.Conn
	group arrivalGroup
}

// arrivalGroup counts the silent connections of a host apart from its others, since a node
// may share its address with the program that opens them.
type arrivalGroup struct {
	host  string // or its IPv6 /64
	begun bool   // the first bytes have arrived
}

// addConn adds a connection. It returns the one that has lost its place for it, or nil.
func (a *arrivals) addConn(conn net.Conn) (displaced net.Conn) {
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	if ip, err := netip.ParseAddr(host); err == nil && ip.Unmap().Is6() {
		host = netip.PrefixFrom(ip, 64).Masked().String()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.waiting) >= handshakesMax {
		sizes := make(map[arrivalGroup]int)
		for _, w := range a.waiting {
			sizes[w.group]++
		}
		displaced = slices.MaxFunc(a.waiting, func(x, y arrival) int { return sizes[x.group] - sizes[y.group] }).conn
		a.removeLocked(displaced)
	}
	a.waiting = append(a.waiting, arrival{conn, arrivalGroup{host: host}})
	return displaced
}

// markBegun records that the first bytes of a connection have arrived.
func (a *arrivals) markBegun(conn net.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.waiting {
		if a.waiting[i].conn == conn {
			a.waiting[i].group.begun = true
		}
	}
}

func (a *arrivals) removeConn(conn net.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.removeLocked(conn)
}

func (a *arrivals) removeLocked(conn net.Conn) {
	a.waiting = slices.DeleteFunc(a.waiting, func(w arrival) bool { return w.conn == conn })
}

// admitConn serves a connection in a goroutine, or closes it if the port has too many.
func (p *Port) admitConn(conn net.Conn) {
	if p.conns.count() >= connsMax {
		p.warnAbout(conn.RemoteAddr().String(), "too many connections of peers", "limit", connsMax)
		_ = conn.Close()
		return
	}
	owned, ok := p.conns.add(conn)
	if !ok {
		return
	}
	if displaced := p.arrivals.addConn(owned); displaced != nil {
		p.warnAbout(displaced.RemoteAddr().String(), "too many peers connect at the same time", "limit", handshakesMax)
		_ = displaced.Close()
	}
	p.handshakes <- struct{}{} // waits only for a goroutine whose handshake is over or was closed
	if !p.startGoroutine(func() { p.serveConn(owned) }) {
		p.endHandshake(owned)
	}
}

// endHandshake gives back the place that admitConn has taken.
func (p *Port) endHandshake(conn net.Conn) {
	p.arrivals.removeConn(conn)
	<-p.handshakes
}
