package dns

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// respondWith returns a recursor that gives every query the same response. SOA and NS records go
// into its authority section.
func respondWith(header dns.MsgHdr, records ...string) dns.HandlerFunc {
	return func(w dns.ResponseWriter, query *dns.Msg) {
		reply := &dns.Msg{MsgHdr: header, Question: query.Question}
		reply.Id, reply.Response = query.Id, true
		for _, text := range records {
			if rr, _ := dns.NewRR(text); rr.Header().Rrtype == dns.TypeSOA || rr.Header().Rrtype == dns.TypeNS {
				reply.Ns = append(reply.Ns, rr)
			} else {
				reply.Answer = append(reply.Answer, rr)
			}
		}
		_ = w.WriteMsg(reply)
	}
}

const (
	testSOA   = "test. SOA ns.test. admin.test. 1 1 1 1 1"
	testNS    = "test. NS ns.test."
	testAlias = "db.test. CNAME db.example."

	resolvedDB = "192.0.2.1, 192.0.2.2, db.test."
)

func startWithRecursors(t *testing.T, handlers ...dns.HandlerFunc) *fixture {
	var addrs []string
	for _, handler := range handlers {
		addrs = append(addrs, startRecursor(t, handler))
	}

	f := startServer(t, Config{Recursors: addrs})
	f.register("default", "db", "db.test")
	return f
}

// awaitSuccess allows for a busy machine, on which a lookup may outlast a query.
func (f *fixture) awaitSuccess(question string) {
	f.t.Helper()
	conn := f.dial("udp")
	testenv.Eventually(f.t, patience, question+" succeeds", func() bool {
		return f.exchangeOn(conn, newQuery(question)).Rcode == dns.RcodeSuccess
	})
}

func TestARecursorsFailureIsNoMissingAddress(t *testing.T) {
	t.Parallel()
	for name, failing := range map[string]dns.HandlerFunc{
		"SERVFAIL":                respondWith(dns.MsgHdr{Rcode: dns.RcodeServerFailure, RecursionAvailable: true}),
		"REFUSED":                 respondWith(dns.MsgHdr{Rcode: dns.RcodeRefused}),
		"referral":                respondWith(dns.MsgHdr{}, testNS),
		"referral with recursion": respondWith(dns.MsgHdr{RecursionAvailable: true}, testNS),
		"no recursion":            respondWith(dns.MsgHdr{}),
		"unfollowed CNAME":        respondWith(dns.MsgHdr{Authoritative: true}, testAlias),
		"truncated over TCP too":  respondWith(dns.MsgHdr{Truncated: true, RecursionAvailable: true}),
		"echo":                    func(w dns.ResponseWriter, query *dns.Msg) { _ = w.WriteMsg(query) },
		"another question": func(w dns.ResponseWriter, query *dns.Msg) {
			query.Question[0].Name = "other.test."
			resolveAll(w, query)
		},
		"truncated, and TCP fails": func(w dns.ResponseWriter, query *dns.Msg) {
			if _, isUDP := w.RemoteAddr().(*net.UDPAddr); isUDP {
				respondWith(dns.MsgHdr{Truncated: true, RecursionAvailable: true})(w, query)
			} else {
				_ = w.Close()
			}
		},
		"silence": func(dns.ResponseWriter, *dns.Msg) {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startWithRecursors(t, failing)
			f.register("default", "alias", "db.service.rollcall")
			f.expect("db.service.rollcall A", "SERVFAIL")
			f.expect("alias.service.rollcall A", "SERVFAIL")

			f = startWithRecursors(t, failing, resolveAll)
			f.awaitSuccess("db.service.rollcall A")
			f.expect("db.service.rollcall A", resolvedDB)
		})
	}
}

func TestARecursorMaySayThatThereIsNoAddress(t *testing.T) {
	t.Parallel()
	for name, negative := range map[string]dns.HandlerFunc{
		"NXDOMAIN":            respondWith(dns.MsgHdr{Rcode: dns.RcodeNameError}, testNS),
		"SOA":                 respondWith(dns.MsgHdr{}, testSOA),
		"SOA and NS":          respondWith(dns.MsgHdr{}, testAlias, testNS, testSOA),
		"empty, by recursion": respondWith(dns.MsgHdr{RecursionAvailable: true}),
		"CNAME, by recursion": respondWith(dns.MsgHdr{RecursionAvailable: true}, testAlias),
		"empty, by authority": respondWith(dns.MsgHdr{Authoritative: true}),
	} {
		t.Run(name, func(t *testing.T) {
			startWithRecursors(t, negative, resolveAll).expect("db.service.rollcall A", "db.test.")
		})
	}
}

func TestAFailedLookupHidesNoOtherRecord(t *testing.T) {
	f := startWithRecursors(t, respondWith(dns.MsgHdr{Rcode: dns.RcodeServerFailure}))
	f.expect("db.service.rollcall AAAA", "SERVFAIL")
	f.expect("db.service.rollcall CNAME", "db.test.")
	f.expect("db.service.rollcall SRV", "1 1 80 db.test.")

	f.register("default", "db", "10.0.0.1")
	f.expect("db.service.rollcall A", "10.0.0.1")
	f.expect("db.service.rollcall SRV", "+10.0.0.1, 1 1 80 0a000001.0050.addr.rollcall., 1 1 80 db.test.")
}

func TestALostQueryIsRepeated(t *testing.T) {
	t.Parallel()
	var previous atomic.Value
	f := startWithRecursors(t, func(w dns.ResponseWriter, query *dns.Msg) {
		if sender := w.RemoteAddr().String(); previous.Swap(sender) == sender { // each lookup has its own socket
			resolveAll(w, query)
		}
	})
	f.awaitSuccess("db.service.rollcall A")
	f.expect("db.service.rollcall A", resolvedDB)
}

func TestTheLastRecursorMayBeSlow(t *testing.T) {
	t.Parallel()
	f := startWithRecursors(t, func(w dns.ResponseWriter, query *dns.Msg) {
		time.Sleep(recursorTimeout + 100*time.Millisecond)
		resolveAll(w, query)
	})
	f.awaitSuccess("db.service.rollcall A")
	f.expect("db.service.rollcall A", resolvedDB)
}

func TestAFailureIsForgotten(t *testing.T) {
	t.Parallel()
	var recovered atomic.Bool
	f := startWithRecursors(t, func(w dns.ResponseWriter, query *dns.Msg) {
		if recovered.Load() {
			resolveAll(w, query)
		} else {
			respondWith(dns.MsgHdr{Rcode: dns.RcodeServerFailure})(w, query)
		}
	})
	f.expect("db.service.rollcall A", "SERVFAIL")

	recovered.Store(true)
	f.awaitSuccess("db.service.rollcall A")
}

func TestAnAliasOfANameInDoubtFailsToo(t *testing.T) {
	f := startServer(t, Config{})
	f.register("default", "alias", "db.service.rollcall")
	f.expect("alias.service.rollcall A", "db.service.rollcall.")

	f.setStatus(api.Status{StalenessKnown: true, Staleness: time.Hour})
	f.expect("db.service.rollcall A", "SERVFAIL")
	f.expect("alias.service.rollcall A", "SERVFAIL")
}
