package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/catalog"
)

var testZone = map[string][]string{
	"shop.test.": {
		"A 192.0.2.11", "A 192.0.2.10", "AAAA 2001:db8::1", "MX 10 Mail.Shop.test.", "NS ns1.test.",
		`TXT "v=spf1 " "-all"`, `TXT "say \"gr\195\188n\""`,
	},
	"www.test.":                {"CNAME shop.test."},
	"_db._tcp.test.":           {"SRV 0 5 5432 db.test."},
	"10.2.0.192.in-addr.arpa.": {"PTR shop.test."},
	"large.test.":              {"A 192.0.2.99"}, // only over TCP
}

// datagramPipe makes the library treat a pipe as UDP.
type datagramPipe struct{ net.Conn }

func (datagramPipe) ReadFrom([]byte) (int, net.Addr, error) { return 0, nil, errors.ErrUnsupported }
func (datagramPipe) WriteTo([]byte, net.Addr) (int, error)  { return 0, errors.ErrUnsupported }

// fakeDNS serves testZone without a socket. Its servers end in 1 if they respond, in 2 if they are
// silent, and in 3 if they fail.
type fakeDNS struct {
	t      *testing.T
	dialed []string
}

func (f *fakeDNS) network() Network {
	names := &fakeNet{names: map[string]string{"ns.test": "192.0.2.3 192.0.2.1", "near.test": "169.254.0.1"}}
	return Network{Lookup: names.lookup, Dial: f.dial, resolvConf: filepath.Join(f.t.TempDir(), "resolv.conf")}
}

func (f *fakeDNS) dial(_ context.Context, network, addr string) (net.Conn, error) {
	f.dialed = append(f.dialed, network+" "+addr)
	client, server := net.Pipe()
	if network == "udp" {
		client, server = datagramPipe{client}, datagramPipe{server}
	}

	go func() {
		conn := &dns.Conn{Conn: server}
		query, err := conn.ReadMsg()
		if host, _, _ := net.SplitHostPort(addr); err == nil && !strings.HasSuffix(host, "2") {
			_ = conn.WriteMsg(f.respond(query, network, host))
		}
	}()
	return client, nil
}

func (f *fakeDNS) respond(query *dns.Msg, network, host string) *dns.Msg {
	res, question := new(dns.Msg).SetReply(query), query.Question[0]
	switch {
	case strings.HasSuffix(host, "3"):
		res.Rcode = dns.RcodeServerFailure
	case testZone[question.Name] == nil:
		res.Rcode = dns.RcodeNameError
	case question.Name == "large.test." && network == "udp":
		res.Truncated = true
	default:
		res.Answer = f.records(question.Name, question.Qtype)
	}
	return res
}

func (f *fakeDNS) records(name string, kind uint16) (found []dns.RR) {
	for _, line := range testZone[name] {
		record, err := dns.NewRR(name + " " + line)
		if err != nil {
			f.t.Error(err)
		} else if record.Header().Rrtype == kind {
			found = append(found, record)
		} else if alias, ok := record.(*dns.CNAME); ok {
			found = append([]dns.RR{alias}, f.records(alias.Target, kind)...)
		}
	}
	return found
}

