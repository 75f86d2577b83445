package config

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-sockaddr"
	"github.com/rollcall/rollcall/internal/incident/notify"
)

// splitAdvertised returns the host of an advertised address, which may have brackets and a
// port. An address that stands for all addresses, such as 0.0.0.0, reaches nobody: the host
// is then empty, as if none was set.
func splitAdvertised(addr string) (host, port string) {
	addr = strings.TrimSpace(addr)
	host, port, err := net.SplitHostPort(addr)
	if _, notNumber := strconv.ParseUint(port, 10, 16); err != nil || port != "" && notNumber != nil {
		host, port = addr, ""
		if inner, ok := strings.CutPrefix(addr, "["); ok {
			host = strings.TrimSuffix(inner, "]")
		}
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = ""
	}
	return host, port
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// AdvertisedHost returns the host by which other nodes reach a port that is bound to that address.
func (c *Config) AdvertisedHost(bound string) (string, error) {
	if c.Advertise != "" {
		return c.Advertise, nil
	}
	host, _, err := net.SplitHostPort(bound)
	if err != nil {
		return "", fmt.Errorf("split bound address: %w", err)
	}
	ip := net.ParseIP(host)
	if host != "" && (ip == nil || !ip.IsUnspecified()) {
		return host, nil
	}
	private, err := sockaddr.GetPrivateIP()
	if err != nil || private == "" {
		return "", fmt.Errorf("no private address found for %s: name the address by which other nodes reach this one with --advertise", bound)
	}
	return private, nil
}

// AdvertisedAddr joins the advertised host with the port that was bound.
func (c *Config) AdvertisedAddr(bound string) (string, error) {
	host, err := c.AdvertisedHost(bound)
	if err != nil {
		return "", err
	}
	if _, port, err := net.SplitHostPort(bound); err == nil {
		return net.JoinHostPort(host, port), nil
	}
	return host, nil
}

// LeaseHost returns the host by which other machines reach the programs on this machine, if the HTTP
// port is bound to that address. Any port that is open to other machines can pass leases on to them, so
// the result is the first advertised host that is not loopback. It is "" for a node on loopback alone.
//
// resolved is the IP address of an advertised name, or "". It replaces the name, which DNS could not
// list beside the addresses of other instances.
func (c *Config) LeaseHost(httpBound, resolved string) string {
	if c.Advertise != "" && resolved != "" && !isLoopback(resolved) {
		return resolved
	}

	for _, bound := range []string{httpBound, c.RaftAddr, c.GossipAddr, c.Consul.Addr, c.DNS.Addr} {
		host, err := c.AdvertisedHost(bound) // fails if the port is off
		if err != nil || isLoopback(host) {
			continue
		}

		if boundHost, _ := splitAdvertised(bound); c.Advertise == "" && boundHost == "" {
			interfaces, _ := sockaddr.GetAllInterfaces() // AdvertisedHost has just read them
			return preferIPv4(host, interfaces)
		}
		return host
	}
	return ""
}

// preferIPv4 replaces an IPv6 address by an IPv4 address of the same interface, if there is one,
// because many programs listen only on IPv4.
func preferIPv4(host string, interfaces sockaddr.IfAddrs) string {
	i := slices.IndexFunc(interfaces, func(a sockaddr.IfAddr) bool { return ipOf(a).String() == host })
	if i < 0 || ipOf(interfaces[i]).To4() != nil {
		return host
	}

	for _, other := range interfaces {
		if ip := ipOf(other); other.Name == interfaces[i].Name && ip.To4() != nil && ip.IsGlobalUnicast() {
			return ip.String()
		}
	}
	return host
}

func ipOf(a sockaddr.IfAddr) net.IP { return *(*sockaddr.ToIPAddr(a.SockAddr)).NetIP() }

// ReplaceHost puts an IP address in place of a host name in the addresses to listen on.
func (c *Config) ReplaceHost(name, ip string) {
	for _, addr := range []*string{&c.HTTPAddr, &c.RaftAddr, &c.GossipAddr, &c.DNS.Addr, &c.Consul.Addr} {
		if host, port, err := net.SplitHostPort(*addr); err == nil && host == name {
			*addr = net.JoinHostPort(ip, port)
		}
	}
}

// HostNames returns the names by which clients may call this node.
func (c *Config) HostNames() []string {
	if c.Security.LocalOnly() {
		return []string{c.Advertise} // the default NodeID is the name by which other machines call a proxy on this one
	}
	return append([]string{c.Advertise, c.NodeID}, c.AllowedHosts...)
}

// noDashboard is the value of dashboard-url that turns links off.
const noDashboard = "off"

// Dashboard returns where the links in messages lead, if the HTTP port is bound to that address.
func (c *Config) Dashboard(bound string) notify.Dashboard {
	if c.DashboardURL != "" {
		d, _ := notify.ParseDashboard(c.DashboardURL) // empty for noDashboard
		return d
	}
	scheme := "http://"
	if c.Security.ServesTLS() {
		scheme = "https://"
	}
	addr, _ := c.AdvertisedAddr(bound) // a node without an address does not start
	return notify.DashboardOf(scheme + addr)
}
