package wire

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"strconv"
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

// SplitAddress returns the host, without brackets, and the port of a lease. Its address may be
// HOST:PORT; that port counts only if the lease has none. Other text, such as a URL, is returned
// as the host, so callers that dial it must check it.
func SplitAddress[P int | uint16](address string, port P) (string, P) {
	if !strings.Contains(address, ":") { // spares SplitHostPort the allocation of an error
		return BareHost(address), port
	}
	if host, text, err := net.SplitHostPort(address); err == nil {
		if own, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 16); err == nil || port != 0 && errors.Is(err, strconv.ErrRange) {
			return host, cmp.Or(port, P(own))
		}
	}
	return BareHost(address), port
}

// FormatAddress returns the address and port of a lease for people to read: HOST:PORT by the rule
// of SplitAddress, or "TEXT (port PORT)" for a URL, a path or other text that cannot take a port.
func FormatAddress(address string, port int) string {
	if port == 0 {
		return address
	}
	host, _ := SplitAddress(address, port)
	if _, err := netip.ParseAddr(host); err != nil && strings.ContainsAny(host, ":/") {
		return address + " (port " + strconv.Itoa(port) + ")"
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}
