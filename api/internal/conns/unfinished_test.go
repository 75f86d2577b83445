package conns

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestUnfinishedAreCountedByAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUnfinished(func() int { return 1 }, func(netip.Addr, int) {})
		var places []*place
		for _, addr := range []string{"192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"} {
			c, _ := net.Pipe()
			places = append(places, u.addConn(c, netip.MustParseAddr(addr)))
		}
		time.Sleep(time.Minute)
		for i, p := range places {
			if p.left.Load() != (i == 2) {
				t.Errorf("connection %d: closed is %v", i, p.left.Load())
			}
			p.abandon()
		}
		if len(u.byAddr) != 0 {
			t.Errorf("%d addresses are still remembered", len(u.byAddr))
		}
	})
}
