// Package ownhost lets a Consul port accept the names under which rollcall's DNS hands it out.
package ownhost

import (
	"cmp"
	"encoding/hex"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// Names has the parts of those names.
type Names struct {
	Zone                        string // of the process's own DNS, or ""; the zone consul always counts
	Datacenter, Namespace, Node string
	Advertised                  func() string // the address of the machine
}

// Admit replaces such a name in the Host header with the address that the client has reached, which
// the check of Host in next accepts. No web page can rebind these names, since their zone is private.
func (n Names) Admit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok && n.contains(r.Host, local.AddrPort().Addr()) {
			r.Host = local.String()
		}
		next.ServeHTTP(w, r)
	})
}

// portLabel matches the port in the target of an SRV record, HEX.PORT.addr.
var portLabel = regexp.MustCompile(`^([0-9a-f]+)\.[0-9a-f]{4}\.addr\b`)

func (n Names) contains(host string, local netip.Addr) bool {
	host, _, _ = strings.Cut(host, ":")
	for _, zone := range []string{"consul", cmp.Or(n.Zone, "consul")} {
		name, ok := strings.CutSuffix(fold(host), "."+fold(zone))
		if !ok {
			continue
		}
		name = portLabel.ReplaceAllString(name, "$1.addr")
		advertised, _ := netip.ParseAddr(n.Advertised()) // a host name gives none, and is its own SRV target
		own := []string{"consul.service", fold(n.Node) + ".node", addressName(local), addressName(cmp.Or(advertised, local))}
		dc := "." + fold(n.Datacenter)
		if name == "consul.service."+fold(n.Namespace)+".ns" ||
			slices.ContainsFunc(own, func(o string) bool { return name == o || name == o+dc || name == o+dc+".dc" }) {
			return true
		}
	}
	return false
}

func fold(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func addressName(addr netip.Addr) string { return hex.EncodeToString(addr.Unmap().AsSlice()) + ".addr" }
