package wire

import (
	"net/netip"
	"strings"
)

// BareHost removes the brackets from an IP address such as [2001:db8::5], so that it can be
// passed to net.JoinHostPort. The address of a lease is free text; any other text is returned
// unchanged.
func BareHost(address string) string {
	inner, opened := strings.CutPrefix(address, "[")
	inner, closed := strings.CutSuffix(inner, "]")
	if !opened || !closed {
		return address
	}
	if _, err := netip.ParseAddr(inner); err != nil {
		return address
	}
	return inner
}
