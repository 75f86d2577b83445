package config

import (
	"testing"

	"github.com/hashicorp/go-sockaddr"
)

func TestLeaseHost(t *testing.T) {
	private, _ := sockaddr.GetPrivateIP() // "" on a machine without a network

	for _, tc := range []struct {
		name, advertise, http, raft, dns string
		want                             string
	}{
		{name: "loopback alone", http: "127.0.0.1:7700", raft: "127.0.0.1:7701"},
		{name: "IPv6 loopback", http: "[::1]:7700", raft: "localhost:7701"},
		{name: "advertised loopback", advertise: "localhost", http: ":7700", raft: ":7701"},
		{name: "advertised name", advertise: "n1.example", http: ":7700", raft: "10.0.0.1:7701", want: "n1.example"},
		{name: "all interfaces", http: "[::]:7700", raft: "127.0.0.1:7701", want: private},
		{name: "two networks", http: "192.0.2.1:7700", raft: "10.0.0.1:7701", want: "192.0.2.1"},
		{name: "only Raft", http: "127.0.0.1:7700", raft: "10.0.0.1:7701", want: "10.0.0.1"},
		{name: "only DNS", http: "127.0.0.1:7700", raft: "127.0.0.1:7701", dns: "10.0.0.1:53", want: "10.0.0.1"},
	} {
		c := Config{Advertise: tc.advertise, RaftAddr: tc.raft}
		c.DNS.Addr = tc.dns

		if got := c.LeaseHost(tc.http); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
