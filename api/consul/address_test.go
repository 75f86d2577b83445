package consul

import (
	"testing"

	"github.com/rollcall/rollcall/registry/lease"
)

// Consul's clients add the brackets when they join an address and a port.
func TestLeaseAddressHasNoBrackets(t *testing.T) {
	in := describeLease(&lease.Lease{Spec: lease.Spec{Service: "web", Address: "[2001:db8::5]", Port: 8080}})
	if got := in.service.Address; got != "2001:db8::5" {
		t.Errorf("the address is %s", got)
	}
}

func TestLeaseAddressHasNoPort(t *testing.T) {
	s := describeLease(&lease.Lease{Spec: lease.Spec{Service: "web", Address: "10.0.0.5:8080"}}).service
	if s.Address != "10.0.0.5" || s.Port != 8080 {
		t.Errorf("the address is %s, and the port %d", s.Address, s.Port)
	}
}
