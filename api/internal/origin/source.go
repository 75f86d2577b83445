package origin

import (
	"net/http"
	"net/netip"
	"strings"
)

// Source returns the address that a request comes from: the first that is not loopback among those of
// its X-Forwarded-For headers, or else the peer of its connection. The client can forge the headers, so
// the result may fill in what the client could have sent anyway, and must not decide about access.
func Source(peer netip.Addr, forwardedFor ...string) netip.Addr {
	for _, header := range forwardedFor {
		for hop := range strings.SplitSeq(header, ",") {
			if ip := parseHop(hop); ip.IsValid() && !isLocal(ip) {
				return ip
			}
		}
	}

	return peer.Unmap().WithZone("")
}

// SourceOf returns the Source of a request.
func SourceOf(r *http.Request) netip.Addr {
	return Source(parseHop(r.RemoteAddr), r.Header["X-Forwarded-For"]...)
}

// parseHop returns the IP address of IP or IP:PORT, and the zero value for other text. It drops the
// zone, which names an interface of one machine.
func parseHop(text string) netip.Addr {
	text = strings.TrimSpace(text)
	if withPort, err := netip.ParseAddrPort(text); err == nil {
		return withPort.Addr().Unmap().WithZone("")
	}

	ip, _ := netip.ParseAddr(strings.Trim(text, "[]"))
	return ip.Unmap().WithZone("")
}
