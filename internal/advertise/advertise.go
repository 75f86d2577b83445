// Package advertise has the rule by which `rollcall agent` and `rollcall run` replace a loopback
// address: only a cluster that is confined to loopback gets one, and any other the private address.
package advertise

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/hashicorp/go-sockaddr"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// IsConfined reports whether all nodes of a cluster are on loopback. After an error, as from a cluster
// that has tokens, it may be meant for other machines.
func IsConfined(ctx context.Context, client *clientsdk.Client) (bool, error) {
	var cluster wire.Cluster
	if _, _, err := client.Do(ctx, http.MethodGet, wire.PathCluster, nil, nil, &cluster); err != nil {
		return false, err
	}
	for _, n := range cluster.Nodes {
		if addr, err := netip.ParseAddrPort(n.RaftAddr); n.RaftAddr != "" && (err != nil || !addr.Addr().IsLoopback()) {
			return false, nil
		}
	}
	return true, nil
}

// PrivateAddress returns the private address of this machine, or the zero value.
func PrivateAddress() netip.Addr {
	private, _ := sockaddr.GetPrivateIP() // "" after an error
	addr, _ := netip.ParseAddr(private)
	return addr
}