func TestDNSRecords(t *testing.T) {
	for _, c := range []struct {
		name, kind     string
		values         []string
		status, output string
	}{
		{"shop.test", "", nil, "passing", "DNS A shop.test at 192.0.2.1: NOERROR"},
		{"shop.test.", "a", list("192.0.2.10", "192.0.2.11"), "passing", ": NOERROR"},
		{"www.test", "A", list("192.0.2.10"), "passing", ": NOERROR"},
		{"www.test", "CNAME", list("SHOP.test."), "passing", ": NOERROR"},
		{"shop.test", "AAAA", list("2001:DB8:0::1"), "passing", ": NOERROR"},
		{"shop.test", "MX", list("mail.shop.test", "10  mail.shop.test."), "passing", ": NOERROR"},
		{"shop.test", "NS", list("ns1.test"), "passing", ": NOERROR"},
		{"shop.test", "TXT", list("v=spf1 -all", `say "grün"`), "passing", ": NOERROR"},
		{"_db._tcp.test", "SRV", list("db.test", "5432 db.test"), "passing", ": NOERROR"},
		{"192.0.2.10", "PTR", list("shop.test"), "passing", ": NOERROR"},
		{"large.test", "A", list("192.0.2.99"), "passing", ": NOERROR"},

		{"www.test", "A", list("192.0.2.10", "192.0.2.1"), "critical", "NOERROR; dns_values 192.0.2.1 failed: the records are 192.0.2.10, 192.0.2.11"},
		{"shop.test", "MX", list("shop.test"), "critical", "dns_values shop.test failed: the records are 10 mail.shop.test"},
		{"shop.test", "MX", list("0 mail.shop.test"), "critical", "failed: the records are 10 mail.shop.test"},
		{"shop.test", "TXT", list("-all"), "critical", `failed: the records are say "grün", v=spf1 -all`},
		{"www.test", "SRV", nil, "critical", "NOERROR, but the name has no record of that type"},
		{"gone.test", "A", nil, "critical", "DNS A gone.test at 192.0.2.1: NXDOMAIN"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &catalog.Probe{DNS: c.name, DNSType: c.kind, DNSValues: c.values, DNSServer: "192.0.2.1"}
			if err := Validate(p); err != nil {
				t.Fatal(err)
			}

			got := (&fakeDNS{t: t}).network().Run(t.Context(), p, 0)
			if got.Status != c.status || !strings.HasSuffix(got.Output, c.output) {
				t.Errorf("%+v: got %q, want %s with the end %q", c, got, c.status, c.output)
			}
		})
	}
}

func TestDNSServers(t *testing.T) {
	for _, c := range []struct {
		server, resolvers string
		limit             time.Duration
		want              string
		dialed            []string
	}{
		{server: "[2001:db8::1]:5353", want: "passing", dialed: list("udp [2001:db8::1]:5353")},
		{server: "2001:db8::1", want: "passing", dialed: list("udp [2001:db8::1]:53")},
		{server: "ns.test", want: "passing", dialed: list("udp 192.0.2.3:53", "udp 192.0.2.1:53")},
		{server: "192.0.2.3", want: "critical DNS A shop.test at 192.0.2.3: SERVFAIL", dialed: list("udp 192.0.2.3:53")},
		{server: "192.0.2.2", want: "no response within 10s", dialed: list("udp 192.0.2.2:53")},
		{server: "near.test", want: "which checks may not reach"},
		{resolvers: "nameserver 169.254.0.1", want: "passing DNS A shop.test: NOERROR", dialed: list("udp 169.254.0.1:53")},
		{
			resolvers: "nameserver 192.0.2.2\nnameserver 192.0.2.1",
			limit:     time.Second,
			want:      "critical DNS A shop.test: NOERROR; max_response_time 1s failed: it took 5s",
			dialed:    list("udp 192.0.2.2:53", "udp 192.0.2.1:53"),
		},
		{want: "give the check a dns_server"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeDNS{t: t}
			n := f.network()
			if err := os.WriteFile(n.resolvConf, []byte(c.resolvers), 0o600); err != nil {
				t.Fatal(err)
			}

			p := &catalog.Probe{DNS: "shop.test", DNSServer: c.server, MaxResponseTime: catalog.Duration(c.limit)}
			got := fmt.Sprint(n.Run(t.Context(), p, 0))
			if !strings.Contains(got, c.want) || !slices.Equal(f.dialed, c.dialed) {
				t.Errorf("got %s after %q, want %q after %q", got, f.dialed, c.want, c.dialed)
			}
		})
	}
}

func TestADNSProbeEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)

		began := time.Now()
		(&fakeDNS{t: t}).network().Run(ctx, &catalog.Probe{DNS: "shop.test", DNSServer: "192.0.2.2"}, time.Hour)
		if took := time.Since(began); took != time.Second {
			t.Errorf("got %v, want 1s", took)
		}
	})
}

func TestTheHostOfADNSCheck(t *testing.T) {
	for server, want := range map[string]string{"": "shop.test", "ns.test:5353": "ns.test", "[::1]": "::1"} {
		if got, isNetwork := Host(&catalog.Probe{DNS: "shop.test.", DNSServer: server}); got != want || !isNetwork {
			t.Errorf("got %q and %v, want %q and true", got, isNetwork, want)
		}
	}

	if err := Validate(&catalog.Probe{DNS: "shop.test", DNSServer: "169.254.0.1"}); err == nil {
		t.Error("got no error for a link-local server, want a refusal")
	}
}
