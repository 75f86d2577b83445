package connlimit

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

type fakeConn struct {
	net.Conn
	from string
}

func (c fakeConn) Close() error { return nil }

func (c fakeConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.from))
}

func TestPoolEvictsFromTheBusiestSource(t *testing.T) {
	const none = "<nil>"
	p := New(4, 2)
	admit := func(from, want string) *Conn {
		t.Helper()
		conn, evicted := p.Admit(fakeConn{from: from})
		if got := fmt.Sprint(evicted); got != want {
			t.Errorf("%s evicted %s, want %s", from, got, want)
		}
		return conn
	}
	first := admit("192.0.2.1:1", none)
	admit("[2001:db8::1]:1", none)
	admit("[2001:db8::2]:1", none)
	admit("[2001:db8::3]:1", "[2001:db8::1]:1")
	admit("192.0.2.2:1", none)
	admit("192.0.2.3:1", "[2001:db8::2]:1").Release()
	admit("192.0.2.4:1", none)
	_ = first.Close()
	admit("192.0.2.5:1", none)
}
