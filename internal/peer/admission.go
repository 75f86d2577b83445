package peer

import (
	"net"

	"github.com/rollcall/rollcall/internal/lib/connlimit"
)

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
	arrival, evicted := p.arrivals.Admit(owned)
	if evicted != nil {
		p.warnAbout(evicted.String(), "too many peers connect at the same time", "limit", handshakesMax)
	}
	p.handshakes <- struct{}{} // waits only for a goroutine whose handshake is over or was closed
	if !p.startGoroutine(func() { p.serveConn(arrival) }) {
		p.endHandshake(arrival)
	}
}

// endHandshake gives back the place that admitConn has taken.
func (p *Port) endHandshake(conn *connlimit.Conn) {
	conn.Release()
	<-p.handshakes
}

// limitPlain counts a connection against plainMax unless it has authenticated. Anybody can
// send a hello in plain text, so such connections must not use up connsMax.
func (p *Port) limitPlain(conn net.Conn) net.Conn {
	if _, authenticated := conn.(*secureConn); authenticated {
		return conn
	}
	limited, evicted := p.plain.Admit(conn)
	if evicted != nil {
		p.warnAbout(evicted.String(), "too many plain-text connections on the peer port; let only nodes reach it",
			"limit", plainMax, "limit_per_source", plainPerSource)
	}
	return limited
}
