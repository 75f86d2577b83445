package dns

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func (f *fixture) registerAt(address string, port uint16) {
	spec := lease.Spec{Service: "web", Address: address, Port: port}
	f.apply(&registry.Grant{NS: "default", ID: fmt.Sprint("web-", port), Spec: spec, TTL: 10_000})
}

func TestInstancesOnOneAddressKeepTargetsOfTheirOwn(t *testing.T) {
	for address, label := range map[string]string{"10.0.0.1": "0a000001", "fd00::1": "fd000000000000000000000000000001"} {
		f := startServer(t, Config{Zone: "z"})
		glue, first, second := "+"+address+", ", "1 1 80 "+label+".0050.addr.z.", "1 1 8081 "+label+".1f91.addr.z."

		f.registerAt(address, 80)
		f.expect("web.service.z SRV", glue+first)
		f.registerAt(address, 8081)
		f.expect("web.service.z SRV", glue+glue+first+", "+second)
		f.drain("web-80")
		f.expect("web.service.z SRV", glue+second)
	}
}

func TestTargetsResolveWithAndWithoutAPort(t *testing.T) {
	f := startServer(t, Config{Zone: "z"})
	for _, name := range []string{"0a000001.addr", "0a000001.1f91.addr", "0A000001.1F91.addr.dc1"} {
		f.expectWithParents(name+".z", "10.0.0.1")
	}
	f.expect("fd000000000000000000000000000001.1f91.addr.z AAAA", "fd00::1")

	for _, name := range []string{"0a000001.50", "0a000001.port", "1f91.0a000001", "1f91.1f91", "0a000001.1f91.1f91", "x.0a000001.1f91"} {
		f.expect(name+".addr.z A", "NXDOMAIN")
	}
}

func TestTheDocumentedNumberOfTargetsFits(t *testing.T) {
	for _, c := range []struct {
		edns              uint16
		records, withGlue int
	}{{0, 10, 7}, {1232, 25, 18}, {8192, 173, 129}} {
		f := startServer(t, Config{})
		query := newQuery("web.service.rollcall SRV")
		options := 0
		if c.edns != 0 {
			query.SetEdns0(c.edns, false)
			options = 1
		}

		for n := 1; n <= c.records+1; n++ {
			f.registerAt("10.0.0.1", uint16(60000+n))
			reply := f.exchange("udp", query)
			if glue := len(reply.Extra) - options; reply.Truncated != (n > c.records) || (glue == n) != (n <= c.withGlue) {
				t.Errorf("%+v, %d instances: %d records, %d of glue, TC %v", c, n, len(reply.Answer), glue, reply.Truncated)
			}
		}
	}
}
