package node

import (
	"context"
	"fmt"
	"net"

	"github.com/rollcall/rollcall/gossip"
)

// OpenWhenResolved is Open after waiting until the advertised name resolves: the DNS record of a
// pod appears some time after its start. It reports invalid settings without waiting, and
// returns ctx.Err() if ctx ends first.
func OpenWhenResolved(ctx context.Context, cfg Config, resolver gossip.Resolver) (n *Node, err error) {
	full := cfg
	full.withDefaults()
	if err := full.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	var port startupPort
	defer func() { port.release(n) }()
	if full.Advertise != "" {
		if host, _, _ := net.SplitHostPort(full.HTTPAddr); host != full.Advertise {
			port.open(ctx, cfg)
		}
		if err := cfg.resolveAdvertised(ctx, resolver, &full); err != nil {
			return nil, err
		}
	}
	if port.open(ctx, cfg); port.listener != nil {
		cfg.HTTPListener = port.listener
	}
	return Open(cfg)
}

// resolveAdvertised waits for the advertised name, and puts its address in its place. full is c
// with its defaults.
func (c *Config) resolveAdvertised(ctx context.Context, resolver gossip.Resolver, full *Config) error {
	ip, err := gossip.AwaitAdvertised(ctx, resolver, full.Advertise, full.Logger)
	if err != nil {
		return err
	}
	// A second lookup could reach a DNS server that still caches the failure.
	c.advertisedIP = ip.String()
	for _, addr := range []*string{&c.HTTPAddr, &c.RaftAddr, &c.GossipAddr, &c.DNS.Addr, &c.Consul.Addr} {
		if host, port, err := net.SplitHostPort(*addr); err == nil && host == full.Advertise {
			*addr = net.JoinHostPort(c.advertisedIP, port)
		}
	}
	return nil
}
