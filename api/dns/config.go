// Package dns answers DNS queries for the services of the registry, over UDP and TCP.
//
// The server is authoritative for one zone and reads the local replica, or an agent's view. It recurses
// for no client, and only looks up the targets of its own records, if it has recursors.
// docs/reference/dns.md lists the names and the answers.
package dns

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	records "github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry"
)

// The defaults of a Config.
const (
	DefaultZone    = "rollcall."
	DefaultUDPSize = 1232 // fits the smallest MTU of IPv6
)

// The values of Config.Unready.
const (
	UnreadyOmit = "omit"
	UnreadyLast = "last"
)

const (
	maxTTL        = 24 * time.Hour
	maxUDPSize    = 8192
	maxZoneLength = 128 // leaves room for the names in the zone

	consulZone = "consul."
)

// Node is the part of api.Node that the server reads.
type Node interface {
	View(func(r *registry.Replica, mono time.Duration))
	Status() api.Status
}

// Config is what a Server is made of.
type Config struct {
	// Addr is the host and port for UDP and TCP. Port 0 takes one that is free for both.
	Addr string
	Zone string // DefaultZone when empty
	// TTL is how long resolvers may keep a record, in whole seconds. They name a dead
	// instance for that much longer.
	TTL time.Duration
	// Namespaces are the only namespaces that are served; all are when it is empty.
	Namespaces []string
	// Secured says that the cluster has a secret. Namespaces must then not be empty.
	Secured bool
	// Unready says what becomes of draining and held instances; UnreadyOmit when empty.
	Unready string
	// UDPSize is the largest answer over UDP in bytes. When 0 it is 8192 for a client on loopback that accepts as much,
	// and otherwise DefaultUDPSize: larger answers travel in fragments, which some networks drop.
	UDPSize int
	// Advertise is the address in the NS record if Addr names all interfaces; loopback
	// when it is not set.
	Advertise netip.Addr
	// Recursors are asked in this order for the addresses of the host names outside the zone to
	// which CNAME and SRV records point. Each is an IP address with or without a port.
	Recursors []string

	// The names of the Consul API, with its defaults. Names of nodes, and names with the
	// datacenter, are looked up in ConsulNamespace.
	ConsulDatacenter, ConsulNamespace, ConsulNode string
	// ConsulAPI returns the address at which this process serves the Consul API, and the host that
	// it advertises. It is nil without that API.
	ConsulAPI func() (bound netip.AddrPort, advertised string)

	Node     Node
	View     backend.View          // replaces Node on an agent; it has ConsulNamespace
	Registry prometheus.Registerer // takes the metrics; may be nil
	Logger   *slog.Logger          // discarded when nil
	Failing  *failing.Tasks        // gets the failures of the sockets; may be nil
}

func (c Config) withDefaults() Config {
	c.Zone = dns.CanonicalName(cmp.Or(c.Zone, DefaultZone))
	c.Unready = cmp.Or(c.Unready, UnreadyOmit)
	c.UDPSize = cmp.Or(c.UDPSize, DefaultUDPSize)
	c.ConsulDatacenter = cmp.Or(c.ConsulDatacenter, records.DefaultDatacenter)
	c.ConsulNamespace = cmp.Or(c.ConsulNamespace, wire.DefaultNS)
	c.ConsulNode = cmp.Or(c.ConsulNode, records.DefaultNodeName)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// Validate checks the settings. It opens nothing and needs no Node. It accepts an empty
// Addr, which stands for a server that is switched off.
func (c Config) Validate() error {
	c = c.withDefaults()
	switch {
	case c.Addr != "" && !isHostPort(c.Addr):
		return fmt.Errorf("dns-addr %q: want host:port, such as 127.0.0.1:8600", c.Addr)
	case !isHostName(c.Zone) || len(c.Zone) > maxZoneLength:
		return fmt.Errorf("dns-zone %q: want a domain name of at most %d bytes, such as rollcall.internal", c.Zone, maxZoneLength)
	case c.TTL < 0 || c.TTL > maxTTL || c.TTL%time.Second != 0:
		return fmt.Errorf("dns-ttl %v: want whole seconds from 0s to %v", c.TTL, maxTTL)
	case c.Unready != UnreadyOmit && c.Unready != UnreadyLast:
		return fmt.Errorf("dns-unready %q: want %s or %s", c.Unready, UnreadyOmit, UnreadyLast)
	case c.UDPSize < dns.MinMsgSize || c.UDPSize > maxUDPSize:
		return fmt.Errorf("dns-udp-size %d: want %d to %d bytes", c.UDPSize, dns.MinMsgSize, maxUDPSize)
	case c.Addr != "" && c.Secured && len(c.Namespaces) == 0:
		return errors.New("dns-addr with a secret needs dns-namespaces: a DNS query has no token, so name the namespaces that anybody may read")
	}
	_, err := parseRecursors(c.Recursors)
	return cmp.Or(err, validateNamespaces(c.Namespaces))
}

func validateNamespaces(namespaces []string) error {
	seen := make(map[string]string)
	for _, ns := range namespaces {
		if complaint := params.IsName(ns); complaint != "" {
			return fmt.Errorf("dns-namespaces %q: %s", ns, complaint)
		}
		if other, ok := seen[foldCase(ns)]; ok && other != ns {
			return fmt.Errorf("dns-namespaces: %q and %q are the same name in DNS; leave one out", other, ns)
		}
		seen[foldCase(ns)] = ns
	}
	return nil
}

func isHostPort(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return err == nil
}

// isHostName tells whether name is a domain name that needs no escapes.
func isHostName(name string) bool {
	name = strings.TrimSuffix(name, ".")
	for label := range strings.SplitSeq(name, ".") {
		if label == "" || len(label) > maxLabelLength {
			return false
		}
	}
	return len(name) <= maxNameLength && params.NameAlphabet.ContainsOnly(name)
}
