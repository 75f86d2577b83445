package config

import (
	"fmt"
	"net"
	"slices"
	"strings"
)

// LocalOnly reports whether the node serves only its own machine. Such a node admits every client,
// so it opens no port beyond loopback, and refuses requests that came through a proxy.
func (s *Security) LocalOnly() bool { return s.SecretFile == "" && !s.Insecure }

// RefusesTicketKeys reports whether the node refuses new ticket keys. Tickets are for visitors, who
// reach a local node through a proxy that the node may not notice. A node for development has no visitors.
func (c *Config) RefusesTicketKeys() bool {
	forDevelopment := c.Dev || c.Demo || c.Throwaway
	return c.Security.LocalOnly() && !forDevelopment
}

// Exposure describes each setting that lets other machines reach the node. A host name other than
// localhost counts, because it may resolve to another address at the next start.
func (c *Config) Exposure() (settings []string) {
	httpAddr := c.HTTPAddr
	if c.HTTPListener != nil {
		httpAddr = c.HTTPListener.Addr().String()
	}

	for _, port := range []struct{ setting, addr string }{
		{"http-addr", httpAddr},
		{"raft-addr", c.RaftAddr},
		{"gossip-addr", c.GossipAddr},
		{"consul-addr", c.Consul.Addr},
		{"dns-addr", c.DNS.Addr},
		{"monitor-addr", c.MonitorAddr},
	} {
		host, _, err := net.SplitHostPort(port.addr) // fails if the port is off, or if Validate refuses the address
		if err == nil && !isLoopback(host) {
			settings = append(settings, fmt.Sprintf("%s %q is not on loopback", port.setting, port.addr))
		}
	}

	if slices.ContainsFunc(c.AllowedHosts, func(host string) bool { return strings.TrimSpace(host) != "" }) {
		settings = append(settings, "allowed-hosts is set")
	}
	return settings
}

const exposureRefusal = `without a secret, a node serves only its own machine, but %s.
Make one secret, and give it to every node. If the cluster already runs, begin with --secret-mode permit.
    rollcall secret new --out cluster.secret
    export ROLLCALL_SECRET_FILE=cluster.secret    # or add --secret-file cluster.secret
Or, on a trusted network, give all rights to everybody who reaches this node:
    export ROLLCALL_INSECURE=true                 # or add --insecure

A container does not see these exports. With the image, make and use a secret like this:
    docker run --rm -v rollcall-secret:/data rollcall:local secret new --out /data/cluster.secret
    docker run -p 7700:7700 -v rollcall-secret:/secret:ro -e ROLLCALL_SECRET_FILE=/secret/cluster.secret rollcall:local
Or publish its port only on loopback:
    docker run -p 127.0.0.1:7700:7700 -e ROLLCALL_INSECURE=true rollcall:local`

// checkExposure refuses a node that other machines could use without credentials, unless its operator has asked for that.
func (c *Config) checkExposure() error {
	if err := c.checkSecretIsKept(); err != nil {
		return err // this cluster has a secret, so the advice to make one would mislead
	}

	exposure := c.Exposure()
	if !c.Security.LocalOnly() || len(exposure) == 0 {
		return nil
	}
	return fmt.Errorf(exposureRefusal, strings.Join(exposure, ", "))
}
