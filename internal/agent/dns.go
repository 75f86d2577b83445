package agent

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog/ownhost"
)

const (
	// viewWithin is how long queries wait in the socket after a start, so that they get records instead
	// of SERVFAIL. Resolvers wait at least that long.
	viewWithin = time.Second
	// replacedViewWithin takes its place with KeepListed, because Compose often replaces the node together
	// with the agent. nginx waits 30 s for a response, but fails its requests at a SERVFAIL.
	replacedViewWithin = 20 * time.Second
)

// openDNS binds the ports of DNS, if it has an address.
func (a *Agent) openDNS() (err error) {
	c := a.cfg.DNS
	if c.Addr == "" {
		return nil
	}
	c.View, c.Registry, c.Logger = a.api.View(), a.metrics.registry, a.cfg.Logger
	if c.ConsulDatacenter, c.ConsulNamespace = a.cfg.Datacenter, a.cfg.Namespace; c.ConsulNamespace != "" {
		c.Namespaces = []string{c.ConsulNamespace}
	}
	c.Advertise, _ = netip.ParseAddr(a.cfg.Address) // a host name gives none
	bound, _ := netip.ParseAddrPort(a.Addr())       // a listener has an IP address and a port
	c.ConsulAPI = func() (netip.AddrPort, string) { return bound, *a.address.Load() }
	if a.dns, err = dns.Listen(c); err != nil {
		return fmt.Errorf("%w; stop the process that uses it, or choose another --dns-addr", err)
	}
	a.api.SetDNSAddr(a.dns.Addr())
	a.cfg.Logger.Info("listening for DNS", "address", a.dns.Addr(), "zone", c.Zone)
	return nil
}

// namesInDNS returns the names under which DNS hands out the agent's port.
func (a *Agent) namesInDNS() ownhost.Names {
	return ownhost.Names{
		Zone: a.cfg.DNS.Zone, Datacenter: a.cfg.Datacenter, Namespace: cmp.Or(a.cfg.Namespace, wire.DefaultNS), Node: a.cfg.Node,
		Advertised: func() string { return *a.address.Load() },
	}
}

// serveDNS serves until stop is called. It outlasts the other parts, because the programs of the
// machine still resolve names while the agent leaves the cluster.
func (a *Agent) serveDNS() (stop func()) {
	within := viewWithin
	if a.cfg.KeepListed {
		within = replacedViewWithin
	}

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-a.Ready():
		case <-ctx.Done():
		case <-time.After(within):
		}
		a.dns.Run(ctx)
	}()
	return func() { cancel(); <-done }
}
