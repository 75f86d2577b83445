package dns

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// startRecursor serves on loopback, over UDP and TCP, and returns its address.
func startRecursor(t *testing.T, handler dns.HandlerFunc) string {
	tcp, udp, err := openPorts("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	for _, server := range []*dns.Server{{Listener: tcp}, {PacketConn: udp}} {
		started := make(chan struct{})
		server.Handler, server.NotifyStartedFunc = handler, func() { close(started) }
		go func() { _ = server.ActivateAndServe() }()
		<-started
		t.Cleanup(func() { _ = server.Shutdown() })
	}
	return tcp.Addr().String()
}

// resolveAll gives every name a CNAME with three addresses behind it. gone.test does not exist, and
// big.test needs TCP.
func resolveAll(w dns.ResponseWriter, query *dns.Msg) {
	q, reply := query.Question[0], new(dns.Msg).SetReply(query)
	_, isUDP := w.RemoteAddr().(*net.UDPAddr)
	switch {
	case q.Name == "gone.test.":
		reply.Rcode = dns.RcodeNameError
	case q.Name == "big.test." && isUDP:
		reply.Truncated = true
	default:
		for _, text := range []string{q.Name + " CNAME x.test.", "x.test. A 192.0.2.1", "x.test. A 192.0.2.2", "x.test. AAAA 2001:db8::1"} {
			if rr, _ := dns.NewRR(text); rr.Header().Rrtype == q.Qtype || rr.Header().Rrtype == dns.TypeCNAME {
				reply.Answer = append(reply.Answer, rr)
			}
		}
	}
	_ = w.WriteMsg(reply)
}

func TestRecursorsResolveOnlyTheTargetsOfOwnRecords(t *testing.T) {
	var asked sync.Map
	f := startServer(t, Config{Recursors: []string{startRecursor(t, func(w dns.ResponseWriter, query *dns.Msg) {
		asked.Store(query.Question[0].Name, true)
		resolveAll(w, query)
	})}})
	for service, address := range map[string]string{"db": "db.test", "big": "big.test", "gone": "gone.test", "alias": "db.service.rollcall", "web": "10.0.0.1"} {
		f.register("default", service, address)
	}
	f.expect("db.service.rollcall A", "192.0.2.1, 192.0.2.2, db.test.")
	f.expect("db.service.rollcall AAAA", "2001:db8::1, db.test.")
	f.expect("db.service.rollcall CNAME", "db.test.")
	f.expect("db.service.rollcall SRV", "+192.0.2.1, +192.0.2.2, +2001:db8::1, +2001:db8::1, 1 1 80 db.test.")
	f.expect("alias.service.rollcall A", "192.0.2.1, 192.0.2.2, db.service.rollcall., db.test.")
	f.expect("big.service.rollcall A", "192.0.2.1, 192.0.2.2, big.test.")
	f.expect("gone.service.rollcall A", "gone.test.")
	f.expect("web.service.rollcall SRV", "+10.0.0.1, 1 1 80 0a000001.0050.addr.rollcall.")
	f.expect("db.test A", "REFUSED")
	f.expect("other.test A", "REFUSED")
	for name := range asked.Range {
		if !strings.Contains("db.test. big.test. gone.test.", name.(string)) {
			t.Errorf("the recursor was asked for %s", name)
		}
	}

	f.apply(&registry.Grant{NS: "default", ID: "second", Spec: lease.Spec{Service: "db", Address: "db.test", Port: 81}, TTL: 10_000})
	f.expect("db.service.rollcall SRV", "+192.0.2.1, +192.0.2.1, +192.0.2.2, +2001:db8::1, +2001:db8::1, +2001:db8::1, 1 1 80 db.test., 1 1 81 db.test.")
	for _, rr := range f.exchange("udp", newQuery("db.service.rollcall SRV")).Extra {
		if h := rr.Header(); h.Name != "db.test." || h.Ttl != 0 {
			t.Errorf("got the glue %v, want the name of the target and the TTL of the zone", rr)
		}
	}
	extra := f.exchange("udp", newQuery("db.service.rollcall SRV").SetEdns0(DefaultUDPSize, false)).Extra
	if extra[len(extra)-1].Header().Rrtype != dns.TypeOPT {
		t.Errorf("got %v, want all glue before the OPT record", extra)
	}
}

