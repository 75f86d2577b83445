package dns

import (
	"net/netip"
	"testing"

	"github.com/rollcall/rollcall/api"
)

func TestConsulService(t *testing.T) {
	startServer(t, Config{}).expect("consul.service.rollcall A", "NXDOMAIN")

	f := startServer(t, Config{Zone: "consul"})
	f.expect("consul.service.consul A", "127.0.0.1")
	f.expect("consul.service.consul SRV", "NODATA")
	f.setStatus(api.Status{NeverCaughtUp: true})
	f.expect("consul.service.consul A", "SERVFAIL")

	for advertised, want := range map[string]string{"10.0.0.1": "10.0.0.1", "n1.example": "n1.example.", "": "127.0.0.1"} {
		everywhere := func() (netip.AddrPort, string) { return netip.MustParseAddrPort("[::]:8500"), advertised }
		startServer(t, Config{ConsulAPI: everywhere}).expect("consul.service.rollcall A", want)
	}
}
