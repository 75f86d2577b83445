package clientsdk

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// hostOfTheNode is the address that leaves the host of a lease to the node.
const hostOfTheNode = "0.0.0.0"

// splitAddress separates the address of a service from its port. The port may be part of
// the address: HOST:PORT or :PORT, with an IPv6 address in brackets. An address of another
// form, such as a URL or the path of a socket, is returned unchanged. So is one whose port is
// out of range or differs from the given port: to the cluster, an address is free text.
//
// If there is a port and the address stands for all addresses of a machine, such as
// 0.0.0.0, splitAddress returns an empty host, because others cannot reach a service there.
func splitAddress(address string, port int) (host string, _ int) {
	host = strings.TrimSpace(address)
	if before, text, err := net.SplitHostPort(host); err == nil && isNumber(text) && !strings.Contains(before, "/") {
		own, err := transport.ParsePort(text)
		if err != nil || port != 0 && port != own {
			return address, port
		}
		host, port = before, own
	} else if ip, err := netip.ParseAddr(wire.BareHost(host)); err == nil && ip.Is6() {
		host = ip.String()
	}
	if ip, err := netip.ParseAddr(host); port != 0 && err == nil && ip.IsUnspecified() {
		host = ""
	}
	return host, port
}

func isNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// splitPatch applies splitAddress to the address of a patch.
func splitPatch(patch wire.Patch) wire.Patch {
	if patch.Address == nil {
		return patch
	}
	port := 0
	if patch.Port != nil {
		port = *patch.Port
	}
	address, port := splitAddress(*patch.Address, port)
	patch.Address = &address
	if port != 0 {
		patch.Port = &port
	}
	return patch
}

// orOwnAddress returns the address of a service that runs on this machine. If the service has
// a port and no address, that is the address from which this machine reaches the next
// endpoint of the rotation. Other machines must not dial a loopback address, so the node replaces that.
func (c *Client) orOwnAddress(ctx context.Context, address string, port int, endpoints *transport.Rotation) string {
	if address != "" || port == 0 {
		return address
	}

	ctx, cancel := context.WithTimeout(ctx, c.config.DialTimeout)
	defer cancel()
	own := c.ownAddress(ctx, c.nextEndpoint(endpoints))
	if ip, err := netip.ParseAddr(own); err == nil && ip.IsLoopback() {
		return hostOfTheNode
	}
	return own
}

// nextEndpoint returns the endpoint that will get the next request, unless it fails before.
func (c *Client) nextEndpoint(endpoints *transport.Rotation) *url.URL {
	if l := c.transport.CurrentLink(); l != nil {
		return l.Node.URL
	}
	n, _ := endpoints.Current()
	return n.URL
}

// addressTowards returns the address of this machine from which it reaches an endpoint, or
// "" if there is no route to it. Other clients of that endpoint can most likely reach this
// machine at the same address. Connecting a UDP socket sends no packet.
func addressTowards(ctx context.Context, endpoint *url.URL) string {
	port := cmp.Or(endpoint.Port(), transport.DefaultPort) // any port will do
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "udp", net.JoinHostPort(endpoint.Hostname(), port))
	if err != nil {
		return ""
	}
	defer conn.Close()
	host, _, _ := net.SplitHostPort(conn.LocalAddr().String())
	return host
}
