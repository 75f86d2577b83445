package config

import (
	"net"
	"testing"

	"github.com/hashicorp/go-sockaddr"
)

func TestLeaseHost(t *testing.T) {
	private, _ := sockaddr.GetPrivateIP() // "" on a machine without a network
	interfaces, _ := sockaddr.GetAllInterfaces()
	private = preferIPv4(private, interfaces)

	for _, tc := range []struct {
		name, advertise, resolved, http, raft, dns string
		want                                       string
	}{
		{name: "loopback alone", http: "127.0.0.1:7700", raft: "127.0.0.1:7701"},
		{name: "IPv6 loopback", http: "[::1]:7700", raft: "localhost:7701"},
		{name: "advertised loopback", advertise: "localhost", http: ":7700", raft: ":7701"},
		{name: "advertised name", advertise: "n1.example", resolved: "10.0.0.9", http: ":7700", raft: "10.0.0.1:7701", want: "10.0.0.9"},
		{name: "a name that is loopback here", advertise: "n1", resolved: "127.0.1.1", http: ":7700", raft: ":7701", want: "n1"},
		{name: "all interfaces", http: "[::]:7700", raft: "127.0.0.1:7701", want: private},
		{name: "bound to IPv6", http: "[fd00::2]:7700", raft: "127.0.0.1:7701", want: "fd00::2"},
		{name: "two networks", http: "192.0.2.1:7700", raft: "10.0.0.1:7701", want: "192.0.2.1"},
		{name: "only Raft", http: "127.0.0.1:7700", raft: "10.0.0.1:7701", want: "10.0.0.1"},
		{name: "only DNS", http: "127.0.0.1:7700", raft: "127.0.0.1:7701", dns: "10.0.0.1:53", want: "10.0.0.1"},
	} {
		c := Config{Advertise: tc.advertise, RaftAddr: tc.raft}
		c.DNS.Addr = tc.dns

		if got := c.LeaseHost(tc.http, tc.resolved); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestGuessedLeaseHostPrefersIPv4(t *testing.T) {
	on := func(name, cidr string) sockaddr.IfAddr {
		return sockaddr.IfAddr{SockAddr: sockaddr.MustIPAddr(cidr), Interface: net.Interface{Name: name}}
	}
	interfaces := sockaddr.IfAddrs{
		on("docker0", "172.17.0.1/16"),
		on("eth0", "fd00::2/64"), on("eth0", "169.254.0.7/16"), on("eth0", "198.51.100.2/24"), on("eth0", "10.0.0.2/24"),
		on("wg0", "fd07::1/64"),
	}

	for host, want := range map[string]string{"fd00::2": "198.51.100.2", "10.0.0.2": "10.0.0.2", "fd07::1": "fd07::1"} {
		if got := preferIPv4(host, interfaces); got != want {
			t.Errorf("%s: got %s, want %s", host, got, want)
		}
	}
}
