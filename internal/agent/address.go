package agent

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/hashicorp/go-sockaddr"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/backoff"
)

const (
	findAddressWithin = 2 * time.Second  // for DNS, and for a node on loopback that is starting, too
	askClusterWithin  = 10 * time.Second // for such a node if it is slow
)

// FindAddress returns the address under which other machines most likely reach this one: the one
// from which it reaches the cluster, or else its private address. That is the loopback address only
// for a cluster that is known to live on loopback, as that of `rollcall dev` does.
func FindAddress(ctx context.Context, client *clientsdk.Client, endpoints []string) (string, error) {
	resolving, cancel := context.WithTimeout(ctx, findAddressWithin)
	defer cancel()
	var loopback netip.Addr
	for _, endpoint := range endpoints {
		switch source := sourceAddress(resolving, endpoint); {
		case source.IsLoopback():
			loopback = source
		case source.IsGlobalUnicast():
			return source.String(), nil
		}
	}
	private, _ := sockaddr.GetPrivateIP() // "" after an error
	switch {
	case loopback.IsValid() && (private == "" || !spansMachines(ctx, client)):
		return loopback.String(), nil
	case private == "":
		return "", errors.New("found no address of this machine: name the one by which others reach it with --advertise")
	}
	return private, nil
}

// sourceAddress asks the routing table for the address from which an endpoint is reached. It sends
// nothing to the endpoint.
func sourceAddress(ctx context.Context, endpoint string) netip.Addr {
	if !strings.Contains(endpoint, "://") {
		endpoint = "//" + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return netip.Addr{}
	}
	for _, network := range []string{"udp4", "udp6"} { // more programs listen on IPv4
		if conn, err := new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(u.Hostname(), "9")); err == nil {
			conn.Close()
			local, _ := netip.ParseAddrPort(conn.LocalAddr().String()) // a connection has an address and a port
			return local.Addr()
		}
	}
	return netip.Addr{}
}

// spansMachines tells whether a cluster that is reached on loopback may be meant for other machines.
// One that has tokens or does not respond may be, and those must never be told to dial loopback.
func spansMachines(ctx context.Context, client *clientsdk.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, askClusterWithin)
	defer cancel()
	var cluster wire.Cluster
	for began := time.Now(); ; {
		_, _, err := client.Do(ctx, http.MethodGet, wire.PathCluster, nil, nil, &cluster)
		if err == nil {
			break
		}
		if !clientsdk.IsRetryable(err) || time.Since(began) > findAddressWithin || !backoff.Sleep(ctx, findAddressWithin/20) {
			return true
		}
	}
	for _, n := range cluster.Nodes {
		if addr, err := netip.ParseAddrPort(n.RaftAddr); n.RaftAddr != "" && (err != nil || !addr.Addr().IsLoopback()) {
			return true
		}
	}
	return false
}
