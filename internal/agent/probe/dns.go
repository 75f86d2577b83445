package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	resolvConf = "/etc/resolv.conf"
	dnsPort    = "53"
	dnsUDPSize = 1232 // a longer response comes over TCP
)

func validateDNS(p *catalog.Probe) error {
	if p.DNS == "" {
		return nil
	}

	question, err := questionOf(p)
	if err != nil {
		return err
	}
	if p.DNSServer != "" {
		if _, _, err := splitDNSServer(p.DNSServer); err != nil {
			return err
		}
	}
	return validateList("dns_values", p.DNSValues, func(value string) error { return validateValue(question.Qtype, value) })
}

// questionOf returns what a DNS check asks. The name is absolute, so no search domain applies.
func questionOf(p *catalog.Probe) (dns.Question, error) {
	kind, err := parseRecordType(p.DNSType)
	if err != nil {
		return dns.Question{}, &KeyError{Key: "dns_type", Err: err}
	}

	name := p.DNS
	if reversed, err := dns.ReverseAddr(name); err == nil {
		if kind != dns.TypePTR {
			return dns.Question{}, &KeyError{Key: "dns", Err: errors.New("want the name to look up: put a server into dns_server, or set dns_type to PTR")}
		}
		name = reversed
	}
	if !isDomainName(name) {
		return dns.Question{}, &KeyError{Key: "dns", Err: errors.New("want a name such as example.com, and an international name in its xn-- form")}
	}
	return dns.Question{Name: dns.Fqdn(name), Qtype: kind, Qclass: dns.ClassINET}, nil
}

// isDomainName is stricter than dns.IsDomainName, which also accepts a URL.
func isDomainName(name string) bool {
	_, ok := dns.IsDomainName(name)
	return ok && !strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`:/@,[]\`, r) })
}

// splitDNSServer parses HOST or HOST:PORT.
func splitDNSServer(server string) (host, port string, err error) {
	host, port, err = net.SplitHostPort(server)
	if err != nil {
		host, port = strings.Trim(server, "[]"), dnsPort
	}

	_, notAddress := netip.ParseAddr(host)
	_, notPort := strconv.ParseUint(port, 10, 16)
	if notPort != nil || notAddress != nil && !isDomainName(host) {
		return "", "", &KeyError{Key: "dns_server", Err: errors.New("want a host with an optional port, such as 192.0.2.53 or ns1.example.com:5353")}
	}
	return host, port, nil
}

// dnsHost returns the server of a DNS check, or else the name that it looks up.
func dnsHost(p *catalog.Probe) (string, error) {
	if p.DNSServer == "" {
		return strings.TrimSuffix(p.DNS, "."), nil
	}

	host, _, err := splitDNSServer(p.DNSServer)
	return host, err
}

func (n Network) runDNS(ctx context.Context, p *catalog.Probe, timeout time.Duration) Result {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	question, err := questionOf(p)
	if err != nil {
		return Result{catalog.Critical, err.Error()}
	}
	head := "DNS " + dns.TypeToString[question.Qtype] + " " + p.DNS
	if p.DNSServer != "" {
		head += " at " + p.DNSServer
	}

	res, err := n.lookUp(ctx, question, p.DNSServer)
	if isTimeout(err) {
		return Result{catalog.Critical, fmt.Sprintf("%s: no response within %v", head, timeout)}
	}
	if err != nil {
		return Result{catalog.Critical, head + ": " + withoutSource(err).Error()}
	}

	output := head + ": " + cmp.Or(dns.RcodeToString[res.Rcode], strconv.Itoa(res.Rcode))
	if res.Rcode != dns.RcodeSuccess {
		return Result{catalog.Critical, output}
	}

	found := recordsOf(res, question.Qtype)
	if len(found) == 0 {
		return Result{catalog.Critical, output + ", but the name has no record of that type"}
	}

	// A passing output does not list the records, because many servers rotate them.
	return Result{catalog.Passing, output}.withFailures(found.failures(question.Qtype, p.DNSValues)...)
}

// withoutSource drops the local port from an error of the network, since it differs at every probe.
func withoutSource(err error) error {
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		return &net.OpError{Op: failed.Op, Net: failed.Net, Addr: failed.Addr, Err: failed.Err}
	}
	return err
}

// lookUp asks the servers in turn until one knows the response. They share the time that ctx has left.
func (n Network) lookUp(ctx context.Context, question dns.Question, server string) (res *dns.Msg, err error) {
	servers, err := n.dnsServers(ctx, server)
	if err != nil {
		return nil, err
	}

	query := &dns.Msg{Question: []dns.Question{question}}
	query.Id = dns.Id()
	query.RecursionDesired = true
	query.SetEdns0(dnsUDPSize, false)

	deadline, _ := ctx.Deadline()
	for i, addr := range servers {
		share := time.Until(deadline) / time.Duration(len(servers)-i)
		res, err = n.ask(ctx, query, addr, share)
		if err == nil && (res.Rcode == dns.RcodeSuccess || res.Rcode == dns.RcodeNameError) {
			break
		}
	}
	return res, err
}

// dnsServers returns the addresses of the named server, or else the resolvers of the machine. The rule
// about refused addresses does not apply to those: clouds serve DNS on a link-local address.
func (n Network) dnsServers(ctx context.Context, server string) (addrs []string, err error) {
	if server != "" {
		host, port, err := splitDNSServer(server)
		if err != nil {
			return nil, err
		}
		return n.allowedAddresses(ctx, host, port)
	}

	config, err := dns.ClientConfigFromFile(cmp.Or(n.resolvConf, resolvConf))
	if err != nil || len(config.Servers) == 0 {
		return nil, errors.New("found no nameserver in " + resolvConf + ": give the check a dns_server")
	}
	for _, host := range config.Servers[:min(len(config.Servers), maxAddresses)] {
		addrs = append(addrs, net.JoinHostPort(host, dnsPort))
	}
	return addrs, nil
}

// ask sends a query over UDP, and again over TCP if the response is truncated.
func (n Network) ask(ctx context.Context, query *dns.Msg, addr string, timeout time.Duration) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	res, err := n.exchange(ctx, query, "udp", addr)
	if res != nil && res.Truncated { // also after an error, since the cut may be within a record
		return n.exchange(ctx, query, "tcp", addr)
	}
	return res, err
}

func (n Network) exchange(ctx context.Context, query *dns.Msg, network, addr string) (*dns.Msg, error) {
	conn, err := n.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	// The library observes the deadline of a context, but not its cancellation.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	deadline, _ := ctx.Deadline()
	client := dns.Client{Timeout: time.Until(deadline)}
	res, _, err := client.ExchangeWithConnContext(ctx, query, &dns.Conn{Conn: conn})
	if err != nil {
		err = cmp.Or(ctx.Err(), err)
	}
	return res, err
}
