package config

import (
	"net/netip"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

// These methods translate the settings for the parts of a node.

// BootstrapIntent returns what the settings say about running alone. It needs them without
// the defaults, which hide whether BootstrapExpect was set.
func (c *Config) BootstrapIntent() membership.Intent {
	expect, full := c.BootstrapExpect, *c
	full.SetDefaults()
	switch {
	case full.joinsOthers() || expect > 1:
		return membership.WithOthers
	case expect == 1:
		return membership.ExplicitlyAlone
	}
	return membership.ImplicitlyAlone
}

// Retention returns how much history every replica keeps while this node leads.
func (c *Config) Retention() registry.Retention {
	m := &c.Mail
	return registry.Retention{
		History: history.Limits{
			EndMS:      uint64(c.CertificateAge.Milliseconds()),
			EndMax:     uint32(c.CertificateMax),
			EventMS:    uint64(c.EventAge.Milliseconds()),
			EventMax:   uint32(c.EventMax),
			EventBytes: uint64(c.EventBytes),
		},
		Mail: mail.Limits{
			Messages:    uint32(m.Messages),
			Bytes:       uint64(m.Bytes),
			TotalBytes:  uint64(m.TotalBytes),
			MaxAttempts: uint32(m.MaxAttempts),
			TombstoneMS: uint64(m.TombstoneAge.Milliseconds()),
			Tombstones:  uint32(m.Tombstones),
			Dead:        uint32(m.Dead),
			DeadMS:      uint64(m.DeadAge.Milliseconds()),
		},
	}
}

// OwnerMailLimit returns the value for registry.LimitOwnerMail. By default one owner cannot fill the
// quota of a namespace.
func (c *Config) OwnerMailLimit() uint64 {
	switch {
	case c.Owners.MailBytes != 0:
		return uint64(c.Owners.MailBytes) // -1 becomes mail.NoOwnerLimit
	case c.Quotas.MailBytes != 0:
		return min(policy.DefaultOwnerMail, (uint64(c.Quotas.MailBytes)+3)/4) // rounded up, since 0 means the default
	}
	return policy.DefaultOwnerMail
}

// APILimits returns the limits of the HTTP API.
func (c *Config) APILimits() api.Limits {
	return api.Limits{
		MaxBody: c.MaxBody, MinTTL: c.MinTTL, MaxTTL: c.MaxTTL, DefaultTTL: c.DefaultTTL, MaxPingTTL: c.MaxPingTTL,
		MaxMessage: c.Mail.MaxMessage, Watches: c.MaxWatches, Sessions: c.MaxSessions,
		NamespaceWatches: c.Quotas.Watches, TenantShare: c.Quotas.TenantShare,
		OwnerLeases: c.Owners.Leases, OwnerSessions: c.Owners.Sessions, OwnerWatches: c.Owners.Watches,
		Memory: c.Memory,
	}
}

// DNSConfig returns the settings of the DNS server, without its node.
func (c *Config) DNSConfig() dns.Config {
	advertised, _ := netip.ParseAddr(c.Advertise) // a host name gives none
	return dns.Config{
		Addr: c.DNS.Addr, Zone: c.DNS.Zone, TTL: c.DNS.TTL, Namespaces: c.DNS.Namespaces, Unready: c.DNS.Unready, UDPSize: c.DNS.UDPSize, Recursors: c.DNS.Recursors,
		ConsulDatacenter: c.Consul.Datacenter, ConsulNamespace: c.Consul.Namespace, ConsulNode: c.Consul.Node,
		Secured: c.Security.SecretFile != "", Advertise: advertised, Registry: c.Registry, Logger: c.Logger.With("part", "dns"),
	}
}

// ConsulConfig returns the settings of the Consul API, without its node.
func (c *Config) ConsulConfig() consul.Config {
	return consul.Config{
		Datacenter: c.Consul.Datacenter, Namespace: c.Consul.Namespace, NodeName: c.Consul.Node, ShortIndexes: c.Consul.ShortIndexes,
		MinTTL: c.MinTTL, MaxTTL: c.MaxTTL, MaxWaiters: c.MaxWatches, Memory: c.Memory, Registry: c.Registry, Logger: c.Logger.With("part", "consul"),
	}
}
