package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	maxAddresses = 4                      // of one name that a probe tries
	nextAddress  = 300 * time.Millisecond // until it tries the next one beside a silent one
)

// refused has the addresses that no probe connects to. Metadata services hand out the machine's
// credentials, and the output of a check would publish them.
var refused = []netip.Prefix{
	netip.MustParsePrefix("169.254.0.0/16"),
	netip.MustParsePrefix("fe80::/10"),
	netip.MustParsePrefix("fd00:ec2::/64"),          // AWS
	netip.MustParsePrefix("fd20:ce::254/128"),       // Google Cloud
	netip.MustParsePrefix("fd00:c1::a9fe:a9fe/128"), // Oracle Cloud
	netip.MustParsePrefix("100.100.100.200/32"),     // Alibaba Cloud
	netip.MustParsePrefix("168.63.129.16/32"),       // Azure
}

// embedding has the IPv6 addresses that stand for the IPv4 address in their last four bytes.
var embedding = []netip.Prefix{
	netip.MustParsePrefix("::ffff:0:0/96"),
	netip.MustParsePrefix("::/96"),
	netip.MustParsePrefix("64:ff9b::/96"), // NAT64
}

func checkAddress(addr netip.Addr) error {
	plain := addr.WithZone("") // no prefix contains an address with a zone
	contains := func(p netip.Prefix) bool { return p.Contains(plain) }
	if slices.ContainsFunc(embedding, contains) {
		plain = netip.AddrFrom4([4]byte(plain.AsSlice()[12:]))
	}
	if slices.ContainsFunc(refused, contains) {
		return fmt.Errorf("%s is a link-local or cloud metadata address, which checks may not reach: use another address of the service", addr)
	}
	return nil
}

// Network is how probes reach their targets. The zero value is the network of the machine.
type Network struct {
	// Lookup resolves a name, as net.Resolver.LookupNetIP does.
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// Dial connects to an IP address and a port.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// SecretsDir has the files with the values of headers.
	SecretsDir string

	onHandshake func(tls.ConnectionState) error
	resolvConf  string // replaces the file that lists the resolvers of the machine
}

// dialAllowed resolves the name itself and dials the addresses that it has checked, so that a
// second response of DNS cannot lead elsewhere.
func (n Network) dialAllowed(ctx context.Context, network, target string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(target)
	if err != nil {
		return nil, err
	}

	allowed, err := n.allowedAddresses(ctx, cmp.Or(host, "localhost"), port)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return n.dialFirst(ctx, network, allowed)
}

// allowedAddresses returns the addresses of a host that a probe tries, with the port.
func (n Network) allowedAddresses(ctx context.Context, host, port string) (allowed []string, err error) {
	addrs, err := n.resolve(ctx, host)
	for _, addr := range addrs {
		// The name of a machine often has a link-local address among others.
		if refusal := checkAddress(addr.Unmap()); refusal != nil {
			err = refusal
		} else {
			allowed = append(allowed, net.JoinHostPort(addr.Unmap().String(), port))
		}
	}
	if len(allowed) == 0 {
		return nil, cmp.Or[error](err, &net.AddrError{Err: "no address", Addr: host})
	}
	if len(allowed) > maxAddresses { // the last one may be of the other family
		allowed = append(allowed[:maxAddresses-1], allowed[len(allowed)-1])
	}
	return allowed, nil
}

func (n Network) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if n.Dial == nil {
		n.Dial = (&net.Dialer{KeepAlive: -1}).DialContext
	}
	return n.Dial(ctx, network, addr)
}

func (n Network) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr}, nil
	}
	if n.Lookup == nil {
		n.Lookup = net.DefaultResolver.LookupNetIP
	}
	return n.Lookup(ctx, "ip", host)
}

// dialFirst returns the first connection that one of the addresses accepts, or the first error.
func (n Network) dialFirst(ctx context.Context, network string, addrs []string) (conn net.Conn, err error) {
	if len(addrs) == 1 {
		return n.dial(ctx, network, addrs[0])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type attempt struct {
		conn net.Conn
		err  error
	}
	attempts := make(chan attempt)
	for pending := 0; pending > 0 || len(addrs) > 0; {
		var next <-chan time.Time
		if len(addrs) > 0 {
			go func(addr string) {
				c, err := n.dial(ctx, network, addr)
				attempts <- attempt{c, err}
			}(addrs[0])
			addrs, next = addrs[1:], time.After(nextAddress)
			pending++
		}
		select {
		case <-next:
		case a := <-attempts:
			pending--
			switch {
			case a.err != nil:
				err = cmp.Or(err, a.err)
			case conn != nil:
				a.conn.Close()
			default:
				conn, addrs = a.conn, nil
				cancel()
			}
		}
	}
	if conn != nil {
		return conn, nil
	}
	return nil, err
}
