package agent

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-sockaddr"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	findAddressWithin = 2 * time.Second  // for DNS, and for a node on loopback that is starting, too
	askClusterWithin  = 10 * time.Second // for such a node if it is slow

	followAddressEvery = 2 * time.Second
	lookUpEvery        = time.Minute     // the name of a node
	lookUpAgainAfter   = 5 * time.Second // a failure
)

// anyRemoteAddress is reserved for documentation, so the default route leads to it.
var anyRemoteAddress = netip.MustParseAddr("203.0.113.1")

// locator finds the address under which other machines most likely reach this one: the one from which
// it reaches the cluster, or else its private address. That is a loopback address only for a cluster
// that is known to live on loopback, as that of `rollcall dev` does. One goroutine uses it at a time.
type locator struct {
	endpoints []endpoint
	lookup    func(ctx context.Context, network, host string) ([]netip.Addr, error)
	source    func(ctx context.Context, target netip.Addr) netip.Addr
	current   netip.Addr
	confined  bool // the cluster is not meant for other machines
}

// endpoint is the host of a node, with the addresses that it had last.
type endpoint struct {
	host       string
	addrs      []netip.Addr // IPv4 first, since more programs listen on it
	nextLookup time.Time
}

func newLocator(endpoints []string) *locator {
	l := &locator{lookup: (&net.Resolver{StrictErrors: true}).LookupNetIP, source: sourceAddress}
	for _, e := range endpoints {
		if !strings.Contains(e, "://") {
			e = "//" + e
		}
		if u, err := url.Parse(e); err == nil {
			l.endpoints = append(l.endpoints, endpoint{host: u.Hostname()})
		}
	}
	return l
}

// find returns the address to start with.
func (l *locator) find(ctx context.Context, client *clientsdk.Client) (string, error) {
	sources := l.findSources(ctx)
	var loopback netip.Addr
	for _, source := range sources {
		if source.IsGlobalUnicast() {
			l.current = source
			return source.String(), nil
		} else if source.IsLoopback() {
			loopback = source
		}
	}
	if l.confined = loopback.IsValid() && !spansMachines(ctx, client); !l.confined {
		l.current = privateAddress()
	}
	if l.current = cmp.Or(l.current, loopback); !l.current.IsValid() {
		return "", errors.New("found no address of this machine: name the one by which others reach it with --advertise")
	}
	return l.current.String(), nil
}

// follow reports each new address that it has seen twice in a row, until ctx ends.
func (l *locator) follow(ctx context.Context, moved func(from, to string)) {
	for last := l.current; !l.confined && backoff.Sleep(ctx, followAddressEvery); {
		next := l.choose(ctx)
		if next != l.current && next == last {
			moved(l.current.String(), next.String())
			l.current = next
		}
		last = next
	}
}

// choose keeps the current address while it leads to a node, and while no other does.
func (l *locator) choose(ctx context.Context) netip.Addr {
	sources := l.findSources(ctx)
	if !slices.ContainsFunc(sources, func(a netip.Addr) bool { return !a.IsLoopback() }) {
		// The node is on this machine, so only the default route tells how others reach it.
		if a := l.source(ctx, anyRemoteAddress); a.IsGlobalUnicast() && (a.IsPrivate() || l.source(ctx, l.current) != l.current) {
			return a
		}
	}
	if sources = slices.DeleteFunc(sources, func(a netip.Addr) bool { return !a.IsGlobalUnicast() }); len(sources) == 0 || slices.Contains(sources, l.current) {
		return l.current
	}
	return sources[0]
}

// findSources returns the addresses from which the nodes are reached, and the zero address for an
// endpoint without a route.
func (l *locator) findSources(ctx context.Context) (sources []netip.Addr) {
	resolving, cancel := context.WithTimeout(ctx, findAddressWithin)
	defer cancel()
	for i := range l.endpoints {
		e := &l.endpoints[i]
		if now := time.Now(); !now.Before(e.nextLookup) && resolving.Err() == nil {
			e.nextLookup = now.Add(lookUpAgainAfter)
			if addrs, err := l.lookup(resolving, "ip", e.host); err == nil {
				for i := range addrs {
					addrs[i] = addrs[i].Unmap()
				}
				slices.SortFunc(addrs, netip.Addr.Compare)
				e.addrs, e.nextLookup = addrs, now.Add(lookUpEvery)
			}
		}
		var source netip.Addr
		for _, target := range e.addrs {
			if source = l.source(ctx, target); source.IsValid() {
				break
			}
		}
		sources = append(sources, source)
	}
	return sources
}

// sourceAddress asks the routing table for the address from which target is reached. It sends nothing.
func sourceAddress(ctx context.Context, target netip.Addr) netip.Addr {
	conn, err := new(net.Dialer).DialContext(ctx, "udp", netip.AddrPortFrom(target, 9).String())
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	local, _ := netip.ParseAddrPort(conn.LocalAddr().String()) // a connection has an address and a port
	return local.Addr()
}

// spansMachines tells whether a cluster that is reached on loopback may be meant for other machines.
// One that has tokens or does not respond may be, and those must never be told to dial loopback.
func spansMachines(ctx context.Context, client *clientsdk.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, askClusterWithin)
	defer cancel()
	for began := time.Now(); ; {
		confined, err := isConfined(ctx, client)
		if !clientsdk.IsRetryable(err) || time.Since(began) > findAddressWithin || !backoff.Sleep(ctx, findAddressWithin/20) {
			return !confined
		}
	}
}

// isConfined reports whether all nodes of a cluster are on loopback. After an error, as from a cluster
// that has tokens, it may be meant for other machines.
func isConfined(ctx context.Context, client *clientsdk.Client) (bool, error) {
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

// privateAddress returns the private address of this machine, or the zero value.
func privateAddress() netip.Addr {
	private, _ := sockaddr.GetPrivateIP() // "" after an error
	addr, _ := netip.ParseAddr(private)
	return addr
}