func TestTheNextRecursorIsTriedAndTheFailureLoggedOnce(t *testing.T) {
	var log strings.Builder
	silent := startRecursor(t, func(dns.ResponseWriter, *dns.Msg) {})
	refusing := startRecursor(t, func(w dns.ResponseWriter, query *dns.Msg) {
		_ = w.WriteMsg(new(dns.Msg).SetRcode(query, dns.RcodeRefused))
	})
	f := startServer(t, Config{Recursors: []string{silent, refusing, startRecursor(t, resolveAll)}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	const targets = 50
	for i := range targets {
		f.register("default", "db", fmt.Sprintf("db%d.test", i))
	}
	testenv.Eventually(t, patience, "every target has its addresses", func() bool {
		return len(f.exchange("tcp", newQuery("db.service.rollcall SRV")).Extra) == 4*targets
	})
	if strings.Count(log.String(), lookupFailed) != 1 {
		t.Errorf("want one failure in the log, got %q", &log)
	}
}

func TestLookupsAreSharedAndExpire(t *testing.T) {
	var count atomic.Int32
	f := startServer(t, Config{Recursors: []string{startRecursor(t, func(w dns.ResponseWriter, query *dns.Msg) {
		count.Add(1)
		resolveAll(w, query)
	})}})
	f.register("default", "db", "db.test")
	conn, queries := f.dial("udp"), 0
	testenv.Eventually(t, patience, "the name is looked up again", func() bool {
		queries++
		f.exchangeOn(conn, newQuery("db.service.rollcall A"))
		return count.Load() > 1
	})
	if queries <= 2 {
		t.Errorf("%d queries caused two lookups", queries)
	}
}

func TestASilentRecursorDelaysNoOtherQuery(t *testing.T) {
	silent := startRecursor(t, func(dns.ResponseWriter, *dns.Msg) {})
	for _, network := range []string{"udp", "tcp"} {
		f := startServer(t, Config{Recursors: []string{silent, silent, silent}})
		f.register("default", "db", "db.test")
		f.register("default", "web", "10.0.0.1")
		for range maxWaiters - 2*workers {
			f.server.recursors.waiters <- struct{}{}
		}
		conn := f.dial(network)
		for _, question := range strings.Split(strings.Repeat("db.service.rollcall A,", 2*workers+1)+"web.service.rollcall A", ",") {
			if err := conn.WriteMsg(newQuery(question)); err != nil {
				t.Fatal(err)
			}
		}
		var first []string // the query for web, and the one that found no free waiter
		for i := range 2*workers + 2 {
			reply, err := conn.ReadMsg()
			if err != nil || (reply.Rcode == dns.RcodeServerFailure) != (reply.Question[0].Name == "db.service.rollcall.") {
				t.Fatalf("got %v, %v; want SERVFAIL only for db", reply, err)
			}
			if i < 2 && len(reply.Answer) > 0 {
				first = append(first, recordData(reply.Answer[0]))
			}
		}
		if got := strings.Join(first, " "); !strings.Contains(got, "10.0.0.1") {
			t.Errorf("over %s the first responses are %s, want that of web among them", network, got)
		}
	}
}

func TestARecursorIsAnIPAddress(t *testing.T) {
	for text, valid := range map[string]bool{
		"10.0.0.2": true, "10.0.0.2:5353": true, "::1": true, "[::1]:53": true,
		"": false, "dns.test": false, "dns.test:53": false, "10.0.0.2:0": false, "10.0.0.2:65536": false, "0.0.0.0": false,
	} {
		if err := (Config{Recursors: []string{text}}).Validate(); (err == nil) != valid {
			t.Errorf("%q: got %v", text, err)
		}
	}
}
