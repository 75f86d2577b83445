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
func OpenWhenResolved(ctx context.Context, cfg Config, resolver gossip.Resolver) (*Node, error) {
	full := cfg
	full.withDefaults()
	if full.Advertise == "" {
		return Open(cfg)
	}
	if err := full.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	ip, err := gossip.AwaitAdvertised(ctx, resolver, full.Advertise, full.Logger)
	if err != nil {
		return nil, err
	}
	// A second lookup could reach a DNS server that still caches the failure.
	cfg.advertisedIP = ip.String()
	for _, addr := range []*string{&cfg.HTTPAddr, &cfg.RaftAddr, &cfg.GossipAddr, &cfg.DNS.Addr, &cfg.Consul.Addr} {
		if host, port, err := net.SplitHostPort(*addr); err == nil && host == full.Advertise {
			*addr = net.JoinHostPort(cfg.advertisedIP, port)
		}
	}
	return Open(cfg)
}
