package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
)

// markWatched decides which services of the files are watched, and do not run on the machine.
func (f *files) markWatched(m *thisMachine) error {
	var mistakes []error
	for _, s := range f.services {
		watched, given := s.SaysWatched()
		if !given {
			watched = !hasEndpoint(s.Service()) && m.probesOnlyOthers(s.Checks())
		}

		if watched && len(s.Checks()) == 0 {
			mistakes = append(mistakes, fmt.Errorf("%s: a watched service without a check would always be up: give it one", s.place))
		}
		s.SetWatched(watched)
	}
	return errors.Join(mistakes...)
}

func hasEndpoint(s *catalog.Service) bool {
	if s.Address != "" || s.Port != 0 || s.SocketPath != "" {
		return true
	}
	return len(s.Ports)+len(s.TaggedAddresses) > 0
}

// thisMachine has the names and addresses by which a check can mean the agent's own machine.
type thisMachine struct {
	names     []string
	addresses []netip.Addr

	// lookUp returns the addresses of a name without asking DNS.
	lookUp func(name string) []netip.Addr
}

// describeMachine takes the agent's own names for the machine, any of which may be empty or an address.
func describeMachine(names ...string) *thisMachine {
	// A sandbox may forbid these calls. The given names and the loopback addresses remain.
	host, _ := os.Hostname()
	interfaces, _ := net.InterfaceAddrs()

	m := &thisMachine{names: append(names, host), lookUp: lookUpInHostsFile}
	for _, a := range interfaces {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			m.addresses = append(m.addresses, prefix.Addr())
		}
	}

	for _, name := range names {
		if addr, err := netip.ParseAddr(name); err == nil {
			m.addresses = append(m.addresses, addr)
		}
	}
	return m
}

// withoutDNS is a resolver that cannot reach a name server, so it knows only the hosts file.
var withoutDNS = &net.Resolver{
	PreferGo: true,
	Dial:     func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
}

func lookUpInHostsFile(name string) []netip.Addr {
	addrs, _ := withoutDNS.LookupNetIP(context.Background(), "ip", name) // most names are not in the file
	return addrs
}

// probesOnlyOthers reports whether there are network checks, and all of them go to other hosts.
func (m *thisMachine) probesOnlyOthers(checks []catalog.Check) bool {
	probes := false
	for _, c := range checks {
		host, isNetwork := probe.Host(c.Probe)
		if isNetwork && m.isNamedBy(host) {
			return false
		}
		probes = probes || isNetwork
	}
	return probes
}

// isNamedBy reports whether a host name or an address means the machine.
func (m *thisMachine) isNamedBy(host string) bool {
	if addr, err := netip.ParseAddr(host); err == nil {
		return m.hasAddress(addr)
	}

	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if host == "" || hostname.Short(host) == "localhost" || strings.HasSuffix(host, ".localhost") {
		return true
	}
	if slices.ContainsFunc(m.names, func(name string) bool { return hostname.Same(name, host) }) {
		return true
	}
	return slices.ContainsFunc(m.lookUp(host), m.hasAddress)
}

func (m *thisMachine) hasAddress(addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	return addr.IsLoopback() || addr.IsUnspecified() || slices.Contains(m.addresses, addr)
}
